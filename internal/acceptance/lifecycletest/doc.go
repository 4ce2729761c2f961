// Package lifecycletest tests how a node starts, joins, keeps its identity and its time, notices failed members, and stops.
package lifecycletest
