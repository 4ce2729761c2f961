package gossip

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/grapevine-go/grapevine/internal/node/callport"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/node/seeds"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// A node that advertises a wrong address, or whose port is blocked, still joins through the links that it dials. It cannot
// find the fault by dialing itself: some addresses work only on their own machine, and others, behind NAT, work
// everywhere else. It therefore asks its peers to dial it. These are rules L11 to L13 in docs/internals/protocol.md.

const (
	// checkDelay is the time from a reason for doubt to the check, and from a first failure to its confirmation. It
	// lets one check cover all the links of a join, and outlasts a short outage.
	checkDelay = 12 * time.Second

	// repeatDelay is the time between checks while the address is unreachable, or while peers do not respond.
	repeatDelay = 20 * time.Second

	// maxCheckers is the maximum number of peers that take part in a check.
	maxCheckers = 5
)

// addressCheck finds out whether peers can dial this node at its advertised address, and does the same service for
// them. Only the event loop may use it.
type addressCheck struct {
	loopEnv
	state          *statusDraft
	links          *links
	port           *callport.Port
	resolvers      *seeds.Finder
	advertisedAddr func(NodeID) transport.Addr
	nodeName       func(NodeID) string
	instance       uint64 // identifies this process in a Hello

	round       *checkRound // the check in progress, or nil
	rounds      uint64      // the number of checks that have begun
	isScheduled bool        // whether a timer for the next check is running
	isInDoubt   bool        // whether the last check ended without success, so that the next one asks several peers
	dialsSelf   bool        // whether a dial to this node's own address has yet to return
}

// A checkRound is one check of this node's address.
type checkRound struct {
	number   uint64
	addr     transport.Addr
	confirms bool                // whether the check follows one that did not succeed
	awaited  []*link             // the peers that have not responded yet
	failures []wire.AddressCheck // the responses so far
	ownErr   error               // the result of this node's own dial, once that has returned
}

// linkUp takes note of an established link. A new link often follows a failed dial in the other direction.
func (c *addressCheck) linkUp(k *link) {
	if mayCheck(k) {
		c.schedule(checkDelay)
	}
}

// mayCheck reports whether the peer of k can take part in a check. A dial-only peer cannot, because it may be able to reach
// the cluster only through a load balancer.
func mayCheck(k *link) bool { return k.caps.Has(wire.CapRoutes) && !k.isDialOnly && k.node != 0 }

// schedule begins a check after the given delay, unless one is already scheduled or in progress.
func (c *addressCheck) schedule(delay time.Duration) {
	if !c.isScheduled && c.round == nil && !c.cfg.DialOnly {
		c.isScheduled = true
		c.jobs.After(delay, c.begin)
	}
}

// begin asks the peer of the newest link to dial this node or, after a failure, the peers of several links.
func (c *addressCheck) begin() {
	c.isScheduled = false
	c.rounds++
	r := &checkRound{number: c.rounds, addr: c.advertisedAddr(c.self()), confirms: c.isInDoubt}
	for _, info := range slices.Backward(c.state.links) {
		if k := c.links.open[info.Link]; info.Admitted && k != nil && mayCheck(k) && len(r.awaited) < maxCheckers {
			r.awaited = append(r.awaited, k)
		}
	}

	// A node that has left has no address, and one that cannot persist its incarnation closes incoming links on purpose.
	if len(r.awaited) == 0 || r.addr.IsZero() || c.links.incarnation.Err() != nil {
		c.conclude(nil)
		return
	}

	if r.confirms {
		c.dialSelf(r)
	} else {
		r.awaited = r.awaited[:1]
	}
	for _, k := range r.awaited {
		c.send(k, wire.AddressCheck{Check: r.number})
	}

	c.round = r
	c.jobs.After(c.cfg.Timers.Dial+2*c.cfg.Timers.Ping, func() { c.end(r) })
}

