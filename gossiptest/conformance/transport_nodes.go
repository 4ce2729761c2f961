package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

func tryAddresses(ctx context.Context, tr *transportTrial) {
	var addrs []transport.Addr
	for i, t := range tr.ts {
		addr := t.Addr()
		if addr.IsZero() || slices.Contains(addrs, addr) {
			tr.fatalf("transport %d has address %q of network %q, want a unique address", i, addr, addr.Network())
		}
		if ip, err := netip.ParseAddrPort(addr.String()); err == nil && ip.Addr().Unmap().IsUnspecified() {
			tr.fatalf("transport %d has address %q, a wildcard listen address that other machines cannot dial", i, addr)
		}
		addrs = append(addrs, addr)
	}
	addrRule := tr.cited()
	for i := range tr.ts {
		d, a := tr.plainPair(ctx, i, (i+1)%len(tr.ts))
		tr.must(exchange(d, a))
		for k, l := range []transport.Link{d, a} {
			before, own := l.Peer(), addrs[(i+k)%len(addrs)]
			tr.cite("Addr is the remote address of the connection, for use in logs. It is never the zero Addr.")
			if before.Addr.IsZero() {
				tr.fatalf("Peer = %+v, want one with an address", before)
			}
			if before.Addr == own {
				tr.fatalf("Peer of a link with another transport has the address of its own end, %q", own)
			}
			tr.cite("Peer describes the remote side of the link. It must not block, and must always return the same value, even after Close.")
			tr.must(closeAll(l))
			if after := l.Peer(); after != before {
				tr.fatalf("after Close, Peer = %+v, want %+v as before", after, before)
			}
		}
	}
	tr.cite(addrRule)
	for i, t := range tr.ts {
		tr.must(closeAll(t))
		if addr := t.Addr(); addr != addrs[i] {
			tr.fatalf("after Close, transport %d has address %q, want %q as before", i, addr, addrs[i])
		}
	}
}

// tryNames checks the authenticated names at both ends of a link. They must be known before the first frame,
// because that is when a node decides whether to admit the peer.
func tryNames(ctx context.Context, tr *transportTrial) {
	d, a := tr.pair(ctx, 0, 1)
	ends := []transport.Link{bareLink(d), bareLink(a)}
	var first [][]string
	for i, l := range ends {
		names, identity := slices.Clone(transport.Names(l)), l.Peer().Identity
		if (len(names) == 0) != (identity == "") || len(names) > 0 && names[0] != identity {
			tr.fatalf("at %s, Names = %q, but Peer().Identity = %q", endNames[i], names, identity)
		}
		if want := tr.harness.Names; want != nil && !slices.Equal(names, want(1-i)) {
			tr.fatalf("at %s, the peer has the names %q, want %q; over streamtransport, a secure connection "+
				"must implement streamtransport.Authenticated", endNames[i], names, want(1-i))
		}
		first = append(first, names)
	}
	tr.must(exchange(d, a), closeAll(d, a))
	for i, l := range ends {
		if names := transport.Names(l); !slices.Equal(names, first[i]) {
			tr.fatalf("at %s, after Close, Names = %q, want %q as before", endNames[i], names, first[i])
		}
	}
	if len(first[0])+len(first[1]) == 0 && tr.harness.Names == nil {
		tr.doesNotApply("the peers of the transport have no names; if it can authenticate them, enable that in New")
	}
}

// tryDialContext dials with contexts that are canceled before or during the call. It then checks that a canceled
// Dial leaves no half-open link: every link that the peer accepted must either carry a frame, because Dial returned
// it, or be closed.
func tryDialContext(ctx context.Context, tr *transportTrial) {
	from, to := tr.ts[0], tr.ts[1]
	var mu sync.Mutex // guards accepted
	var accepted []transport.Link
	accepting := background(func() error {
		for {
			l, err := to.Accept()
			if err != nil {
				return err
			}
			mu.Lock()
			accepted = append(accepted, l)
			mu.Unlock()
		}
	})

	past, cancel := context.WithDeadline(ctx, time.Time{})
	defer cancel()
	tr.dialEnded(past, context.DeadlineExceeded)
	for range 10 {
		dctx, cancel := context.WithCancel(ctx)
		cancel()
		tr.dialEnded(dctx, context.Canceled)

		dctx, cancel = context.WithCancel(ctx)
		go cancel()
		l, err := from.Dial(dctx, to.Addr())
		if err == nil {
			go l.Send([]byte("dialed"))
		} else if !errors.Is(err, context.Canceled) {
			tr.fatalf("Dial returned error %v, want one that wraps %v", err, context.Canceled)
		}
	}

	tr.waitIdle(ctx)
	select {
	case err := <-accepting:
		tr.fatalf("Accept failed although the transport was not closed: %w", err)
	default:
	}
	mu.Lock()
	links := slices.Clone(accepted)
	mu.Unlock()
	for _, l := range links {
		if _, err := l.Recv(); err != nil {
			tr.must(wantClosed("Recv at the accepting end of a canceled Dial", err))
		}
	}
}

