// Package frozentest checks that what any release has stored opens, whole, in the current code.
//
// Each directory in testdata was written by the code of one release, and must never be changed or written again:
//
//	store/      the directory of a node that was killed in the middle of a Put
//	state.json  what the writing program had stored by then, and what the store must therefore open to
//	later.zip   the files that the node wrote and deleted next in a run in which it was not killed, in order
//
// Replaying a part of later.zip on store/ gives the directory that a crash at that moment would have left. The archive covers a
// merge of small values of the store, a rewrite of more than one value, and a clean stop. Writers and tests run in virtual time, so that
// no TTL depends on today's date.
//
// A store has as much as its release had. Release 1 persisted only an incarnation and had no filestore, so its values are in
// plain files under values/. Entries and peers begin with release 2, node IDs and members with 3, counters, events and
// positions with 4, expiring counters with 5, revisions with 7, aliases of topics with 8, and hashes of seeds with 11.
// Segments, bans, exposed tombstones and the writers of restored entries begin with release 14.
//
// The commits of the releases, oldest first, are e2615620, 6246d848, 0e286598, de43424f, 7a1934ff, 15266905, aebffc3c,
// ab347ef0, 68522288, 2e2fffae, 3425b9ee, cfbe691c, 5d2ec4d3 and fde4714c.
//
// To freeze the store of a new release, run this command on the release's commit, and commit the result:
//
//	go test ./internal/acceptance/frozentest -run=TestFreeze -freeze=testdata/release-15
//
// Then raise latestRelease. When the node begins to store something new, add it to the writer in freeze_test.go, and to state.
package frozentest
