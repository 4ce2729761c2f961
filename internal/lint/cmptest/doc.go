// Package cmptest checks that go-cmp can compare every value of the public API, and notices every difference.
package cmptest
