package gossip

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// resolverState is a Resolver with its last answer. It belongs to the loop.
type resolverState struct {
	resolver       resolver.Resolver
	name           string
	succeeded      bool                 // it has answered without an error
	addrs          []wire.Addr          // of its last answer without an error
	serverNames    map[wire.Addr]string // server names in that answer
	unresolved     []wire.Addr          // names that it could not look up; nil once it has answered
	dialerResolves bool                 // a node has answered at one of these names
	lastErr        error                // error of its last answer
	returnedAt     int64                // Mono of its last answer

	round    uint64 // number of the round in which it was called last
	calledAt int64  // Mono of that call
	cancel   func() // ends the call under way; nil: there is none
}

func newResolverStates(resolvers []resolver.Resolver) (all []*resolverState) {
	for i, r := range resolvers {
		all = append(all, &resolverState{resolver: r, name: "resolver " + strconv.Itoa(i)})
	}
	return all
}

func toWires(addrs []transport.Addr) (all []wire.Addr) {
	for _, a := range addrs {
		all = append(all, toWire(a))
	}
	return all
}

// update takes the answer of a call that has ended, now. It reports whether s has other names that it could
// not look up.
func (s *resolverState) update(addrs []transport.Addr, err error, now int64) (moreNames bool) {
	s.returnedAt = now
	// Names that s could not look up are its answer if the Dialer knows them, until a name server does. So s
	// does not count as failing.
	failed := new(resolver.LookupError)
	if s.dialerResolves && errors.As(err, &failed) {
		addrs, err = failed.Addrs, nil
	} else if err == nil {
		s.dialerResolves = false
	}
	if s.lastErr = err; err != nil {
		if s.succeeded || !errors.As(err, &failed) {
			return false
		}
		was := s.unresolved
		s.unresolved = toWires(failed.Addrs)
		return !slices.Equal(s.unresolved, was)
	}
	s.succeeded, s.addrs, s.unresolved, s.serverNames = true, toWires(addrs), nil, make(map[wire.Addr]string)
	for _, a := range addrs {
		if a.ServerName() != "" {
			s.serverNames[toWire(a)] = a.ServerName()
		}
	}
	return false
}

// nameNotFound reports whether a name server has said that the name has no address, as DNS does for a service
// without instances.
func (s *resolverState) nameNotFound() bool {
	missing := new(net.DNSError)
	return errors.As(s.lastErr, &missing) && missing.IsNotFound
}

func (s *resolverState) hasOthers(own wire.Addr) bool {
	return slices.ContainsFunc(s.addrs, func(a wire.Addr) bool { return a != own })
}

// lookedUp returns the names that s has looked up, with their ports.
func (s *resolverState) lookedUp() (names []wire.Addr) {
	for _, a := range s.addrs {
		_, port, err := net.SplitHostPort(a.Address)
		if host := s.serverNames[a]; host != "" && err == nil {
			names = append(names, wire.Addr{Network: a.Network, Address: net.JoinHostPort(host, port)})
		}
	}
	slices.SortFunc(names, compareAddrs)
	return slices.Compact(names)
}

// othersResolved returns whether resolvers name nodes other than own.
func othersResolved(all []*resolverState, own wire.Addr) core.Others {
	named, complete := false, true
	for _, s := range all {
		if !s.succeeded && !s.nameNotFound() {
			return core.SomeOthers
		}
		named = named || s.hasOthers(own)
		complete = complete && s.cancel == nil && s.lastErr == nil
	}
	switch {
	case !named:
		return core.NotYet
	case !complete:
		return core.SomeOthers
	}
	return core.AllOthers
}

// resolveTimeout is how long a call of a Resolver may take, unless Timers.Dial is set. Many systems wait 5 s for a
// name server before they ask the next one, and an HTTP server has 10 s.
const resolveTimeout = 15 * time.Second

// resolvers asks the Resolvers for other nodes, in rounds. It belongs to the loop.
//
// The core gets the addresses of a round when all resolvers have answered, one Interval after the
// first has named somebody, or after Timers.Dial. It gets a later answer as soon as that comes. So a
// slow resolver is heard, but delays nobody.
type resolvers struct {
	*loop
	all []*resolverState

	round     uint64     // number of the last round
	active    bool       // it has not ended
	timeout   *loopTimer // ends it
	shortened bool       // a resolver has named somebody, so the round ends after an Interval
	pending   int        // resolvers that have not answered
}

// resolve starts a round. It leaves out resolvers that are still busy with an earlier one.
func (r *resolvers) resolve() {
	if r.active {
		return
	}
	r.round++
	r.active, r.shortened, r.pending = true, false, 0
	for _, s := range r.all {
		if s.cancel == nil {
			r.call(s)
		}
	}
	if round := r.round; r.pending == 0 {
		r.g.inbox.call(func() {
			if r.active && r.round == round {
				r.sendResolved()
			}
		})
		return
	}
	r.timeout = r.after(r.g.cfg.Timers.Dial, r.sendResolved)
}

func (r *resolvers) callTimeout() time.Duration {
	if d := r.g.cfg.Timers.Dial; d != defaultDial { // the program has chosen it, also for its Resolvers
		return d
	}
	return resolveTimeout
}

func (r *resolvers) call(s *resolverState) {
	ctx, cancel := r.g.withTimeout(r.ctx, r.callTimeout())
	r.pending++
	s.cancel, s.round, s.calledAt = cancel, r.round, r.g.lastInput.Load()
	var addrs []transport.Addr
	r.background(s.name, func() (err error) {
		defer cancel()
		addrs, err = s.resolver.Resolve(ctx)
		return err
	}, func(err error) {
		s.cancel = nil
		if slices.Contains(r.all, s) { // else it was replaced meanwhile
			r.handleResult(s, addrs, err)
		}
	})
}

