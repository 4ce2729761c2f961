// Package viewtest tests package members on running nodes. It has only tests.
//
// These tests import gossiptest, which imports members. If they were next to the tests that need the unexported names of
// members, go test would compile the test kit a second time for them.
package viewtest
