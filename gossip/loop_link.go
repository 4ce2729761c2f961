package gossip

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/liveness"
	"github.com/grapevine-go/grapevine/internal/node/persist"
	"github.com/grapevine-go/grapevine/internal/node/readindex"
	"github.com/grapevine-go/grapevine/internal/redact"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// release makes a writer goroutine close k, and stops the link's timer.
func (k *link) release() {
	if !k.closing {
		k.closing = true
		k.out.close()
	}
	if k.stopTimer != nil {
		k.stopTimer()
	}
	if k.ctx != nil {
		k.cancel()
	}
}

// admissionError returns the error for a peer that Admission refused. It wraps reason and adds the peer's
// authenticated names.
func (k *link) admissionError(reason error, id NodeID) error {
	if len(k.names) == 0 {
		return fmt.Errorf("%w: the transport did not authenticate the peer", reason)
	}
	return fmt.Errorf("%w: node %d is authenticated as %s", reason, id, quoted(strings.Join(k.names, ", ")))
}

// links tracks the open links by the IDs that the core uses for them. It is owned by the loop.
type links struct {
	loopEnv
	core        *coreRef
	step        func(core.Input)
	state       *statusDraft
	liveness    *liveness.Tracker
	records     *readindex.Index
	incarnation *persist.Incarnation
	attempts    *attempts
	read, write func(*link) // the bodies of the two goroutines of a link

	open   map[core.LinkID]*link
	lastID core.LinkID
	held   []*link // incoming links that wait for the first incarnation to be persisted; bounded by Gossip.accept

	plaintextPollers map[NodeID]bool // whether the last request of a polling client came in plaintext
}

// accepted passes an incoming link to the core, if the node can respond on it.
//
// The core sends nothing until its incarnation is persisted. If it admitted a link before that, the link would time
// out, and both logs would blame the peer for a fault of the Store. The link is therefore held while the first write
// is in progress, and closed while writes fail.
func (l *links) accepted(k *link) {
	isCall := k.isLocal() // a call of Gossip.Gossip has no timeout of its own, so it can wait in the core
	switch {
	case !isCall && l.incarnation.Err() != nil:
		l.serve(k) // the link's goroutines close the connection and release its slot
		l.close(k.id)
	case !isCall && l.state.incarnation == 0 && l.cfg.Store != nil:
		l.held = append(l.held, k)
	default:
		l.serve(k)
		l.step(core.Input{Kind: core.InAccepted, Link: k.id})
	}
}

// releaseHeld reconsiders the held links after an attempt to persist the incarnation.
func (l *links) releaseHeld() {
	held := l.held
	l.held = nil
	for _, k := range held {
		l.accepted(k)
	}
}

// serve assigns an ID to k, starts its reader goroutine, and arranges for writers.
func (l *links) serve(k *link) {
	l.lastID++
	k.id = l.lastID
	k.openedAt = l.now().Mono
	l.open[k.id] = k

	l.jobs.Spawn("read from "+redact.URL(k.addr.String()), func() { l.read(k) })
	name := "write to " + redact.URL(k.addr.String())
	write := func() { l.write(k) }
	k.out.startWriter = func() { l.jobs.Spawn(name, write) }
	if l.jobs.Scheduler != nil {
		k.out.keepWriter()
	}
}

// to returns the established link to the given node, or nil.
func (l *links) to(id NodeID) *link {
	for _, info := range l.state.links {
		if k := l.open[info.Link]; NodeID(info.Node) == id && info.Admitted && k != nil && !k.closing {
			return k
		}
	}
	return nil
}

// hasPeer reports whether any link is established.
func (l *links) hasPeer() bool {
	return slices.ContainsFunc(l.state.links, func(info core.LinkInfo) bool { return info.Admitted })
}

// send passes a frame to the link's writer. It never blocks, because the core waits for InSent before it sends the
// next frame on a link.
func (l *links) send(s core.Send) {
	if k := l.open[s.Link]; k != nil && !k.closing {
		if k.sending {
			panic("gossip: the core sent a frame while the previous one was still in flight")
		}
		k.sending = true
		k.relation = relateZones(l.state.zone, k.zone)
		k.out.put(s.Frame)
	}
}

func (l *links) sent(k *link) {
	k.sending = false
	if l.open[k.id] == k {
		l.step(core.Input{Kind: core.InSent, Link: k.id})
	}
}

// close closes a link gracefully. If a frame is still being sent, close gives it up to one ping interval to
// complete, because the frame may tell the peer why the link is closing.
func (l *links) close(id core.LinkID) {
	k := l.open[id]
	if k == nil || k.closing {
		return
	}
	k.closing = true
	k.out.close()
	if k.sending || k.sentRoute {
		k.stopTimer = l.jobs.After(l.cfg.Timers.Ping, func() { l.closeNow(k) }).Stop
	}
}

// closeNow closes the connection of k. It does so on a new goroutine, because Close may block.
func (l *links) closeNow(k *link) {
	l.jobs.Spawn("close link to "+redact.URL(k.addr.String()), func() { k.conn.Close() })
}

// closed removes k after its reader has exited with err, and tells the core that the link is down.
func (l *links) closed(k *link, err error) {
	k.closeErr = err
	if k.dialed && !k.reported {
		if k.closing {
			err = errNoHello
		}
		l.attempts.recordDial(k.addr, err, k.mayMeetStranger)
	}
	l.step(core.Input{Kind: core.InDown, Link: k.id})
	delete(l.open, k.id)
	k.release()
}

func (l *links) closeAll() {
	for _, k := range l.held {
		l.closeNow(k)
	}
	for _, id := range slices.Sorted(maps.Keys(l.open)) {
		l.open[id].release()
		l.closeNow(l.open[id])
	}
}

// traffic returns the byte counters for each element of state.links. The counters are nil for request/response
// callers, which have no open link.
func (l *links) traffic() []*traffic {
	counts := make([]*traffic, len(l.state.links))
	for i, k := range l.state.links {
		if open := l.open[k.Link]; open != nil {
			counts[i] = &open.traffic
		}
	}
	return counts
}

// isResponse reports whether s is the response to a one-off request, made through Gossip.Gossip or over the
// transport.
func (l *links) isResponse(s core.Send) bool {
	k := l.open[s.Link]
	return k != nil && k.isCaller
}

// barGrace is how long links to a banned node stay open after the ban. The delay lets the banned node receive the
// entry that states why it was banned.
const barGrace = time.Second

// barred enforces a new ban, an entry under KeyBarredPrefix. If the ban names this node, it returns the error
// with which the node must stop. Otherwise the links to the banned node are closed after barGrace.
func (l *links) barred(rec *core.Record) error {
	if l.barsSelf(rec.Key()) {
		return fmt.Errorf("%w: %s", ErrBarred, quoted(rec.Value()))
	}
	l.jobs.After(barGrace, func() {
		for _, k := range l.core.Links() {
			if k.Node != 0 && l.liveness.IsBarred(k.Node) {
				l.step(core.Input{Kind: core.InBadFrame, Link: k.Link, Reason: wire.Barred})
			}
		}
	})
	return nil
}
