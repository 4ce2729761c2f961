package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// The case "capabilities" lists the optional interfaces of a plugin, and compares a wrapper with the probes that it wraps.
const (
	capabilitiesCase = "capabilities"
	wrapperRule      = "A wrapper must pass on what the plugin that it wraps knows, for example with an Unwrap method."
)

// A capability is an optional interface, or a fact that a plugin may report.
type capability struct {
	name   string
	value  string // what the plugin reports, or "" if the capability is missing
	cost   string // the consequence if it is missing
	rating rating
}

// A rating says how a wrapper may differ from the plugin that it wraps.
type rating int

const (
	mustEqual rating = iota
	mustExist        // the value may differ
	mayLack          // only speed depends on it
)

func yes(has bool) string {
	if has {
		return "yes"
	}
	return ""
}

// list notes a summary of the capabilities of a plugin.
func (tr *trial) list(found []capability) {
	tr.summary = "optional capabilities:"
	for _, c := range found {
		tr.summary += fmt.Sprintf("\n  %-17s %s", c.name, cmp.Or(c.value, "no: "+c.cost))
	}
}

// compare fails the case if a wrapper has lost a capability of a probe, unless that only costs speed.
func (tr *trial) compare(probe, wrapped []capability) {
	var lost []string
	for i, c := range wrapped {
		switch was := probe[i].value; {
		case c.value == was, c.value != "" && c.rating == mustExist:
		case c.rating == mayLack:
			tr.summary += fmt.Sprintf("\nthe wrapper does not pass on %s, which costs only speed", c.name)
		default:
			lost = append(lost, fmt.Sprintf("the wrapper has lost %s, so %s", c.name, c.cost))
		}
	}
	if len(lost) > 0 {
		tr.fatalf("%s", strings.Join(lost, "\n"))
	}
}

func tryTransportCapabilities(ctx context.Context, tr *transportTrial) {
	tr.list(tr.capabilities(ctx, nil))
	if tr.harness.Wrap == nil {
		return
	}
	var found [2][]capability // without and with the wrapper
	for i := range found {
		probes := newProbeTransports()
		var ts []transport.Transport
		for _, p := range probes {
			var t transport.Transport = p
			if i == 1 {
				tr.onTest(ctx, func() { t = tr.harness.Wrap(p) })
			}
			defer t.Close()
			ts = append(ts, t)
		}
		tr.ts = tr.counted(ts)
		found[i] = tr.capabilities(ctx, probes[0].refuse)
	}
	tr.compare(found[0], found[1])
}

// capabilities describes the first two transports of the trial, and a link in each direction between them. If refuse is not
// nil, it makes the first transport report a refusal.
func (tr *transportTrial) capabilities(ctx context.Context, refuse func()) []capability {
	var ends []transport.Link
	for i := range 2 {
		d, a := tr.pair(ctx, i, 1-i)
		defer closeAll(d, a)
		ends = append(ends, bareLink(d), bareLink(a))
	}
	onLinks := func(has func(transport.Link) bool) string {
		switch n := len(slices.DeleteFunc(slices.Clone(ends), func(l transport.Link) bool { return !has(l) })); n {
		case 0, len(ends):
			return yes(n > 0)
		default:
			return fmt.Sprintf("at %d of %d ends of links", n, len(ends))
		}
	}
	t, limit, names := tr.ts[0].(countedTransport).Transport, "", 0
	if n := transport.MaxFrame(t); n > 0 {
		limit = fmt.Sprint(n, " bytes")
	}
	for _, l := range ends {
		names = max(names, len(transport.Names(l)))
	}
	refuser, reports := plugin.As[transport.Refuser](t)
	if reports && refuse != nil {
		var wasCalled atomic.Bool
		refuser.OnRefused(func(transport.Addr, error) { wasCalled.Store(true) })
		refuse()
		tr.waitIdle(ctx)
		reports = wasCalled.Load()
	}
	allows := slices.ContainsFunc(tr.ts, func(t transport.Transport) bool {
		a, ok := plugin.As[transport.PlaintextAllower](t.(countedTransport).Transport)
		return ok && a.AllowsPlaintext()
	})
	return []capability{
		{"FrameLimiter", limit, "the node may send frames that are too large, which closes their links", mustExist},
		{"Refuser", yes(reports), "the node does not log the connections that the transport refuses", mustEqual},
		{"PlaintextAllower", yes(allows),
			"if the transport allows plaintext, the node does not warn at its start, and Admission refuses such links", mustEqual},
		{"Peer.Plaintext", onLinks(func(l transport.Link) bool { return l.Peer().Plaintext }),
			"the node does not list the links as being in plaintext", mustEqual},
		{"Peer.Identity", onLinks(func(l transport.Link) bool { return l.Peer().Identity != "" }),
			"the peers have no names, so a node that sets Admission refuses them", mustEqual},
		{"Named", yes(names > 1), "Admission sees at most one name of a peer", mustEqual},
		{"Batcher", onLinks(func(l transport.Link) bool { _, ok := l.(transport.Batcher); return ok }),
			"concurrent calls cost one Send each", mayLack},
		{"Copier", onLinks(func(l transport.Link) bool { _, ok := l.(transport.Copier); return ok }),
			"the node allocates a buffer for each large frame", mayLack},
	}
}

