package simhost

// This file has the steps of a call to a store whose values are on a server, and not on the host.

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// A RemoteStore is a store that makes its calls with [Run.Exchange]. A node of that run uses it directly, because the
// store has the faults of the host already, and the faults of a disk do not apply to it.
type RemoteStore interface {
	// Client returns the run that the store belongs to, or nil.
	Client() *Run
}

// Never is the duration of a request that does not arrive.
const Never time.Duration = -1

// TakeTurn blocks until the caller has a step of its own. It fails if ctx is done or the process has stopped.
func (r *Run) TakeTurn(ctx context.Context, name string) error {
	return r.takeTurn(ctx, simnet.Out, name, 0, func(*call) bool { return true })
}

// Exchange makes one call that concerns key, under the host's faults StoreSlow and StoreError. The request arrives after the
// duration there, which may be Never. Exchange then calls serve with the World locked, and returns after the duration back.
//
// Exchange returns an error early if ctx is done or the process stops. It does not call serve after it has returned.
func (r *Run) Exchange(ctx context.Context, name, key string, there, back time.Duration, serve func()) error {
	r.noteWrapper(ctx, key)
	return r.takeTurn(ctx, simnet.Out, name, 0, func(k *call) bool {
		r.host.used.Store = true
		if there == Never {
			return false
		}
		slowness := time.Duration(r.w.faults.Most(fault.StoreSlow, r.host.id) * float64(time.Second))
		r.delay(there+slowness, simnet.Stored, name, func() {
			switch {
			case k.over:
			case r.w.faults.Has(fault.StoreError, r.host.id):
				k.finish(errStore)
			default:
				serve()
				r.delay(back, simnet.Stored, name, func() { k.finish(nil) })
			}
		})
		return false
	})
}
