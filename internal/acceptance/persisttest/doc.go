// Package persisttest tests what a node writes to its Store and how it starts from that state, also when the store is
// slow, full or damaged. The tests of a damaged store are in faults_test.go, except for those of the node ID
// (damaged_id_test.go) and of the entries that the node republishes (restore_faults_test.go).
package persisttest
