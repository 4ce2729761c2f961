// Package tcptest checks that the connections of gossiptest behave like TCP, with the loopback interface of Linux
// as the oracle. If it is built with the runtime overlay of gossiptest/locks -seeded, it also checks package net.
package tcptest
