package syskeys_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/syskeys"
)

// ParseSuspicion must accept the key that Suspicion returns, and reject similar keys. Otherwise an application
// could write such a key and prevent a node from being suspected.
func TestSuspicionKeys(t *testing.T) {
	key := syskeys.Suspicion(30, 7)
	if node, stamp, ok := syskeys.ParseSuspicion(key); node != 30 || stamp != 7 || !ok {
		t.Errorf("%q is about node %d and timestamp %d (%v), want 30 and 7", key, node, stamp, ok)
	}
	for _, key := range []string{"suspect:30", "suspect:30:", "suspect:30:x", "suspect:30:7:1", "suspect:030:7", "suspect:30:+7",
		"suspect::7", "suspect:-30:7", "suspects:30:7", "node:30", ""} {
		if _, _, ok := syskeys.ParseSuspicion(key); ok {
			t.Errorf("%q counts as a suspicion", key)
		}
	}
}

// IsReserved must distinguish the keys that nodes write from application keys with the same prefix.
func TestOwnKeys(t *testing.T) {
	for _, key := range []string{"cluster-id", "sentinel", "network-uptime", "node:7", "duplicate:7", "suspect:7:9"} {
		if !syskeys.IsReserved(key) {
			t.Errorf("%q is not reserved", key)
		}
	}
	for _, key := range []string{"", "node", "node:", "node:web", "node:7:load", "node:07", "duplicate:invoice-17", "suspect:7", "sentinel:1"} {
		if syskeys.IsReserved(key) {
			t.Errorf("%q is reserved", key)
		}
	}
}
