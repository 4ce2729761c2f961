package gossip

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// accept passes incoming links to the loop until Transport.Accept fails, and returns that error.
//
// When too many incoming links are open, it closes the oldest one that the core has not admitted. Connections that
// stay silent, or that linger after a refusal, therefore cannot lock out a real peer.
func (g *Gossip) accept() error {
	type slot = *atomic.Pointer[link]
	var open []slot // accepted links, oldest first
	for {
		conn, err := g.transport.Accept()
		if err != nil {
			return err
		}

		g.stats.accepts.Add(1)
		open = slices.DeleteFunc(open, func(p slot) bool { return p.Load() == nil })
		n := g.accepted.Add(1)
		if limit := g.maxAccepted(); n > limit {
			g.stats.acceptsDropped.Add(1)
			i := slices.IndexFunc(open, func(p slot) bool { return !g.isAdmitted(p.Load()) })
			// Drop the new link if no link can be evicted, or if too many evicted links are still being cleaned up.
			if i < 0 || n > 2*limit {
				g.accepted.Add(-1)
				conn.Close()
				continue
			}
			if k := open[i].Load(); k != nil {
				k.conn.Close()
			}
			open = slices.Delete(open, i, i+1)
		}

		k := g.newLink(conn, conn.Peer().Addr, false)
		open = append(open, k.open)
		if !g.inbox.put(message{kind: inLinked, link: k}) {
			conn.Close()
		}
	}
}

// isAdmitted reports whether the latest snapshot shows k as admitted by the core. It returns false if k is nil,
// which stands for a closed link.
func (g *Gossip) isAdmitted(k *link) bool {
	if k == nil {
		return false
	}
	s := g.snapshot.Load()
	i := slices.Index(s.traffic, &k.traffic)
	return i >= 0 && s.links[i].Admitted
}

// refusedByTransport logs and counts a refusal that happened inside the Transport, such as a failed TLS handshake.
// Either end may have refused. It is called on a goroutine of the Transport.
func (g *Gossip) refusedByTransport(from transport.Addr, reason error) {
	if reason = callout.Vet("the caller of the function of OnRefused", reason); reason == nil {
		reason = errors.New("the Transport gave no reason")
	}
	if notice, ok := errors.AsType[*plugin.Notice](reason); ok {
		g.noticeFromTransport(notice)
		return
	}
	refusal := wire.Unauthorized
	if timedOut(reason) { // the peer connected but did not complete the handshake
		refusal = wire.Misbehaved
	}

	// %.0w wraps the error without printing it, because the text of reason already says what happened.
	err := &RefusedError{Peer: Peer{Addr: from}, Reason: fmt.Errorf("%.0w%w", refusalErrors[refusal], reason)}
	alert, ok := errors.AsType[*net.OpError](reason)
	err.ByPeer = ok && alert.Op == "remote error" // crypto/tls reports the peer's alerts this way
	if err.ByPeer {
		g.stats.refusedUs.add(refusal)
	} else {
		g.stats.refused.add(refusal)
	}

	g.report(nodelog.Event{
		Level:  slog.LevelWarn,
		Text:   "link refused",
		Peer:   err.Peer.logged(),
		Err:    err,
		Notify: g.cfg.Observer.refused(err),
	})
}

// noticeFromTransport logs a problem of the Transport that concerns no single link. It is called on a goroutine of the Transport.
func (g *Gossip) noticeFromTransport(n *plugin.Notice) {
	if n.OutageOver != nil {
		g.outage.Store(n)
	}
	level := slog.LevelWarn
	if n.Err == nil {
		level = slog.LevelInfo
	}
	g.report(nodelog.Event{Level: level, Text: n.Text, Variant: n.Variant, Err: n.Err})
}

// outageError returns why the Transport cannot be dialed, if it has reported an outage that has not ended.
func (g *Gossip) outageError() error {
	n := g.outage.Load()
	if n == nil {
		return nil
	}
	select {
	case <-n.OutageOver:
		return nil
	default:
		return fmt.Errorf("%s: %w", n.Text, n.Err)
	}
}