func (r *resolvers) handleResult(s *resolverState, addrs []transport.Addr, err error) {
	now, timeout := r.g.now().Mono, r.callTimeout()
	if err != nil && time.Duration(now-s.calledAt) >= timeout {
		err = fmt.Errorf("timed out after %v: %w", timeout, err)
	}
	moreNames := s.update(addrs, err, now)
	if s.lastErr != nil {
		r.g.stats.resolverErrors.Add(1)
		r.report(logEvent{level: slog.LevelWarn, text: "resolver failed", variant: s.name,
			args: []any{"resolver", s.name}, err: s.lastErr})
	}
	if s.round == r.round {
		r.pending--
	}
	switch {
	case !r.active: // the round has ended while s was busy
		if moreNames || err == nil {
			r.sendResolved()
		}
	case r.pending == 0:
		r.sendResolved()
	case len(s.addrs) > 0 && !r.shortened:
		r.shortened = true
		r.timeout.stop()
		r.timeout = r.after(min(r.g.cfg.Interval, r.g.cfg.Timers.Dial), r.sendResolved)
	}
}

// sendResolved ends the round, and passes the addresses of the resolvers to the core, with names for the
// Dialer of the Transport. If the resolvers name nobody else, it passes the peers of the last run, too.
//
// The Dialer of a Transport may know names that no name server knows, or other hosts by the same
// names. So a node also dials some names as they are.
func (r *resolvers) sendResolved() {
	r.endRound()
	var addrs []wire.Addr
	failing := len(r.all) == 0 // the node may know others by its last run only
	for _, s := range r.all {
		addrs = append(addrs, s.addrs...)
		failing = failing || s.cancel != nil || s.lastErr != nil
	}
	own := toWire(r.g.addr)
	if !slices.ContainsFunc(addrs, func(a wire.Addr) bool { return a != own && a.Address != "" }) {
		addrs = r.peers.previous(failing)
	}
	addrs = slices.Concat(addrs, r.namesToDial())
	others := core.NoOthers
	if r.mayHaveOthers() {
		others = othersResolved(r.all, own)
	}
	r.publishStatus()
	r.step(core.Input{Kind: core.InResolved, Addrs: addrs, Others: others})
}

// resend passes the addresses of the resolvers to the core again, unless resolvers are about to answer.
func (r *resolvers) resend() {
	if !r.active {
		r.sendResolved()
	}
}

func (r *resolvers) endRound() {
	r.active = false
	r.timeout.stop()
}

// namesToDial returns the names that the resolvers could not look up. If the node has had no link
// for a while, it adds the names of the addresses that have led nowhere.
func (r *resolvers) namesToDial() (names []wire.Addr) {
	since := r.isolation.since
	isolated := since != 0 && r.g.now().Mono-since >= int64(firstWarning)
	for _, s := range r.all {
		names = append(names, s.unresolved...)
		if isolated {
			names = append(names, s.lookedUp()...)
		}
	}
	return names
}

// noteDialerResolves notes that somebody has answered at a.
func (r *resolvers) noteDialerResolves(a wire.Addr) {
	for _, s := range r.all {
		s.dialerResolves = s.dialerResolves || slices.Contains(s.unresolved, a)
	}
}

// withServerName returns address a with the server name that a resolver gave for it, if any. The core does not know
// server names.
func (r *resolvers) withServerName(a wire.Addr) transport.Addr {
	for _, s := range r.all {
		if name := s.serverNames[a]; name != "" {
			return fromWire(a).WithServerName(name)
		}
	}
	return fromWire(a)
}

// forgetName forgets the server name of a, where a dial by that name has failed, if no name server knows the
// name any more. Another node may have the address now.
func (r *resolvers) forgetName(a wire.Addr) {
	for _, s := range r.all {
		if s.nameNotFound() {
			delete(s.serverNames, a)
		}
	}
}

// mayHaveOthers reports whether the resolvers name nodes other than this one, or one has not answered yet.
func (r *resolvers) mayHaveOthers() bool {
	own := toWire(r.g.addr)
	return slices.ContainsFunc(r.all, func(s *resolverState) bool { return !s.succeeded || s.hasOthers(own) })
}

func (r *resolvers) anyFailed() bool {
	return slices.ContainsFunc(r.all, func(s *resolverState) bool { return s.lastErr != nil })
}

// SetResolvers replaces Config.Resolvers, also while the node runs. A node without a link asks the
// new ones at once. The error wraps ErrConfig if one is nil, ErrStopped if the node has stopped, or
// ErrLimit as that of AddInfo does.
func (g *Gossip) SetResolvers(resolvers []resolver.Resolver) error {
	if i := slices.Index(resolvers, nil); i >= 0 {
		return fmt.Errorf("set resolvers: %w: resolver %d is nil", ErrConfig, i)
	}
	c := &command{Command: core.Command{Op: core.OpResolvers, Resolvers: len(resolvers), BeforeStart: !isClosed(g.restored)},
		resolvers: slices.Clone(resolvers)}
	if err := g.enqueue(c); err != nil {
		return fmt.Errorf("set resolvers: %w", err)
	}
	return nil
}

// replace replaces the resolvers. It does not wait for calls of the old ones.
func (r *resolvers) replace(sources []resolver.Resolver) {
	for _, s := range r.all {
		if s.cancel != nil {
			s.cancel()
		}
	}
	r.all = newResolverStates(sources)
	if r.active {
		r.endRound()
		r.resolve()
	}
	r.publishStatus()
}
