package conformance

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// maxSilence slightly exceeds the longest time for which a node sends nothing on a link; see gossip.Timers.Quiet.
const maxSilence = 26 * time.Second

// A scenario is a part of the over-time case. The scenarios run concurrently, each on transports of its own. They share
// one call of the harness's New, because a harness may not support two sets of transports at a time.
type scenario struct {
	rule  string
	nodes int
	run   func(ctx context.Context, tr *transportTrial)
}

const overTimeNodes = 5*2 + clusterNodes

func tryTransportOverTime(ctx context.Context, tr *transportTrial) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rest := tr.ts
	start := func(s scenario, done chan<- *transportTrial) {
		part := &transportTrial{harness: tr.harness, ts: rest[:s.nodes],
			id: tr.id, timeout: tr.timeout, extra: tr.extra}
		part.cite(s.rule)
		rest = rest[s.nodes:]
		go func() {
			defer func() { done <- part }()
			s.run(ctx, part)
		}()
	}
	finish := func(part *transportTrial) {
		tr.unchecked = append(tr.unchecked, part.unchecked...)
		tr.advice = append(tr.advice, part.advice...)
		if part.skipped != "" && part.skipKind != inapplicable {
			tr.notChecked(fmt.Sprintf("%q, because %s", part.cited(), part.skipped))
		}
		tr.under(part.cited(), func() { tr.must(part.err) })
	}

	// A fault that a scenario finds also breaks the cluster, which says less about it. So the cluster is judged last.
	scenarios := []scenario{
		{lastingRule, 2, soakIdleLink}, {lastingRule, 2, soakBusyLinks}, {intactRule, 2, soakSlowReaders},
		{splitRule, 2, soakSlowNetwork}, {strangersRule, 2, soakCrowd},
	}
	done, cluster := make(chan *transportTrial, len(scenarios)), make(chan *transportTrial, 1)
	for _, s := range scenarios {
		start(s, done)
	}
	start(scenario{noLossRule, clusterNodes, soakCluster}, cluster)
	for range scenarios {
		part := <-done
		if part.err != nil {
			cancel()
			<-cluster // lets the nodes stop
		}
		finish(part)
	}
	finish(<-cluster)
}

// paced returns a stream that sends a frame after each gap, for the duration of the case.
func (tr *transportTrial) paced(ctx context.Context, gap time.Duration) stream {
	data, end := newNoise(2000), time.Now().Add(tr.extra)
	return stream{
		frame: func(i int) []byte { return data.piece(i, 1+i*97%2000) },
		more:  func(int) bool { return sleep(ctx, min(gap, time.Until(end))) && time.Now().Before(end) },
	}
}

// lasting returns a function that runs a stream for the duration of the case, and says when it has failed.
func (tr *transportTrial) lasting(what string, s stream, way direction) func() error {
	return func() error {
		begin := time.Now()
		if err := within(tr.extra+tr.patience(), "the delivery of its frames", func() error { return s.run(way) }); err != nil {
			return fmt.Errorf("on %s, after %v: %w", what, time.Since(begin).Round(100*time.Millisecond), err)
		}
		return nil
	}
}

// oldLink opens a link as a node does, with a context that has a deadline.
func (s *acceptor) oldLink(ctx context.Context) []direction {
	ctx, cancel := context.WithTimeout(ctx, 2*s.tr.patience())
	defer cancel()
	return bothWays(s.mustConnect(ctx, "at first", 0, s.tr.ts[1].Addr()))
}

// soakIdleLink has no other traffic, which would keep alive a connection that links share.
func soakIdleLink(ctx context.Context, tr *transportTrial) {
	s := tr.serve(ctx, 0, 1)
	ways := s.oldLink(ctx)
	tr.must(concurrently(
		tr.lasting("an idle link", tr.paced(ctx, maxSilence), ways[0]),
		tr.lasting("an idle link", tr.paced(ctx, maxSilence), ways[1])))
	for i := range 2 {
		s.mustConnect(ctx, fmt.Sprintf("between transports that are %v old", tr.extra), i, tr.ts[1-i].Addr())
	}
}

func soakBusyLinks(ctx context.Context, tr *transportTrial) {
	const busy = 100 * time.Millisecond
	s := tr.serve(ctx, 1)
	var fs []func() error
	for _, link := range []struct {
		what string
		gaps [2]time.Duration
	}{
		{"a busy link", [2]time.Duration{busy, busy}},
		{"a link on which only the dialing end sends", [2]time.Duration{busy, maxSilence}},
		{"a link on which only the accepting end sends", [2]time.Duration{maxSilence, busy}},
	} {
		for i, way := range s.oldLink(ctx) {
			fs = append(fs, tr.lasting(link.what, tr.paced(ctx, link.gaps[i]), way))
		}
	}
	tr.must(concurrently(fs...))
}

