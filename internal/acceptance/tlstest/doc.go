// Package tlstest tests the TLS support of package transport with both transports. The tests are not in that
// package because they import gRPC; package grpctest explains the problem.
package tlstest
