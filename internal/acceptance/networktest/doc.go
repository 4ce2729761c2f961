// Package networktest tests nodes on slow, filtered and failing networks, in virtual time. It has only tests.
//
// By default, go test runs a sample of the rows of each table, and a smaller sample with -short. GRAPEVINE_FULL=1 runs all rows, and
// gives some scenarios the sizes that the manual states.
package networktest
