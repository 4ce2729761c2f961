// Package presencetest tests announcements where they meet outages, limits, disks and other features. The contract of
// Announce itself is tested in package gossip, and random combinations in package modeltest.
package presencetest