func (c *addressCheck) dialSelf(r *checkRound) {
	if !c.dialsSelf {
		c.dialsSelf = true
		c.probe(c.self(), r.addr, c.instance, func(err error) {
			c.dialsSelf = false
			if !outOfFiles(err) {
				r.ownErr = err
			}
		})
	}
}

// send sends a request or a response over k. If the link is closed or congested, the check times out and is repeated.
func (c *addressCheck) send(k *link, m wire.AddressCheck) {
	_ = k.SendRoute(wire.Route{AddressCheck: m})
}

// receive handles a route that has arrived on k.
func (c *addressCheck) receive(k *link, m wire.Route) {
	switch r := c.round; {
	case c.links.to(k.node) != k:
	case m.Check != 0:
		c.respond(k, m.Check)
	case m.Ticket != 0 && mayCheck(k): // the peer sends a ticket if its dial for a call has failed or is slow
		c.schedule(checkDelay)
	case r == nil || m.Checked != r.number || !slices.Contains(r.awaited, k):
	case m.Failure == "":
		c.round = nil
		if c.state.addressError != nil {
			c.log.Report(nodelog.Event{Level: slog.LevelInfo, Text: "peers can dial this node again", Args: []any{"addr", r.addr.String()}})
		}
		c.conclude(nil)
	default:
		r.awaited = slices.DeleteFunc(r.awaited, func(other *link) bool { return other == k })
		r.failures = append(r.failures, m.AddressCheck)
	}
}

// end evaluates r when its time is up, unless a peer has reached this node by then.
//
// The failure of a single peer may be due to its own firewall. It therefore counts only if the peer has evidence that the
// address is wrong, or if this node cannot dial the address either.
func (c *addressCheck) end(r *checkRound) {
	if c.round != r {
		return
	}
	c.round = nil
	c.isInDoubt = true

	isLinked := func(k *link) bool { return c.links.to(k.node) == k }
	switch {
	case !r.confirms:
		c.schedule(checkDelay)
	case len(r.failures) == 0 || slices.ContainsFunc(r.awaited, isLinked): // the silent peer might have succeeded
		c.schedule(repeatDelay)
	case len(r.failures) > 1 || r.failures[0].Misplaced || r.ownErr != nil:
		c.conclude(r.err())
	default:
		c.conclude(nil)
	}
}

// conclude publishes the result of a check. It repeats the check for as long as err is not nil.
func (c *addressCheck) conclude(err error) {
	c.isInDoubt = err != nil
	if c.isInDoubt {
		c.schedule(repeatDelay)
	}
	if err != nil && c.state.addressError == nil {
		c.log.Report(nodelog.Event{Level: slog.LevelWarn, Text: "other nodes cannot reach this node", Err: err})
	}
	if err != c.state.addressError {
		c.state.addressError = err
		c.state.publish()
	}
}

// err describes the failures of r, of which there must be at least one.
func (r *checkRound) err() error {
	var seen []string
	for _, f := range r.failures {
		seen = append(seen, peerText(f.SeenAt))
	}
	slices.Sort(seen)
	return addressError(fmt.Sprintf("peers cannot dial the advertised address %s (%s), and see this node at %s; "+
		"open the port or correct Config.Advertise, or set Config.DialOnly if the node cannot accept connections "+
		"(for gossipd, --advertise or --dial-only)",
		r.addr, peerText(r.failures[0].Failure), strings.Join(slices.Compact(seen), " and ")))
}

// peerText shortens a peer's text, and replaces the characters that could disturb a terminal.
func peerText(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '?'
	}, fmt.Sprintf("%.200s", text))
}

