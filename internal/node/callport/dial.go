package callport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/backoff"
	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/remote"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	// A dial whose connection closes before the peer's Hello is tried callDialAttempts times, after a backoff that
	// starts at callDialBackoff. A listener may close connections when very many arrive together.
	callDialAttempts = 5
	callDialBackoff  = 20 * time.Millisecond

	// balancerAttempts is how often the address of a gossip link is dialed if it leads to other nodes, which cannot relay.
	balancerAttempts = 16

	// pathDelay is how long one path to a member is tried alone before the next one starts. It is the value that RFC
	// 8305 recommends for the addresses of a host.
	pathDelay = 250 * time.Millisecond
)

func (p *Port) Dial(ctx context.Context, id uint64) (*hook.Conn, error) {
	a, err := p.reachPatiently(ctx, id)
	switch {
	case err != nil:
		return nil, err
	case !a.Caps.Has(wire.CapCalls): // the peer speaks the protocol, but is not a node
		err = hook.ErrUnsupported
	case a.Verdict == wire.Admitted:
		return a.conn, nil
	case a.Refusal == wire.NoHandlers:
		err = hook.ErrNoService
	case a.Refusal == wire.Leaving:
		err = hook.ErrStopping
	case a.Refusal == wire.Busy:
		err = hook.ErrFull
	default:
		err = p.refusedBy(nodelog.Peer{NodeID: id, Name: a.conn.Name, Addr: a.conn.Addr}, a.Refusal)
	}
	a.link.Close()
	return nil, err
}

// reachPatiently is like reach, but gives a member without a route one ping interval to get one. A dial-only member needs
// that long to link to a new hub, and to name the hub in its descriptor.
func (p *Port) reachPatiently(ctx context.Context, to uint64) (*answer, error) {
	limited, cancel := p.cfg.Clock.WithTimeout(ctx, p.cfg.DialTimeout)
	defer cancel()
	for attempt, waited := 0, time.Duration(0); ; attempt++ {
		a, err := p.reach(limited, to, wire.Route{})
		switch {
		case err == nil:
			return a, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case errors.Is(err, context.Canceled):
			return nil, fmt.Errorf("%s: %w", p.dialText(to), p.cfg.Errors.Timeout(p.cfg.DialTimeout))
		case !errors.Is(err, errNoRoute) || limited.Err() != nil || waited >= p.cfg.Ping:
			return nil, err
		}
		waited += p.backOff(limited, to, attempt)
	}
}

// dialText describes a dial to a member for an error.
func (p *Port) dialText(to uint64) string {
	if desc := p.cfg.Members.Descriptor(to); desc != nil && !desc.GetDialOnly() {
		return fmt.Sprint("dial ", remote.FromWire(remote.DescriptorAddr(desc)))
	}
	return "wait for the member to dial back"
}

// backOff waits after a failed attempt, or until ctx is done, and returns the delay. The jitter depends on the node's ID,
// so that callers that were turned away together do not return together.
func (p *Port) backOff(ctx context.Context, to uint64, attempt int) time.Duration {
	delay := backoff.New(callDialBackoff, pathDelay).At(attempt)
	delay += time.Duration(wire.Hash(p.cfg.Self(), to, uint64(attempt)) % uint64(delay))
	wait, stop := p.cfg.Clock.WithTimeout(ctx, delay)
	defer stop()
	<-wait.Done()
	p.resume("backs off", to)
	return delay
}

// A callPath is one way to open a connection to a member. It returns when ctx is done.
type callPath func(ctx context.Context) (*answer, error)

