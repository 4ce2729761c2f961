// Package networktest tests nodes on slow, filtered and failing networks, in virtual time. It has only tests.
package networktest
