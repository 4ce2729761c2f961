package modeltest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/testutil/recoverytest"
)

// storeLimit is the time within which a write must be on all pods of a calm cluster, and on their disks. Persisting is documented
// to take two seconds.
const storeLimit = grace + 2*time.Second

// checkHealth checks what settle and checkQuiet leave out: that no field of any status still reports a problem, and that
// every pod receives a new write and persists it if it has a disk. Those two have already waited for longer than a status may
// take to change, so checkHealth does not wait for one.
func (f *fleet) checkHealth() {
	if f.over() {
		return
	}
	f.logf("== health")
	pods := f.serving()
	before := map[*pod]*disk{}
	for _, p := range pods {
		before[p] = p.disk.clone()
	}
	key := sharedKey(0)
	written := f.write(pods[0], key, 1)
	if written == nil { // write has checked that a limit justifies the refusal
		f.counts["recoveries without room"]++
	}
	f.sleep(storeLimit)
	for _, p := range pods {
		if written != nil {
			f.checkStored(p, key, written.update, before[p])
		}
	}
	for _, p := range pods {
		s := p.node.Status()
		// compareAll explains why the only pod may report that it is incomplete or cut off.
		if len(pods) == 1 && f.losses > 0 {
			s.Incomplete = false
		}
		if len(pods) == 1 && f.isSeedMissing() {
			s.Partitioned, s.Attempts = false, nil
		}
		if err := recoverytest.CheckStatus(p.node.Gossip, s); err != nil {
			f.violate(p, "recovery: %v: %v", p, err)
		}
	}
}

// checkStored checks that p shows the update u of key. If p has a disk, u must have been persisted, so the disk must differ from
// the copy before.
func (f *fleet) checkStored(p *pod, key string, u *update, before *disk) {
	if f.shown(p, key) != u {
		f.violate(p, "recovery: %v has not received a new write of %s within %v", p, key, storeLimit)
	}
	if !p.spec.disk {
		return
	}
	f.counts["recovered disks"]++
	if maps.EqualFunc(before.values, p.disk.clone().values, slices.Equal) {
		f.violate(p, "recovery: the disk of %v has not changed within %v of a new write", p, storeLimit)
	}
	var err error
	f.outside(func() {
		ctx, cancel := context.WithTimeout(p.ctx, storeLimit)
		defer cancel()
		err = p.node.WaitStored(ctx)
	})
	// WaitStored also reports an earlier write that a limit has refused.
	if err != nil && !errors.Is(err, gossip.ErrLimit) && !errors.Is(err, gossip.ErrTooLarge) {
		f.violate(p, "recovery: %v does not persist a new write: %v", p, err)
	}
}
