package core

import (
	"slices"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// returns ends the absences of this node itself (rule G15).
//
// Being ready is not enough, because a node can be ready from an old disk, or on the far side of a partition. The node must have
// learned of the absence, which connects it to a witness. It must then stay linked without lagging, and finally persist what it has
// received. A node that crashes before that has ended nothing.
type returns struct {
	*env
	absences *absences
	catchUp  *catchUp
	backlog  *backlog
	overflow *overflow
	withheld *withheld
	restorer *restorer
	pings    *pings

	// These fields list the latest incarnations that have used this node's store, in earlier processes and in this one. They are not
	// ranges, because a process whose clock is behind raises its incarnation past the runs on other disks.
	stored, own []uint64

	behindAt int64          // the monotonic time at which a check last found that the node may be missing deletions
	flushing []wire.Absence // the absences that the pending InFlushed ends
}

// maxStoredRuns is the number of incarnations that a store remembers.
const maxStoredRuns = 64

func latestRuns(incs []uint64) []uint64 { return incs[max(len(incs)-maxStoredRuns, 0):] }

// noteIncarnation records a new incarnation of this process.
func (r *returns) noteIncarnation() { r.own = latestRuns(append(r.own, r.inc)) }

// runsOfStore returns the stored form of r.stored for the next process. HasEnded tells its elements from the stored absences.
func (r *returns) runsOfStore() (runs []wire.Absence) {
	for _, inc := range latestRuns(slices.Concat(r.stored, r.own)) {
		runs = append(runs, wire.Absence{Node: r.node, Incarnation: inc, To: int64(inc), HasEnded: true})
	}
	return runs
}

// hasDataOf reports whether this node has all that is left of the data of x, a run of its own ID. Otherwise that run had another
// disk, which may yet return, or none. A run without a disk may still be running behind a partition, or may have been the last to know of
// another absence. The runs of one ID have the same part of a shared store, unless another node has taken it over.
func (r *returns) hasDataOf(x *wire.Absence) bool {
	return slices.Contains(r.own, x.Incarnation) || slices.Contains(r.stored, x.Incarnation) || x.IsShared && r.cfg.SharesStore
}

// isBehind reports whether the node has a reason to think that it is missing deletions.
func (r *returns) isBehind() bool {
	return !r.catchUp.phase.isReady() || r.restorer.phase != nothingStored || r.backlog.report.Since != 0 || r.overflow.isFull() ||
		len(r.withheld.markers) > 0
}

// check asks the driver to persist the node's entries if that would end an absence. It returns the monotonic time of the next
// check, or 0 if the node has no absence.
func (r *returns) check() (next int64) {
	isOwn := func(x absence) bool { return x.Node == r.node && x.Incarnation <= r.inc && !x.HasEnded }
	if r.state.hasLeft() || !slices.ContainsFunc(r.absences.list, isOwn) {
		return 0
	}
	if r.isBehind() {
		r.behindAt = r.now.Mono
	}
	if r.flushing == nil {
		for _, x := range r.absences.list {
			if isOwn(x) && r.hasKeptUpSince(max(x.changedAt, r.behindAt)) {
				r.flushing, r.out.Flush = append(r.flushing, x.Absence), true
			}
		}
	}
	return r.now.Mono + r.store.Blind/returnChecks
}

// hasKeptUpSince reports whether the node has been in sync with a peer since the given monotonic time, and long enough for any lag
// to show. The digests of a busy link may never agree, so a much longer time without lag counts too.
func (r *returns) hasKeptUpSince(at int64) bool {
	wait := max(r.store.Blind, 2*lagChecks*r.backlog.interval())
	var unproven *link
	for _, l := range r.links.all {
		since := max(at, l.UpAt)
		switch {
		case l.phase != linked || l.IsLeaf || r.now.Mono-since < wait:
		case l.ping.agreedAt > since || r.now.Mono-since >= busyReturnFactor*wait:
			return true
		default:
			unproven = l
		}
	}
	if unproven != nil {
		r.pings.poll(unproven)
	}
	return false
}

// flushed handles InFlushed.
func (r *returns) flushed() {
	for _, x := range r.flushing {
		isOpen := func(y absence) bool { return y.Absence == x }
		switch {
		case r.hasDataOf(&x):
			x.HasEnded = true
			r.absences.merge(x)
		case slices.ContainsFunc(r.absences.list, isOpen):
			r.absences.raiseFloor(x.To) // or a later run, which cannot tell, would end the absence
		}
	}
	r.flushing = nil
}