// reach opens a connection to a member, on which it sends a Hello with the given route. It starts each path when the
// previous one has failed or has been tried for pathDelay, and takes the first answer. If all paths fail, it returns the
// error of the first.
func (p *Port) reach(ctx context.Context, to uint64, route wire.Route) (*answer, error) {
	if p.cfg.Members.IsBarred(to) {
		return nil, p.cfg.Errors.Barred
	}
	var paths []callPath
	var err error
	n := p.serial.Add(1)
	if !p.onLoop(n, func() { paths, err = p.paths(to, route) }) {
		return nil, p.cfg.Errors.Stopped
	} else if err != nil {
		return nil, err
	} else if len(paths) == 1 {
		return paths[0](ctx)
	}

	type result struct {
		path   int
		answer *answer
		err    error
	}
	results, decided := make(chan result), make(chan struct{})
	defer close(decided)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	try := func(i int) {
		r := result{path: i, err: callout.ErrGoexit}
		defer func() {
			p.resume(fmt.Sprint("ends path ", i), n)
			select {
			case results <- r:
			case <-decided:
				if r.answer != nil {
					r.answer.link.Close()
				}
			}
		}()
		r.answer, r.err = paths[i](ctx)
	}
	for started, failed := 0, 0; failed < started || started < len(paths) && ctx.Err() == nil; {
		next, stop := context.Background(), func() {}
		if i := started; i < len(paths) && ctx.Err() == nil {
			if !p.cfg.Extensions.Go("dial for calls", func() { try(i) }) {
				return nil, p.cfg.Errors.Stopped
			}
			next, stop = p.cfg.Clock.WithTimeout(context.Background(), pathDelay)
			started++
		}
		select {
		case <-next.Done():
			stop()
		case r := <-results:
			stop()
			if r.err == nil {
				return r.answer, nil
			}
			failed++
			if r.path == 0 {
				err = r.err
			}
		}
	}
	return nil, cmp.Or(err, ctx.Err())
}

// onLoop runs f on the event loop and waits for it. If the node stops, it returns false, and f may not have finished.
func (p *Port) onLoop(n uint64, f func()) bool {
	done := make(chan struct{})
	p.cfg.Post(func() { f(); close(done) })
	defer p.resume("leaves the loop", n)
	select {
	case <-done:
		return true
	case <-p.cfg.Stopped:
		return false
	}
}

// paths returns the paths to a member, best first. Unless it fails, there is at least one. It runs on the event loop.
func (p *Port) paths(to uint64, route wire.Route) ([]callPath, error) {
	desc := p.cfg.Members.Descriptor(to)
	if desc == nil { // the member has left since the caller chose it
		return nil, hook.ErrStopping
	}
	paths := p.pathsThrough(to, to, route)
	if k, ok := p.loop.LinkTo(to); ok && k.Dialed && route.Ticket == 0 && !p.cfg.DialOnly {
		back := p.share(k) // the other paths all need a dial by this node
		back.isReversed = true
		paths = append(paths, p.greetAlong(back, to, route))
	}
	// A relay that has a path of its own leaves it to the caller to try other relays.
	if route.Ticket == 0 && (route.Relays == 0 || len(paths) == 0 && route.Relays < maxRelays) {
		route.To = to
		for _, relay := range p.relaysTo(desc) {
			paths = append(paths, p.pathsThrough(relay, to, route)...)
		}
	}
	if len(paths) > 0 {
		return paths, nil
	}
	return nil, fmt.Errorf("%w: it is dial-only, and none of its hubs is alive", errNoRoute)
}

// relaysTo returns the members that may relay a connection to the member with the given descriptor: its hubs, and then
// those of this node. Within each group, the members that are healthy and linked to this node come first.
func (p *Port) relaysTo(desc *gossippb.NodeDescriptor) []uint64 {
	var theirs, ours []uint64
	if desc.GetDialOnly() {
		for _, h := range desc.GetHubs()[:min(len(desc.GetHubs()), maxHubsTried)] {
			theirs = append(theirs, h.GetNodeId())
		}
	}
	if p.cfg.DialOnly {
		for _, id := range p.loop.Peers() {
			if !slices.Contains(theirs, id) {
				ours = append(ours, id)
			}
		}
	}
	rank := func(id uint64) (n int) {
		if !p.cfg.Members.IsAlive(id) || p.cfg.Members.Descriptor(id).GetDraining() {
			n += 2
		}
		if _, ok := p.loop.LinkTo(id); !ok {
			n++
		}
		return n
	}
	for _, group := range [][]uint64{theirs, ours} {
		slices.SortStableFunc(group, func(a, b uint64) int { return cmp.Compare(rank(a), rank(b)) })
	}
	return slices.DeleteFunc(append(theirs, ours...), func(id uint64) bool {
		return id == p.cfg.Self() || id == desc.GetNodeId() || p.cfg.Members.Incarnation(id) == 0 || p.cfg.Members.Descriptor(id) == nil
	})
}

