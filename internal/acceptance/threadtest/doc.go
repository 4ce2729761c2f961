// Package threadtest tests the promises that the doc comments make to parallel goroutines. Most other tests run in the
// simulator, which does one thing at a time and therefore cannot show what a caller sees between two steps of a node.
//
// A test here checks only what holds in every schedule, so it never fails on correct code. It performs a fixed number of
// operations, and where a plugin or a callback can hold a goroutine at the critical point, it forces the interleaving.
package threadtest
