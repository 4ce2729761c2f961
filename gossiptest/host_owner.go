package gossiptest

import (
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// currentHost returns the Host that the calling goroutine belongs to. It returns nil for the goroutines of the
// test, and for all goroutines if the test was built without gossiptest/locks -seeded.
func currentHost() *Host {
	r, ok := seeded.Owner().(*simhost.Run)
	if !ok {
		return nil
	}
	h, _ := r.Value.(*Host)
	return h
}

// adopt makes the calling goroutine belong to h until it calls restore.
func (h *Host) adopt() (restore func()) {
	old := seeded.Owner()
	seeded.SetOwner(h.run)
	return func() { seeded.SetOwner(old) }
}