// pathsThrough returns the paths to the member to whose first hop is the member hop, which may be the same. They are the
// advertised address of hop, and the path of the gossip link to it.
func (p *Port) pathsThrough(hop, to uint64, route wire.Route) (paths []callPath) {
	desc := p.cfg.Members.Descriptor(hop)
	advertised := remote.DescriptorAddr(desc)
	if desc != nil && !desc.GetDialOnly() {
		addr := p.loop.WithServerName(advertised)
		paths = append(paths, func(ctx context.Context) (*answer, error) { return p.dial(ctx, hop, addr, to, route, false) })
	}
	// A ticket arrives at a relay because the address of a link has led there, and could do so again.
	k, ok := p.loop.LinkTo(hop)
	if !ok || route.Ticket != 0 || len(paths) > 0 && k.Dialed && remote.ToWire(k.Addr) == advertised {
		return paths
	}
	if p.cfg.DialOnly && len(paths) > 0 { // it would have used the advertised address for the link if that were within its reach
		return p.linkBefore(paths[0], p.share(k), to, route)
	}
	return append(paths, p.greetAlong(p.share(k), to, route))
}

// linkBefore returns the path of the gossip link s, followed by the path direct to the advertised address of the same peer.
//
// The second path ends once the peer has responded on the first that it has no route to the member to. It could only get the same
// response. If the address is out of reach, it would instead delay the next attempt until the dial times out, although the member may
// have found a new hub within milliseconds.
func (p *Port) linkBefore(direct callPath, s sharedLink, to uint64, route wire.Route) []callPath {
	declined, decline := context.WithCancel(context.Background())
	first := func(ctx context.Context) (*answer, error) {
		conn, err := p.openAlong(ctx, s)
		if err != nil {
			return nil, err
		}
		a, err := p.greet(ctx, conn, to, route)
		if errors.Is(err, errNoRoute) {
			decline()
		}
		return a, err
	}
	second := func(ctx context.Context) (*answer, error) {
		if declined.Err() != nil {
			return nil, errNoRoute
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(declined, cancel)()
		return direct(ctx)
	}
	return []callPath{first, second}
}

// dial dials the member hop at addr, and greets the node to. If isBalanced is set, addr may lead to a different node each time.
func (p *Port) dial(
	ctx context.Context, hop uint64, addr transport.Addr, to uint64, route wire.Route, isBalanced bool,
) (*answer, error) {
	for closed, missed := 0, 0; ; {
		a, err := p.dialOnce(ctx, addr, to, route)
		// The caller may never see the error: another path may succeed, or this node may be dialing for a peer.
		if p.cfg.Errors.IsDialRefusal(err) {
			p.cfg.Post(func() { p.loop.DialRefused(hop, addr, err) })
		}
		switch {
		case err == nil:
			return a, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case isBalanced && (errors.Is(err, errOtherNode) || errors.Is(err, errNoRoute)):
			missed++
			if missed == balancerAttempts {
				return nil, err
			}
		case errors.Is(err, p.cfg.Errors.NoHello) && !errors.Is(err, transport.ErrUnauthorized):
			closed++
			if closed == callDialAttempts {
				return nil, err
			}
			p.backOff(ctx, to, closed-1)
		default:
			return nil, err
		}
	}
}

func (p *Port) dialOnce(ctx context.Context, addr transport.Addr, to uint64, route wire.Route) (*answer, error) {
	k, err := p.connect(ctx, addr)
	if err != nil {
		return nil, err
	}
	return p.greet(ctx, k, to, route)
}

// connect opens a connection to addr that the core does not know of. The caller must close it.
func (p *Port) connect(ctx context.Context, addr transport.Addr) (k *callLink, _ error) {
	if p.cfg.Scheduler != nil {
		ctx = simhook.WithDial(ctx, p.serial.Add(1))
	}
	conn, err := p.cfg.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	defer func() {
		if k == nil { // even if the link has called runtime.Goexit
			conn.Close()
		}
	}()
	if err := conn.Describe(); err != nil {
		return nil, err
	}
	conn.ExpectMember(p.cfg.Limits)
	return p.watch(conn, addr, true), nil
}