func tryResolverCapabilities(ctx context.Context, tr *resolverTrial) {
	watcher := func(has bool) capability {
		return capability{"Watcher", yes(has), "the node learns of new seeds only at its next lookup, about once a minute", mustEqual}
	}
	tr.list([]capability{watcher(tr.watch(ctx).running())})
	if tr.harness.Wrap == nil {
		return
	}
	seed := transport.MakeAddr("tcp", "127.0.0.1:7946").WithServerName("seed.example")
	lookupErr := &resolver.LookupError{Addrs: []transport.Addr{transport.MakeAddr("tcp", "seed.example:7946")}, Err: errors.New("no such host")}
	describe := func(wrap func(resolver.Resolver) resolver.Resolver) []capability {
		var working, failing resolver.Resolver
		tr.onTest(ctx, func() {
			working, failing = wrap(probeResolver{addrs: []transport.Addr{seed}}), wrap(probeResolver{err: lookupErr})
		})
		tr.watcher, _ = plugin.As[resolver.Watcher](working)
		isWatching := tr.watch(ctx).running()
		addrs, _ := working.Resolve(ctx) // a wrapper may filter the address
		isBare := func(a transport.Addr) bool { return a.String() == seed.String() && a.ServerName() == "" }
		_, err := failing.Resolve(ctx)
		return []capability{
			watcher(isWatching),
			{"Addr.ServerName", yes(!slices.ContainsFunc(addrs, isBare)), "TLS verifies an IP address instead of the host name", mustEqual},
			{"LookupError", yes(err == nil || errors.As(err, new(*resolver.LookupError))), // a wrapper may have a fallback
				"the node does not dial the names that only its Dialer knows; wrap errors with %w", mustEqual},
		}
	}
	tr.compare(describe(func(r resolver.Resolver) resolver.Resolver { return r }), describe(tr.harness.Wrap))
}

func tryClockCapabilities(tr *clockTrial) {
	describe := func(c clock.Clock) []capability {
		_, ok := plugin.As[clock.Manual](c)
		return []capability{{"Manual", yes(ok), "if the clock stands still, writes and Start wait until it is advanced", mustEqual}}
	}
	tr.list(describe(tr.Clock))
	if tr.wrap != nil {
		probe := clock.Wrap(bclock.NewMock())
		tr.compare(describe(probe), describe(tr.wrap(probe)))
	}
}

// tryStoreCapabilities needs the harness's Wrap, because a store has no optional interfaces to list.
func tryStoreCapabilities(ctx context.Context, tr *storeTrial) {
	wrap := func(probe *probeStore) (s storage.Store) {
		tr.onTest(ctx, func() { s = tr.harness.Wrap(probe) })
		return s
	}
	if _, err := wrap(&probeStore{err: storage.ErrDamaged}).Get(ctx, "key"); !errors.Is(err, storage.ErrDamaged) {
		tr.fatalf("the wrapper has turned ErrDamaged into %v, so the node cannot start without the value; wrap errors with %%w", err)
	}
	if wrap(&probeStore{err: errors.New("disk full")}).Put(ctx, "key", []byte("value")) == nil {
		tr.fatalf("Put has succeeded, although it has failed in the wrapped store")
	}

	if _, err := wrap(&probeStore{err: errors.New("disk failure")}).List(ctx, ""); err == nil {
		tr.fatalf("List has succeeded, although it has failed in the wrapped store")
	}

	// A second wrapper has nothing cached. Its Get reads the old value, and returns only after the Put has had its chance.
	probe := new(probeStore)
	tr.must(putValue(ctx, wrap(probe), "key", []byte("old")))
	s := wrap(probe)
	probe.release = make(chan struct{})
	reading := background(func() error { _, err := s.Get(ctx, "key"); return err })
	tr.waitIdle(ctx)
	writing := background(func() error { return putValue(ctx, s, "key", []byte("new")) })
	tr.waitIdle(ctx)
	close(probe.release)
	tr.must(<-reading, <-writing)
	tr.mustAfter("after a Put that overlapped a slow Get", wantValue(ctx, s, "key", []byte("new")))

	tr.outlastFailure(ctx, wrap)
}
