// Package statetest calls the public API at the wrong time, and in any order. Whatever a call returns, it must not hang
// once its context is done, panic unless an argument is nil, or leave a goroutine behind.
//
// TestEveryMethodInEveryState calls each method in each state of a node. TestRandomCalls calls random methods from several
// goroutines while nodes restart, and is most useful under the race detector. Both find the methods by reflection, so they
// cover a new method without a change. A new type goes into newSubject, and a new type of parameter into subject.plausible.
//
// By default, go test runs a sample, and a smaller one with -short. GRAPEVINE_FULL=1 runs the whole table, and
// GRAPEVINE_STATES=count,seed chooses the random runs:
//
//	GRAPEVINE_STATES=100,1 go test -race -run=TestRandomCalls ./internal/acceptance/statetest
//
// A seed fixes the calls of each goroutine, but not their interleaving, so a failure may need -count to recur. The tests
// check only what holds in every interleaving. They run in virtual time, which stops while a goroutine waits for a mutex, so a
// deadlock on a mutex shows as a timeout of go test.
package statetest