// dialEnded checks that Dial fails with an error wrapping want when ctx is already done.
func (tr *transportTrial) dialEnded(ctx context.Context, want error) {
	if l, err := tr.ts[0].Dial(ctx, tr.ts[1].Addr()); err == nil {
		tr.fatalf("Dial with a done context returned a link with %v", l.Peer())
	} else if !errors.Is(err, want) || errors.Is(err, transport.ErrClosed) {
		tr.fatalf("Dial with a done context returned error %v, want one that wraps %v and not ErrClosed", err, want)
	}
}

func tryLinkOutlivesContext(ctx context.Context, tr *transportTrial) {
	dctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d, a := tr.pair(dctx, 0, 1)
	receiving := background(func() error { return recvFrames(d, []byte("early")) })
	tr.waitIdle(ctx)
	cancel()
	tr.waitIdle(ctx)
	tr.mustAfter("after Dial's context was canceled", concurrently(
		func() error { return sendFrames(a, []byte("early")) },
		func() error { return <-receiving },
	))
	tr.mustAfter("after Dial's context was canceled", exchange(d, a))

	// A deadline that was copied to the connection outlasts the cancellation.
	accepted := tr.serve(ctx, 1)
	for limit := 50 * time.Millisecond; ; limit *= 4 {
		begin := time.Now()
		dctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		d, a, err := accepted.connect(dctx, 0, tr.ts[1].Addr(), tr.patience())
		if err != nil && time.Since(begin) >= limit && limit < tr.patience() {
			continue // the transport or the machine is slow
		}
		tr.must(err)
		<-dctx.Done()
		sleep(ctx, 10*time.Millisecond)
		tr.mustAfter("after the deadline of Dial's context", exchange(d, a))
		return
	}
}

func tryDialSilent(ctx context.Context, tr *transportTrial) {
	t := tr.ts[0]
	dial := func(ctx context.Context) <-chan error {
		return background(func() error {
			l, err := t.Dial(ctx, tr.harness.Silent)
			if err == nil {
				return fmt.Errorf("Transport.Dial returned a link with %v", l.Peer())
			}
			return err
		})
	}
	dctx, cancel := context.WithCancel(ctx)
	dialing := dial(dctx)
	tr.waitIdle(ctx)
	cancel()
	if err := tr.awaitCanceled(ctx, "Dial", dialEndsRule, dialing); !errors.Is(err, context.Canceled) || errors.Is(err, transport.ErrClosed) {
		tr.cite(dialContextRule)
		tr.fatalf("Dial, when its context was done, returned %v, want an error that wraps context.Canceled and not ErrClosed", err)
	}
	// Repeat to catch a race: code inside the transport, such as a socket with the same deadline as the context,
	// may time out before the context reports the deadline.
	for range 10 {
		dctx, cancel := context.WithTimeout(ctx, time.Millisecond)
		err := <-dial(dctx)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, transport.ErrClosed) {
			tr.cite(dialContextRule)
			tr.fatalf("Dial, when its deadline passed, returned %v, want an error that wraps context.DeadlineExceeded "+
				"and not ErrClosed (a dialer may report the deadline a moment before ctx.Err does)", err)
		}
	}
	tr.cancelInFlight(ctx, blockingCall{"Dial", dialEndsRule, func(ctx context.Context) { tr.dialBriefly(ctx, 0, tr.harness.Silent, time.Hour) }})
	dialing = dial(ctx)
	tr.waitIdle(ctx)
	tr.must(closeAll(t))
	tr.must(wantClosed("Dial, when its transport was closed,", <-dialing))
}

