// Package logtest tests what a node tells its Logger and its Observer.
package logtest
