package simhost

import (
	"maps"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/sim/activefaults"
	"github.com/grapevine-go/grapevine/internal/sim/seeded"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
)

// A Lifecycle stops and starts hosts when faults such as fault.Crash begin and end.
type Lifecycle interface {
	// Crash stops the host if it is up, as a fault of kind k does.
	Crash(host int, k fault.Kind)
	// Start starts the host again. It is called when no fault keeps the host down any more.
	Start(host int)
}

// Schedule adds a fault that begins at f.At and lasts for f.For. Faults that begin at the same instant begin in the
// order in which they were scheduled. All calls must pass the same Lifecycle.
//
// The fault may name hosts that do not exist yet. It stops only those that exist when it begins, and has its other effects on a
// host from the moment that the host is added.
func (w *World) Schedule(f fault.Fault, life Lifecycle) {
	w.Locked(func() {
		i := w.faults.Add(f)
		w.life = life
		w.net.After(f.At-w.net.Now(), w.unlessPreview(func() {
			w.noteStrike(i)
			w.faults.Begin(i, f.End())
			w.net.After(f.For, func() { w.faults.End(i) })
		}))
	})
}

// IsSilent reports whether a fault of kind k stops a host without notifying its peers.
func IsSilent(k fault.Kind) bool { return k == fault.Silence || k == fault.PowerLoss }

func (w *World) crashHost(k fault.Kind, n int) {
	if n >= len(w.hosts) {
		return
	}
	life := w.life // the function below runs without w.mu
	w.async(func() { life.Crash(n, k) })
}

func (w *World) recoverHost(k fault.Kind, n int, isLast bool) {
	if n >= len(w.hosts) {
		return
	}
	if IsSilent(k) && !w.faults.Has(fault.Silence, n) && !w.faults.Has(fault.PowerLoss, n) && w.hosts[n].run == nil && !w.hosts[n].isOff {
		w.net.EndSilence(n)
	}
	life := w.life
	if isLast {
		w.async(func() { life.Start(n) })
	}
}

// applyKind applies the active faults after one of kind k has changed.
func (w *World) applyKind(k fault.Kind, hasEnded bool) {
	switch {
	case k == fault.StoreLost:
		w.updateSynced()
	case k == fault.ResolverStale && !w.faults.Has(k, -1):
		w.stale, w.directory.staleNames = nil, nil
	case k == fault.ResolverStale && len(w.stale) == 0 && !hasEnded:
		w.stale = slices.Clone(w.opts.Seeds())
	}
	if !hasEnded || k != fault.StoreLost && k != fault.ResolverStale {
		w.applyFaults()
	}
}

// async schedules a separate event that calls f on a new goroutine, so that f runs without w.mu.
func (w *World) async(f func()) { w.net.After(0, func() { go f() }) }

// updateSynced takes a snapshot of each store that a fault.StoreLost has begun to affect, and drops the snapshots
// of unaffected stores. A crash rolls a store back to its snapshot.
func (w *World) updateSynced() {
	for _, h := range w.hosts {
		switch lost := w.faults.Has(fault.StoreLost, h.id); {
		case lost && h.store.synced == nil:
			h.store.synced = maps.Clone(h.store.values)
		case !lost:
			h.store.synced = nil
			if a := h.attached.Load(); a != nil {
				a.unsynced = nil
			}
		}
	}
}

// ApplyFaults applies the active network faults in the set a to the network n. The arguments stream and datagram
// are the loss rates that the network has when no fault is active. If resets is true, links that lost data to a
// partition are broken once the partition heals. The caller must apply faults of the hosts themselves, such as
// clock changes and pauses.
func ApplyFaults(n *simnet.Net, a *activefaults.Set, hosts int, stream, datagram float64, resets bool) {
	a.Cut(n, hosts)
	if resets {
		n.Reset()
	}
	a.Disturb(n, hosts, stream, datagram)
	n.SetBursts(a.Most(fault.Burst, -1))
	n.SetDisorder(simnet.Disorder{Duplicate: a.Most(fault.Duplicate, -1), Reorder: a.Most(fault.Reorder, -1)})
}

// applyFaults applies all active faults to the network and the hosts.
func (w *World) applyFaults() {
	a, n := w.faults, w.net
	ApplyFaults(n, a, len(w.hosts), w.opts.Net.Loss, w.opts.Net.DatagramLoss, w.opts.Resets)
	for i, h := range w.hosts {
		offset, drift := time.Duration(a.Sum(fault.Clock, i)*float64(time.Second)), a.Sum(fault.Drift, i)
		if offset != h.offset || drift != h.drift {
			h.offset, h.drift = offset, drift
			seeded.SetSkew(h.process(), offset)
			w.setClock(i, offset, min(max(drift, -0.5), 1))
		}
		busy := a.Most(fault.Overload, i)
		if w.shutdown {
			busy = 0
		}
		if busy != h.busy {
			h.busy = busy
			n.SetWork(i, time.Duration(busy*float64(time.Second)))
		}
		if paused := !w.shutdown && a.Has(fault.Pause, i); paused != h.paused {
			seeded.Pause(h.process(), paused)
			h.paused = paused
			if paused {
				n.Pause(i)
			} else {
				n.Resume(i)
			}
		}
	}
}

// SetLoss sets the loss rates that the network has when no fault is active; see [simnet.Net.SetLoss].
func (w *World) SetLoss(stream, datagram float64) {
	w.lock()
	defer w.unlock()
	w.opts.Net.Loss, w.opts.Net.DatagramLoss = stream, datagram
	w.applyFaults()
}
