package search_test

import (
	"flag"
	"testing"
)

// unlessShort returns full, or short under go test -short.
func unlessShort[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}

// count returns the value of a flag that sets a number of runs. Under go test
// -short, it returns short instead unless the flag was given.
func count(name string, value, short int) int {
	flag.Visit(func(f *flag.Flag) {
		if f.Name == name {
			short = value
		}
	})
	return unlessShort(value, short)
}