// tryDialNobody dials addresses at which no transport listens. Some networks, such as UDP, do not refuse a
// connection, so Dial may also block until its context is done. Only the zero Addr must fail without that help.
func tryDialNobody(ctx context.Context, tr *transportTrial) {
	gone := tr.ts[1].Addr()
	tr.must(closeAll(tr.ts[1]))
	patience, cancel := context.WithTimeout(ctx, min(3*time.Second, tr.timeout/3))
	defer cancel()
	dial := func(ctx context.Context, to transport.Addr) func() error {
		return func() error {
			l, err := tr.ts[0].Dial(ctx, to)
			what := fmt.Sprintf("Dial of address %q in network %q returned", to, to.Network())
			switch {
			case err == nil && to == gone:
				_, err := l.Recv()
				return wantClosed("Recv of a link with a closed transport", err)
			case err == nil:
				return fmt.Errorf("%s a link, want an error", what)
			case errors.Is(err, transport.ErrClosed):
				return fmt.Errorf("%s error %v, want one that does not wrap ErrClosed", what, err)
			}
			return nil
		}
	}
	tr.must(concurrently(
		dial(ctx, transport.Addr{}),
		dial(patience, gone),
		dial(patience, transport.MakeAddr("no-such-network", gone.String())),
		dial(patience, transport.MakeAddr(gone.Network(), "")),
	))

	// A Dial that retries must report its context too. One result may have crossed the cancellation, but not all.
	var err error
	for range 3 {
		dctx, cancel := context.WithCancel(ctx)
		dialing := background(func() error { _, err := tr.ts[0].Dial(dctx, gone); return err })
		tr.waitIdle(ctx)
		select {
		case <-dialing:
			cancel()
			return
		case <-time.After(20 * time.Millisecond):
		}
		cancel()
		if err = tr.awaitCanceled(ctx, "Dial", dialEndsRule, dialing); err == nil || errors.Is(err, context.Canceled) {
			return
		}
	}
	tr.cite(dialContextRule)
	tr.fatalf("Dial of an unreachable peer, when its context was canceled, returned %v, want an error that wraps context.Canceled", err)
}

func tryClosedTransport(ctx context.Context, tr *transportTrial) {
	t, other := tr.ts[0], tr.ts[1].Addr()
	accepting := background(func() error { _, err := t.Accept(); return err })
	tr.waitIdle(ctx)
	closing := func() error { return closeAll(t) }
	const closeRule = "nil: the transport is closed. Every call after the first must only wait for the first call to finish, and return nil."
	const dialClosedRule = "An error wrapping ErrClosed: this transport was closed before or during the call."
	tr.mustFollow(closeRule, "in concurrent calls", concurrently(closing, closing, closing))
	tr.under("Closing the transport must unblock Accept.", func() {
		tr.must(wantClosed("Accept, when its transport was closed,", <-accepting))
	})
	for range 2 {
		_, err := t.Accept()
		tr.must(wantClosed("Accept of a closed transport", err))
		tr.under(dialClosedRule, func() {
			_, err := t.Dial(ctx, other)
			tr.must(breaks(dialClosedRule, wantClosed("Dial of a closed transport", err)))
		})
		tr.under(closeRule, func() { tr.mustFollow(closeRule, "on a repeated call", closeAll(t)) })
	}
}

func tryTransportCloseEndsLinks(ctx context.Context, tr *transportTrial) {
	var ended []<-chan error
	for _, hub := range [][2]int{{0, 1}, {2, 0}} {
		d, a := tr.pair(ctx, hub[0], hub[1])
		for _, l := range []transport.Link{d, a} {
			ended = append(ended, background(func() error { return wantEnded("an end of a link", l) }))
		}
	}
	d, a := tr.pair(ctx, 0, 1)
	for _, l := range []transport.Link{d, a} {
		ended = append(ended, background(func() error { return wantClosed("Send", flood(l, nil)) }))
	}
	ended = append(ended, background(func() error {
		l, err := tr.ts[1].Dial(ctx, tr.ts[0].Addr())
		if err != nil {
			return nil // Dial may fail, because the link was never accepted
		}
		return wantEnded("the dialing end of a link that was not accepted", l)
	}))
	d, a = tr.pair(ctx, 1, 2)

	tr.waitIdle(ctx)
	tr.must(closeAll(tr.ts[0]))
	for _, e := range ended {
		tr.mustAfter("after Close of the transport", <-e)
	}
	tr.mustAfter("between two transports that are still open", exchange(d, a))
}

