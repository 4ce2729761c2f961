package core

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/internal/syskeys"
	"github.com/grapevine-go/grapevine/internal/wire"
)

const (
	newPings   = 5  // ping periods for which a node counts as new, after its start and after a silence
	claimPings = 60 // ping periods for which a claim lives
	maxClaimed = 8  // incarnations that a claim names, at most: the newest
)

// newRank is the bit of a rank that says that the node is new.
const newRank = maxIncarnation

// duplicates decides whether a node keeps its ID when another process has the same one.
type duplicates struct {
	*env
	trees      *trees
	idSince    uint64 // x
	newUntil   int64  // x
	raiseAt    int64  // Mono from which gossip may raise the incarnation again
	heardAt    int64  // Mono of the last frame over the links that have ended; 0: none has
	isolated   bool   // no peer has admitted the node since it started, or since a silence
	contested  bool   // another process uses the ID: answer it in this step
	clockLate  bool   // the descriptor lost against that of an earlier life, since the clock is behind
	stopAt     int64  // Mono at which the node ends, since another process keeps the ID; 0: not
	owner      wire.Addr
	reportedAt int64 // Mono at which operators were last told of another process
	reported   wire.Addr
}

// spread returns an incarnation from inc on, up to a millisecond later. It depends on the process:
// so two copies of one disk, or two processes that start at one instant, take different ones.
func (e *env) jitterIncarnation(inc uint64) uint64 {
	return min(inc+wire.Hash(e.cfg.Instance, inc)%(1<<20), maxIncarnation-1)
}

// newOrigin x
func (d *duplicates) newOrigin() {
	switch {
	case d.trees.self == nil:
		d.idSince, d.isolated, d.newUntil = d.inc, d.overlay.Degree() == 0, d.now.Mono+newPings*d.cfg.Timers.Ping
	case d.isIsolated():
		d.idSince = d.inc // x
	}
}

// resume x
func (d *duplicates) resume() { d.idSince = d.inc }

// renamed x
func (d *duplicates) renamed() { d.stopAt, d.contested, d.clockLate = 0, false, false }

// admitted x
func (d *duplicates) admitted() { d.isolated = false }

// linkClosed x
func (d *duplicates) linkClosed(l *link) { d.heardAt = max(d.heardAt, l.lastRecv) }

// heardOf x
func (d *duplicates) heardOf(inc uint64) (raise bool) {
	d.contested = d.contested || d.isDuplicate(inc)
	if raise = inc > d.inc && d.now.Mono >= d.raiseAt; raise {
		d.raiseAt = d.now.Mono + 1e9 // x
	}
	return raise
}

// lostToPredecessor x
func (d *duplicates) lostToPredecessor(rec *Record) bool {
	first := rec.Node == d.node && rec.Incarnation < d.idSince && !d.clockLate
	d.clockLate = d.clockLate || first
	return first
}

// rank returns the number by which processes with one ID agree which of them keeps it: that with
// the lowest. A new node ranks behind all others, and among equals the one that has had the ID for
// longer comes first.
func (d *duplicates) rank() uint64 {
	if d.now.Mono < d.newUntil {
		return d.idSince | newRank
	}
	return d.idSince
}

// outranked reports whether the process with that rank and instance keeps the ID, rather than this
// one.
func (d *duplicates) outranked(rank, instance uint64) bool {
	return cmp.Or(cmp.Compare(rank, d.rank()), cmp.Compare(instance, d.cfg.Instance)) < 0
}

// isApart reports whether somebody may have taken the ID while no peer could hear this node. Links
// that it still has after a silence may be dead ones, until it counts as new no longer.
func (d *duplicates) isIsolated() bool {
	return d.isolated && (d.now.Mono < d.newUntil || d.overlay.Degree() == 0)
}

// comesBack notes that peers have ended their links to this node, since they have not heard it: it
// may have lost its ID.
func (d *duplicates) markIsolated() {
	d.isolated, d.newUntil = true, d.now.Mono+newPings*d.cfg.Timers.Ping
}

// noticeSilence looks, before l counts as heard, whether this node was cut off for so long that it may have
// lost its ID. Another process with that ID is no peer.
func (d *duplicates) noticeSilence(l *link, f *wire.Frame) {
	silence := silentPings * d.cfg.Timers.Ping
	if l.Up && d.now.Mono-l.lastRecv < silence || f.Hello != nil && f.NodeID == d.node && d.node != 0 {
		return
	}
	last := d.heardAt
	for _, x := range d.links.all {
		if x.Up {
			last = max(last, x.lastRecv)
		}
	}
	if last != 0 && d.now.Mono-last >= silence {
		d.markIsolated()
	}
}

// encounter settles which process ends, where l leads to another one with this node's ID. Released
// nodes say no rank: they count as nodes that are no longer new, but come last among these.
func (d *duplicates) encounter(l *link, h *wire.Hello) {
	addr := l.Addr
	if l.IsDialed && (addr.Address == "" || addr == d.cfg.Addr) {
		addr = l.To
	}
	if d.outranked(cmp.Or(h.Rank, newRank-1), h.Instance) {
		d.stop(addr)
		return
	}
	d.reportDuplicate(addr)
}

// end ends the node: the process at addr keeps its ID.
func (d *duplicates) stop(addr wire.Addr) {
	d.out.Fatal, d.out.Rival = wire.DuplicateNode, addr
}

