// Package mistaketest lets every method of a plugin, and every callback, make every kind of mistake in a running cluster.
// No mistake may crash the process, make the node spin, hang a call or go unnamed.
package mistaketest
