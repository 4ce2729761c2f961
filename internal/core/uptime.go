package core

import (
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// The info under keyUptime says for how long the network has run: "57 1x8f", in UptimeParts of
// Timers.TombstoneTTL, with a name that the network has for this purpose. A node that has lost all peers goes
// on counting, and adds the count and the Unix time of its last contact: "57 1x8f 45 1797900000". So a node
// that returns sees for how long the others ran without it. The time for which all nodes were down does not
// count.

const (
	// UptimeParts is how much the value grows in Timers.TombstoneTTL.
	UptimeParts = 24

	// lateParts is for how long a node may be away and still count as one that knows all deletions. It is
	// less than UptimeParts, since the value is up to one behind at both ends.
	lateParts = UptimeParts - 2

	// maxParts is more than anybody counts. An info that says more is none.
	maxParts = 1<<40 - 1
)

// UptimePart returns for how long the network has to run until the count grows by 1, in nanoseconds.
func UptimePart(t *Timers) int64 { return max(t.TombstoneTTL/UptimeParts, t.Ping) }

// ran is what the info says.
type ran struct {
	parts   uint64 // for how long the network has run; 0: unknown
	network string
	met     uint64 // for how long it had when the writer last had a peer
	metAt   int64  // wall time of that, in nanoseconds; 0: the writer has peers, or never had any
}

// parseUptime returns what rec says, which may be nil.
func parseUptime(rec *Record) (r ran) {
	if rec == nil || rec.State != wire.Live {
		return ran{}
	}
	parts := strings.Split(rec.Value(), " ")
	if len(parts) != 2 && len(parts) != 4 {
		return ran{}
	}
	var errs [3]error
	r.parts, errs[0] = strconv.ParseUint(parts[0], 10, 40) // up to maxParts
	r.network, r.met = parts[1], r.parts
	if len(parts) == 4 {
		var seconds uint64
		r.met, errs[1] = strconv.ParseUint(parts[2], 10, 40)
		seconds, errs[2] = strconv.ParseUint(parts[3], 10, 33)
		r.metAt = int64(seconds) * 1e9
	}
	if errs != [3]error{} {
		return ran{}
	}
	return r
}

// whenMet returns what the info said when its writer last had a peer. A network that was too young for the
// info has got its name since.
func (r *ran) whenMet() ran {
	if r.met == 0 {
		return ran{}
	}
	return ran{parts: r.met, network: r.network}
}

// isLate reports whether the writer had no peer for so long that others may have forgotten deletions.
func (r *ran) isLate() bool { return r.metAt != 0 && r.parts > r.met+lateParts }

func (r *ran) String() string {
	s := strconv.FormatUint(r.parts, 10) + " " + r.network
	if r.metAt == 0 {
		return s
	}
	return s + " " + strconv.FormatUint(r.met, 10) + " " + strconv.FormatInt(r.metAt/1e9, 10)
}

// uptime writes the info.
type uptime struct {
	*env
	trees       *trees
	at          int64 // Mono from which this node may write it; 0: not yet
	met         ran   // what it said when this node last had a peer, also before it restarted
	last        ran   // what it said before this node stopped or began anew; zero: somebody has written it since
	most        ran   // the highest count that it has shown since: the info never falls below that for long
	wroteCutOff bool  // this node wrote it last, after it had lost all peers
}

// changed notes that the info has changed, or that the node starts. The next turn is a part of Timers.TombstoneTTL
// from now on. The first one comes sooner, so that also a node that soon goes down knows what to compare
// with. Nodes with lower IDs come first.
//
// If another network joins this one and writes its lower count over the info, the next turn comes
// soon, and writes the higher count again. By the lower one, a node that returns would take this
// network for a stranger, and write again what has been deleted here.
func (u *uptime) changed() {
	part, r := UptimePart(&u.cfg.Timers), parseUptime(u.store.Record(keyUptime))
	if r.parts == 0 && u.last.parts == 0 {
		part /= 6
	}
	u.at = max(u.now.Mono+part+stagger(u.overlay.Below(u.node), part/600), 1)
	if r.parts > 0 {
		u.last = ran{}
	}
	if r.parts >= u.most.parts {
		u.most = r
	} else {
		u.at = u.now.Mono + stagger(u.overlay.Below(u.node)+1, UptimePart(&u.cfg.Timers)/600)
	}
}

// cutOff is called when no peer is left. As long as stored infos are not compared with the network, what
// counts is when the node met it before.
func (u *uptime) cutOff() {
	if r := parseUptime(u.store.Record(keyUptime)); r.parts > 0 && !u.restoring {
		u.met = r.whenMet()
	}
}

// beginAnew is called when the node joins again. last is what the info said.
func (u *uptime) beginAnew(last ran) { u.last, u.most, u.wroteCutOff = last, ran{}, false }

// isReady reports whether this node may write the info: the restorer has read what the network says.
func (u *uptime) isReady() bool {
	return u.trees.self != nil && !u.left && !u.returning && !u.restoring
}

// due yields the info to be written.
func (u *uptime) due(yield func(OwnInfo) bool) {
	if !u.isReady() {
		return
	}
	if u.at == 0 {
		u.changed()
	}
	isMet := u.wroteCutOff && u.absence.since == 0 // what it says of this node has changed
	if u.now.Mono < u.next() && !(u.caughtUp && (isMet || u.last.parts > 0)) {
		return
	}
	r := parseUptime(u.store.Record(keyUptime))
	if r.parts == 0 {
		r = u.last
	}
	if r.parts < u.most.parts {
		r = u.most
	}
	if r.network == "" {
		r.network = strconv.FormatUint(wire.Hash(u.cfg.Instance, u.inc)>>32, 36)
	}
	if u.now.Mono >= u.at {
		r.parts = min(r.parts+1, maxParts)
	}
	if r.metAt, u.wroteCutOff = 0, u.absence.since != 0; u.wroteCutOff {
		r.met, r.metAt = u.met.parts, u.absence.wall
	}
	// Nothing can replace an info with the last stamp, which only a hostile peer writes: changed is not called
	// then, and the next turn comes as late as ever.
	u.last, u.at = ran{}, u.now.Mono+UptimePart(&u.cfg.Timers)
	yield(OwnInfo{Key: keyUptime, Value: r.String()})
}

// next returns when due has something to do.
func (u *uptime) next() int64 {
	switch {
	case !u.isReady():
		return never
	case u.absence.since == 0 || u.wroteCutOff || u.last.parts+u.most.parts == 0: // nothing to add that to
		return u.at
	case u.absence.restoredAlone:
		return u.now.Mono // the next start has to know that what is on the disk was not compared with the network
	case u.caughtUp:
		return min(u.at, u.absence.since+cutOffPings*u.cfg.Timers.Ping)
	}
	return u.at
}

// cutOffPings is after how many ping periods without a peer the info says so: the node may restart there.
const cutOffPings = 10