// respond dials the advertised address of the peer of k, and tells the peer the result. It stays silent if it cannot tell.
func (c *addressCheck) respond(k *link, number uint64) {
	now := c.now()
	addr := c.advertisedAddr(k.node)
	run, _ := c.links.liveness.LiveIncarnation(uint64(k.node), now)

	switch {
	case now.Mono < k.nextCheckAt:
	case run != k.peerRun || addr.IsZero(): // the descriptor of the peer's current run has not arrived yet
	case k.dialed && k.addr == addr && now.Mono-k.openedAt < int64(2*checkDelay):
		k.nextCheckAt = now.Mono + int64(checkDelay/2)
		c.send(k, wire.AddressCheck{Checked: number}) // the link itself is recent proof
	default:
		k.nextCheckAt = math.MaxInt64
		c.probe(k.node, addr, k.instance, func(err error) {
			k.nextCheckAt = now.Mono + int64(checkDelay/2)
			m := wire.AddressCheck{Checked: number}
			if err != nil {
				_, isTaken := err.(otherNodeError)
				m.Failure = cmp.Or(reasonText(err), "unknown error")
				m.SeenAt = k.seenAt()
				m.Misplaced = isTaken || isOtherHost(k.addr, addr)
			}
			if !outOfFiles(err) {
				c.send(k, m)
			}
		})
	}
}

// seenAt returns the address of the peer of k. It omits the port of an accepted link, which cannot be dialed.
func (k *link) seenAt() string {
	if host, _, err := net.SplitHostPort(k.addr.String()); err == nil && !k.dialed {
		return host
	}
	return k.addr.String()
}

// isOtherHost reports whether the remote address of a link shows that the peer is not at its advertised address. It
// returns false if the two cannot be compared, as a host name and an IP address cannot.
func isOtherHost(remote, advertised transport.Addr) bool {
	if remote.Network() != advertised.Network() || remote.Network() == "unix" {
		return false
	}
	if !strings.Contains(remote.String()+advertised.String(), ":") { // a network without ports
		return remote.String() != advertised.String()
	}
	a, errA := netip.ParseAddrPort(remote.String())
	b, errB := netip.ParseAddrPort(advertised.String())
	x, y := a.Addr().Unmap(), b.Addr().Unmap()
	return errA == nil && errB == nil && x != y && !(x.IsLoopback() && y.IsLoopback())
}

// An otherNodeError means that a probe has reached another process than the one that it was meant for.
type otherNodeError struct{ peer Peer }

func (e otherNodeError) Error() string { return fmt.Sprint("it leads to another node, ", e.peer) }

// probe dials addr, the address of node, in the background. It calls done on the loop, with nil if the process with the given
// instance has responded. Its Hello is an anonymous probe, which nodes of every cluster refuse without side effects.
func (c *addressCheck) probe(node NodeID, addr transport.Addr, instance uint64, done func(error)) {
	hello := wire.AppendHello(nil, 0, wire.Addr{}, &wire.Hello{
		MinVersion:  1,
		MaxVersion:  1,
		ClusterID:   c.state.cluster,
		Incarnation: c.state.incarnation,
		Instance:    c.instance,
		Reason:      wire.Probe,
		Leaf:        true,
	}, false)

	to := c.resolvers.WithServerName(remote.ToWire(addr))
	ctx, cancel := c.clock.WithTimeout(c.jobs.Context, c.cfg.Timers.Dial)
	c.jobs.Background("check the address "+addr.String(), func() error {
		defer cancel()
		id, g, err := c.port.Ask(ctx, to, hello)
		switch {
		case err != nil && ctx.Err() != nil:
			return timeoutError(c.cfg.Timers.Dial)
		case err == nil && g.Instance != instance:
			return otherNodeError{Peer{NodeID: NodeID(id), Name: remote.SanitizeName(g.Name), Addr: addr}}
		}
		return err
	}, func(err error) {
		if refusedByTransport(err) {
			e := dialWarning(Peer{NodeID: node, Name: c.nodeName(node), Addr: addr}, "address check", err)
			e.AboutSelf = node == c.self()
			c.log.Report(e)
		}
		done(err)
	})
}