// soakSlowReaders keeps Send blocked, so that a timeout or a keepalive of the transport falls within a frame.
func soakSlowReaders(ctx context.Context, tr *transportTrial) {
	s, data, end := tr.serve(ctx, 1), newNoise(minFrameLimit), time.Now().Add(tr.extra*3/4)
	slow := func(first time.Duration) stream {
		return stream{
			frame: func(i int) []byte { return data.piece(i, minFrameLimit-i%100) },
			more:  func(int) bool { return ctx.Err() == nil && time.Now().Before(end) },
			hold: func(i int) {
				pause := 40 * time.Millisecond
				if i == 0 {
					pause = first
				}
				sleep(ctx, min(pause, time.Until(end)))
			},
		}
	}
	const brief = 2 * time.Second
	var fs []func() error
	for k := range 4 {
		run, begin := tr.lasting("a link whose peer receives slowly", slow([]time.Duration{brief, tr.extra}[k/2]), s.oldLink(ctx)[k%2]), time.Now()
		fs = append(fs, func() error {
			// A transport may give up on a peer that stops receiving for long, as a node does, but may not skip frames.
			if err := run(); !errors.Is(err, transport.ErrClosed) || k < 2 && time.Since(begin) < brief {
				return err
			}
			return nil
		})
	}
	tr.must(concurrently(fs...))
}

// soakSlowNetwork pauses within a frame, as TCP does when it retransmits. Then it freezes the connection for good.
func soakSlowNetwork(ctx context.Context, tr *transportTrial) {
	defer func() {
		if tr.skipped != "" && tr.skipKind != inapplicable { // dead-connection covers a broker
			tr.notChecked("keepalives, because " + tr.skipped)
		}
	}()
	end := time.Now().Add(tr.extra)
	l, s := tr.needListener(1), tr.serve(ctx, 1)
	p, d, a := s.proxied(ctx, 0, l)
	hasTime, data := time.Now().Add(tr.extra/2).After, newNoise(2000)
	for k := 0; k < 4 && hasTime(time.Now()); k++ {
		var hasPaused atomic.Bool
		p.setForward(func(dst, _ net.Conn, b []byte) {
			if at := 1 + k/2*500; len(b) > at && !hasPaused.Swap(true) {
				dst.Write(b[:at])
				sleep(ctx, 1200*time.Millisecond)
				b = b[at:]
			}
			dst.Write(b)
		})
		way := bothWays(d, a)[k%2]
		tr.mustAfter("when the network pauses for a second within a frame",
			within(tr.patience(), "its delivery", func() error { return pass(way.from, way.to, data.piece(k, 2000), []byte("next")) }))
	}
	p.setForward(nil)
	tr.outlastFrozenConnections(ctx, s, p, end, d, a)
}

// soakCrowd connects more idle clients than a transport may be willing to serve. It must then get rid of some.
func soakCrowd(ctx context.Context, tr *transportTrial) {
	l, s, peer := tr.needListener(1), tr.serve(ctx, 1), tr.ts[1].Addr()
	if other, _ := tr.listener(0); other.socket == l.socket {
		tr.skip("the transports share a listener; give each its own port")
	}
	var crowd []net.Conn
	defer func() { closeAll(crowd...) }()
	var hasEvicted atomic.Bool
	for range 300 {
		c, err := l.dial()
		if err != nil {
			break // the queue of the socket is full
		}
		crowd = append(crowd, c)
		go func() {
			for buf := make([]byte, 100); ; {
				if _, err := c.Read(buf); err != nil {
					hasEvicted.Store(true)
					return
				}
			}
		}()
	}
	var err error
	for end := time.Now().Add(tr.extra); sleep(ctx, tr.extra/30); {
		if _, _, err = s.connect(ctx, 0, peer, promptly); err == nil || time.Now().After(end) {
			break
		}
	}
	if !hasEvicted.Load() && tr.extra >= defaultSoak {
		tr.mustAfter(fmt.Sprintf("beside %d idle clients, none of which was closed in %v", len(crowd), tr.extra), err)
	}
	closeAll(crowd...)
	tr.mustAfter("after many idle clients have left", s.reach(ctx, 0, peer))
}