// tryManyLinks opens many links in batches, uses all of them, closes half, and checks that the rest still work.
func tryManyLinks(ctx context.Context, tr *transportTrial) {
	links, batch := cmp.Or(tr.harness.Links, 1000), 50
	dialed := make([]transport.Link, links)
	each := func(from, to, step int, f func(i int) error) error {
		var fs []func() error
		for i := from; i < to; i += step {
			fs = append(fs, func() error {
				if err := f(i); err != nil {
					return fmt.Errorf("link %d of %d: %w", i, links, err)
				}
				return nil
			})
		}
		return concurrently(fs...)
	}
	ask := func(i int) error {
		for k := range 5 {
			f := testFrame(i*5+k, i%100*10+k)
			if err := errors.Join(sendFrames(dialed[i], f), recvFrames(dialed[i], f)); err != nil {
				return err
			}
		}
		return nil
	}

	// A transport may refuse links while others are waiting to be accepted, so a Dial that fails in a batch is
	// repeated alone, until the transport has caught up. Concurrent dials to different peers have no such excuse.
	tr.mustAfter("while dialing two peers concurrently", each(1, 3, 1, func(peer int) error {
		d, a, err := tr.open(ctx, 0, peer)
		if err != nil {
			return err
		}
		return closeAll(d, a)
	}))
	accepting := background(func() error {
		for {
			l, err := tr.ts[1].Accept()
			if err != nil {
				return fmt.Errorf("Transport.Accept: %w", err)
			}
			go echo(l)
		}
	})
	// connect opens link i, unless it is open. It sends a frame, because a refusal may arrive after Dial returns.
	connect := func(i int) error {
		if dialed[i] != nil {
			return nil
		}
		// Like a node, give up on a dial, because a peer may refuse it by not answering.
		dctx, cancel := context.WithTimeout(ctx, tr.patience())
		defer cancel()
		l, err := tr.ts[0].Dial(dctx, tr.ts[1].Addr())
		if err != nil {
			return err
		}
		if err := pass(l, l, testFrame(i, 8)); err != nil {
			l.Close()
			return err
		}
		dialed[i] = l
		return nil
	}
	insist := func(i int) (err error) {
		tr.retry(ctx, tr.patience(), func() error {
			if err = connect(i); errors.As(err, new(wrongFrameError)) {
				return nil // another attempt would hide the fault
			}
			return err
		})
		return err
	}
	dialing := background(func() error {
		for from := 0; from < links; from += batch {
			to := min(from+batch, links)
			err := each(from, to, 1, func(i int) error {
				if err := connect(i); errors.As(err, new(wrongFrameError)) {
					return err
				}
				return nil
			})
			for i := from; i < to && err == nil; i++ {
				err = each(i, i+1, 1, insist)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	select {
	case err := <-accepting:
		tr.must(err)
	case err := <-dialing:
		tr.must(err)
	}
	tr.must(each(0, links, 1, ask))
	tr.must(each(0, links, 2, func(i int) error { return closeAll(dialed[i]) }))
	tr.waitIdle(ctx)
	tr.mustAfter("with every other link closed", each(1, links, 2, ask))
}

// echo sends every received frame back until the link closes.
func echo(l transport.Link) {
	for {
		f, err := l.Recv()
		if err != nil || l.Send(slices.Clone(f)) != nil {
			return
		}
	}
}

// tryGoroutines closes the transports while Send, Recv and Accept are blocked, and checks that no goroutines leak.
func tryGoroutines(ctx context.Context, tr *transportTrial) {
	var calls []<-chan error
	for i := range tr.ts {
		d, _ := tr.pair(ctx, i, (i+1)%len(tr.ts))
		calls = append(calls,
			background(func() error { return flood(d, nil) }),
			background(func() error { _, err := d.Recv(); return err }))
		closed, far := tr.pair(ctx, i, (i+1)%len(tr.ts))
		tr.must(exchange(closed, far), closeAll(closed, far))
	}
	calls = append(calls, background(func() error { _, err := tr.ts[0].Accept(); return err }))
	tr.waitIdle(ctx)
	var closing []func() error
	for _, t := range tr.ts {
		closing = append(closing, func() error { return closeAll(t) })
	}
	tr.must(concurrently(closing...))
	for _, c := range calls {
		tr.must(wantClosed("a call, when its transport was closed,", <-c))
	}
	var left []string
	check := func() error {
		if left = tr.waitingGoroutines(ctx); len(left) > 0 {
			return fmt.Errorf("after Close of all transports, %d goroutines are still blocked; "+borrowAdvice+":\n%s", len(left), showStacks(left, left))
		}
		return nil
	}
	// A goroutine that is about to exit may still be waiting for the kernel to report that its connection has closed.
	// Others get much less time, because a loop that sleeps through Close would pass too.
	err := tr.retry(ctx, 10*tick, check)
	if slices.ContainsFunc(left, func(stack string) bool { return strings.Contains(stack, "[IO wait") }) {
		err = tr.retry(ctx, promptly, check)
	}
	tr.must(err)
}
