// Package grpctest tests nodes and the test kit together with gRPC.
//
// These tests cannot be in the packages that they test. In a user's module, "go mod tidy" loads the tests of every
// imported package, and gRPC imports a package that old versions of google.golang.org/genproto also contain. The
// import would then be ambiguous even for users who never use gRPC.
package grpctest
