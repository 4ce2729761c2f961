package conformance

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/clock"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// The case "capabilities" lists the optional interfaces of a plugin, and compares a wrapper with the plugin that it wraps.
const (
	capabilitiesCase = "capabilities"
	wrapperRule      = "A wrapper must pass on what the plugin that it wraps knows, for example with an Unwrap method."
)

// A capability is an optional interface, or a fact that a plugin may report.
type capability struct {
	name   string
	value  string // what the plugin reports, or "" if it lacks the capability
	cost   string // the consequence of lacking it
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

// report notes a summary of found. If inner, the capabilities of the wrapped plugin, is not nil, it fails the case if the
// wrapper has lost one that matters.
func (tr *trial) report(found, inner []capability) {
	var summary strings.Builder
	var lost []string
	summary.WriteString("optional capabilities:")
	for i, c := range found {
		verdict := c.value
		if c.value == "" {
			verdict = "no: " + c.cost
		}
		switch {
		case inner == nil || inner[i].value == "" || inner[i].value == c.value:
		case c.value == "" && c.rating == mayLack:
			verdict = "lost by the wrapper: " + c.cost
		case c.value == "":
			verdict = "lost by the wrapper: " + c.cost
			lost = append(lost, fmt.Sprintf("the wrapper has lost %s, so %s", c.name, c.cost))
		case c.rating == mustEqual:
			lost = append(lost, fmt.Sprintf("the wrapper has changed %s from %s to %s", c.name, inner[i].value, c.value))
		}
		fmt.Fprintf(&summary, "\n  %-17s %s", c.name, verdict)
	}
	if tr.summary = summary.String(); len(lost) > 0 {
		tr.fatalf("%s", strings.Join(lost, "\n"))
	}
}

func tryTransportCapabilities(ctx context.Context, tr *transportTrial) {
	var inner []capability
	if tr.harness.Inner != nil {
		own := tr.ts
		tr.onTest(ctx, func() { tr.ts = tr.counted(tr.harness.Inner(tr.t, len(own))) })
		inner, tr.ts = tr.capabilities(ctx, true), own
	}
	hasReported := slices.ContainsFunc(inner, func(c capability) bool { return c.name == "Refuser" && c.value == reportsGarbage })
	tr.report(tr.capabilities(ctx, hasReported), inner)
}

// capabilities describes the first two transports of the trial and a link between them. A fact that only one end of the link has
// counts as missing. If sendsGarbage is set, it also tries to provoke a refusal.
func (tr *transportTrial) capabilities(ctx context.Context, sendsGarbage bool) []capability {
	t := tr.ts[1].(countedTransport).Transport
	d, a := tr.pair(ctx, 0, 1)
	d, a = bareLink(d), bareLink(a)
	defer d.Close()
	defer a.Close()
	both := func(has func(transport.Link) bool) string { return yes(has(d) && has(a)) }
	limit, names, refuser := "", "", ""
	if n := transport.MaxFrame(t); n > 0 {
		limit = fmt.Sprint(n, " bytes")
	}
	if n := min(len(transport.Names(d)), len(transport.Names(a))); n > 0 {
		names = fmt.Sprint(n, " per peer")
	}
	if r, ok := plugin.As[transport.Refuser](t); ok {
		if refuser = "yes"; sendsGarbage && refusesGarbage(ctx, r) {
			refuser = reportsGarbage
		}
	}
	allower, _ := plugin.As[transport.PlaintextAllower](t)
	return []capability{
		{"FrameLimiter", limit, "the node may send frames that are too large, which closes their links", mustExist},
		{"Refuser", refuser, "the node does not log the connections that the transport refuses", mustEqual},
		{"PlaintextAllower", yes(allower != nil && allower.AllowsPlaintext()),
			"if the transport allows plaintext, the node does not warn at its start, and Admission refuses such links", mustEqual},
		{"Peer.Plaintext", both(func(l transport.Link) bool { return l.Peer().Plaintext }),
			"the node does not list these links as being in plaintext", mustEqual},
		{"Named", names, "the peers are not authenticated, so Admission refuses them", mustEqual},
		{"Batcher", both(func(l transport.Link) bool { _, ok := l.(transport.Batcher); return ok }),
			"concurrent calls cost one Send each", mayLack},
		{"Copier", both(func(l transport.Link) bool { _, ok := l.(transport.Copier); return ok }),
			"the node allocates a buffer for each large frame", mayLack},
	}
}

const (
	reportsGarbage = "yes, and reports a connection that sends garbage"
	refusalTimeout = 2 * time.Second
)

// refusesGarbage reports whether r reports a connection that does not speak its protocol. It is false unless r has a TCP
// address on this machine.
func refusesGarbage(ctx context.Context, r transport.Refuser) bool {
	host, _, _ := net.SplitHostPort(r.Addr().String())
	if r.Addr().Network() != "tcp" || !net.ParseIP(host).IsLoopback() {
		return false
	}
	ctx, reported := context.WithTimeout(ctx, refusalTimeout)
	defer reported()
	r.OnRefused(func(transport.Addr, error) { reported() })
	defer r.OnRefused(nil)
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", r.Addr().String())
	if err == nil {
		defer conn.Close()
		_, _ = conn.Write([]byte(strings.Repeat("garbage\n", 8))) // the transport may already have closed the connection
		<-ctx.Done()
	}
	return ctx.Err() == context.Canceled
}

func tryResolverCapabilities(ctx context.Context, tr *resolverTrial) {
	var inner []capability
	describe := func() []capability {
		watching, stop := context.WithCancel(ctx)
		defer stop()
		return []capability{{"Watcher", yes(tr.watch(watching).running()),
			"the node learns of new seeds only at its next lookup, about once a minute", mustEqual}}
	}
	found := describe()
	if tr.harness.Inner != nil {
		tr.onTest(ctx, func() { tr.watcher, _ = plugin.As[resolver.Watcher](tr.harness.Inner(tr.t)) })
		inner = describe()
	}
	tr.report(found, inner)
}

func tryClockCapabilities(tr *clockTrial) {
	describe := func(c clock.Clock) []capability {
		_, ok := plugin.As[clock.Manual](c)
		return []capability{{"Manual", yes(ok), "if the clock stands still, writes and Start wait until it is advanced", mustEqual}}
	}
	var inner []capability
	if tr.inner != nil {
		inner = describe(tr.inner)
	}
	tr.report(describe(tr.Clock), inner)
}
