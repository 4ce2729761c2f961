// Package deletiontest checks that deleted keys stay deleted, and that nothing else pays for it: no live entry is lost, and no
// start, link or write is refused. The nodes are real ones in a simulation, and persist what a node with a store persists by default.
//
// # Lives
//
// A life is the ordinary operation of a cluster over days or weeks, such as a rolling update or a laptop that is away. A
// supervisor repeats a start that has failed, and no operator acts. Most lives use a thousandth of the default budget for
// tombstones, and a day of six minutes.
//
// By default, go test runs a sample of the lives and scenarios, and a smaller one with -short. GRAPEVINE_FULL=1 runs all of them. It
// also adds TestFullSize, which changes no limit and no timer, and makes TestYear deploy for a whole year with 10,000 sessions.
//
// # The search
//
// TestAbsences plays random histories in which ten times the budget is deleted while a node is absent. Its oracle knows only what
// the calls have returned. GOSSIPTEST_RUNS sets the number of histories, and GOSSIPTEST_BASE chooses others.
package deletiontest
