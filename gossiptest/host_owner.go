package gossiptest

import "github.com/grapevine-go/grapevine/internal/sim/seeded"

// adopt makes the calling goroutine belong to h until it calls restore. With the runtime overlay of gossiptest/locks
// -seeded, that decides which host opens the sockets of package net.
func (h *Host) adopt() (restore func()) {
	old := seeded.Owner()
	seeded.SetOwner(h.run)
	return func() { seeded.SetOwner(old) }
}
