package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// exposure tells the store when a member goes missing, so that the store keeps the tombstones which that member will need if it
// returns (rule G14), and clears the marks that no member needs any longer (rule G15).
// See exposed.go in package store.
type exposure struct {
	*env
	suspicions *suspicions
	witness    *witness

	scanAt  int64 // the earliest monotonic time of the next scan
	clearAt int64 // the earliest monotonic time of the next search for needless marks
	marked  int   // number of keys marked, or checked for a needless mark, in the current batch of inputs
}

// changed notes a departure if ch adds a suspicion or ends a descriptor. The end of a descriptor counts even if this node has
// never had the descriptor, because the node may have been joining or cut off when the member left.
func (x *exposure) changed(ch Change) {
	isDeparture := false
	switch key := ch.Record.Key(); {
	case ch.Record.State != wire.Live:
		isDeparture = syskeys.IsDescriptor(key)
	case ch.Kind == store.Added:
		_, _, isDeparture = syskeys.ParseSuspicion(key)
	}
	if isDeparture {
		x.store.NoteDeparture(x.now.Mono)
	}
}

// mayMark reports whether a departure may yet expose the dead record rec, which must not be evicted until then. Any member may be
// missing already. The links of this node do not show that, because the member may be the peer of other nodes only.
func (x *exposure) mayMark(rec *Record) bool {
	if rec.Class != store.Recent || rec.IsExposed() {
		return false
	}
	return x.store.MayFindExposed(rec) || x.clusterSize() > 1 && x.now.Mono-rec.Ended(x.now.Mono) <= x.store.Blind
}

// due marks the deletions that a member may have missed before its absence was noticed. One scan serves all departures since the
// previous scan, so a mass failure costs one scan per ping interval.
//
// A probe may wait for a long time, as for a member that is draining. Its suspicion would come too late to expose the first
// deletions that the member has missed, so the wait itself counts as a departure.
func (x *exposure) due() {
	if slices.ContainsFunc(x.suspicions.probes, func(p pendingProbe) bool { return p.at-x.now.Mono > x.store.Blind/2 }) {
		x.store.NoteDeparture(x.now.Mono)
		x.witness.doubt()
	}
	if x.store.HasDeparture() && x.now.Mono >= x.scanAt && !x.store.HasUnmarked() {
		x.scanAt = x.now.Mono + x.cfg.Timers.Ping
		x.store.FindExposed()
	}
	for ; x.store.HasUnmarked() && x.marked < maxMarkedPerBatch; x.marked++ {
		if rec := x.store.MarkExposed(); rec != nil {
			x.report(rec)
		}
	}
	x.clearNeedless()
}

// clearNeedless makes the deletions ordinary that no absent member needs any longer (rule G15).
func (x *exposure) clearNeedless() {
	if x.store.MayHaveNeedless() && x.now.Mono >= x.clearAt && !x.store.HasUnchecked() {
		x.clearAt = x.now.Mono + x.store.Blind
		x.store.FindNeedless()
	}
	if x.store.HasUnchecked() && x.marked < maxMarkedPerBatch {
		for _, rec := range x.store.ClearNeedless(x.now.Mono, maxMarkedPerBatch-x.marked) {
			x.report(rec)
		}
		x.store.Flush()
		x.marked = maxMarkedPerBatch
	}
}

// report makes the driver persist the dead record rec, whose mark has changed.
func (x *exposure) report(rec *Record) {
	if x.cfg.ReportDead {
		x.out.Changes = append(x.out.Changes, Change{Kind: store.AddedDead, Record: rec})
	}
}

// next returns the monotonic time at which exposure.due must run next.
func (x *exposure) next() int64 {
	switch {
	case x.store.HasUnmarked(), x.store.HasUnchecked():
		return x.now.Mono
	case x.store.HasDeparture():
		return x.scanAt
	case x.store.MayHaveNeedless():
		return x.clearAt
	}
	return never
}
