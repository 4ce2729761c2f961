// Package livestest starts and stops clusters in the ways that their operators do, with the default settings and in virtual time.
// Each such history is called a life. The tests check how long a start takes and what it sends, what a node serves once it is
// ready, and what a stop reports.
//
// The tables have some 900 lives, which all run with GRAPEVINE_FULL=1. Otherwise each test runs a sample of its lives.
package livestest