// reportRival tells operators of another process that uses this node's ID, once in five ping
// periods. A new node is silent: it is likely the one to end.
func (d *duplicates) reportDuplicate(addr wire.Addr) {
	if d.now.Mono < d.newUntil {
		return
	}
	if addr != d.reported || d.now.Mono-d.reportedAt >= newPings*d.cfg.Timers.Ping {
		d.reported, d.reportedAt = addr, d.now.Mono
		d.event(Event{Kind: DuplicateID, Node: d.node, Addr: addr})
	}
}

// isRival reports whether inc is an incarnation of another process that took this node's ID after
// this one did.
func (d *duplicates) isDuplicate(inc uint64) bool {
	if d.trees.self == nil || inc <= d.idSince {
		return false
	}
	return !d.isOwn(inc)
}

// described handles a descriptor of this node's ID: another process may have written it.
func (d *duplicates) described(rec *Record) {
	if x := descriptorOf(rec); x != nil && rec.Node == d.node && d.isDuplicate(rec.Incarnation) {
		d.contested = true
		d.reportDuplicate(addressOf(x))
	}
}

// idClaimed handles the claim of another process to this node's ID.
func (d *duplicates) idClaimed(rec *Record) {
	if rec.Node != d.node || rec.State != wire.Live || !strings.HasPrefix(rec.Key(), syskeys.ClaimPrefix) ||
		rec.Key() != syskeys.Claim(d.node) || d.isOwn(rec.Incarnation) {
		return
	}
	cl, ok := parseClaim(rec.Value())
	switch {
	case !ok:
	case !d.outranked(cl.rank, cl.instance):
		d.contested = true
	case !slices.ContainsFunc(cl.incarnations, d.isOwn):
	case !d.clockLate:
		d.stop(cl.addr)
	case d.stopAt == 0: // the other process, which logs where this one is, is only now being told
		d.stopAt, d.owner = d.now.Mono+d.cfg.Timers.Ping/2, cl.addr
	}
}

// isOwn reports whether inc is an incarnation that this process has had.
func (d *duplicates) isOwn(inc uint64) bool {
	o := d.trees.lookup(d.node, inc)
	return o != nil && o.own
}

// next returns when due ends the node.
func (d *duplicates) next() int64 {
	if d.stopAt == 0 {
		return never
	}
	return d.stopAt
}

// due ends the node, or yields a claim of its ID to be written, if another process has that, too.
func (d *duplicates) due(yield func(OwnInfo) bool) {
	if d.now.Mono >= d.next() {
		d.stop(d.owner)
	}
	if !d.contested {
		return
	}
	d.contested = false
	if d.state.hasLeft() || d.stopAt != 0 {
		return
	}
	cl := idClaim{rank: d.rank(), instance: d.cfg.Instance, addr: d.cfg.Addr}
	lives := d.trees.self.Lives()
	for i := len(lives) - 1; i >= 0 && len(cl.incarnations) < maxClaimed && lives[i].ID.Incarnation > d.idSince; i-- {
		if !d.trees.of(lives[i]).own {
			cl.incarnations = append(cl.incarnations, lives[i].ID.Incarnation)
		}
	}
	if len(cl.incarnations) == 0 {
		return
	}
	key, value := syskeys.Claim(d.node), cl.String()
	rec := d.store.Record(key)
	switch {
	case rec == nil && !d.mayWriteNewKey(key):
		d.event(Event{Kind: LimitHit, Node: d.node, Text: "infos"})
	case rec != nil && rec.Value() == value && d.now.Mono-rec.Taken < d.cfg.Timers.Ping: // said already
	default:
		yield(OwnInfo{Key: key, Value: value, TTL: claimPings * d.cfg.Timers.Ping})
	}
}

// claim is what one process tells the others that have its node ID: that it keeps the ID. As a value, it is
// "<rank> <instance> <incarnations> <network> <address>". The incarnations are those of other processes that
// the claiming one has heard of. They prove that it was alive after these processes began: a claim that names
// no life of the receiver may be that of an earlier, crashed process.
type idClaim struct {
	rank, instance uint64
	incarnations   []uint64
	addr           wire.Addr
}

func (cl *idClaim) String() string {
	b := strconv.AppendUint(nil, cl.rank, 10)
	b = strconv.AppendUint(append(b, ' '), cl.instance, 10)
	for i, inc := range cl.incarnations {
		sep := byte(',')
		if i == 0 {
			sep = ' '
		}
		b = strconv.AppendUint(append(b, sep), inc, 10)
	}
	return string(b) + " " + cl.addr.Network + " " + cl.addr.Address
}

// parseClaim reads the value of a claim, and reports whether it is one.
func parseClaim(s string) (cl idClaim, ok bool) {
	parts := strings.SplitN(s, " ", 5)
	if len(parts) != 5 || len(s) > maxClaim {
		return cl, false
	}
	for _, p := range strings.Split(parts[2], ",") {
		inc, err := strconv.ParseUint(p, 10, 64)
		if err != nil {
			return cl, false
		}
		cl.incarnations = append(cl.incarnations, inc)
	}
	var errs [2]error
	cl.rank, errs[0] = strconv.ParseUint(parts[0], 10, 64)
	cl.instance, errs[1] = strconv.ParseUint(parts[1], 10, 64)
	cl.addr = wire.Addr{Network: parts[3], Address: parts[4]}
	return cl, errs == [2]error{}
}

// maxClaim is the most bytes of a claim that a node reads.
const maxClaim = 2 << 10
