// Package clocktest checks that every operation has the same outcome on a manual clock as in a testing/synctest bubble,
// whichever clock the deadline of its context belongs to. It also checks the list in docs/testing.md of what needs time to pass.
package clocktest
