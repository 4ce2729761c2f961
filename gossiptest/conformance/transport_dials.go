package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine/transport"
)

// An acceptor accepts links as a node does: all the time, and from any client. Both ends send a frame as soon as they have
// the link. The dialer's frame tells the acceptor which call of connect the link belongs to.
type acceptor struct {
	tr      *transportTrial
	dials   atomic.Int64
	waiting sync.Map              // the first frame of a link, as a string, to the channel for its accepted end
	broken  atomic.Pointer[error] // the first violation of the contract on the accepting side
	usual   time.Duration         // the time that the first call of mustConnect took; accessed only by the case's goroutine
}

const greeting = "hello"

// serve accepts the links of the transports with the given indexes until they are closed.
func (tr *transportTrial) serve(ctx context.Context, indexes ...int) *acceptor {
	s := &acceptor{tr: tr}
	for _, i := range indexes {
		go func() {
			for ctx.Err() == nil {
				l, err := tr.ts[i].Accept()
				if err != nil {
					err = fmt.Errorf("Transport.Accept at transport %d: %w", i, err)
					s.broken.CompareAndSwap(nil, &err)
					return
				}
				go s.greet(l)
			}
		}()
	}
	return s
}

func (s *acceptor) greet(l transport.Link) {
	sent := background(func() error { return l.Send([]byte(greeting)) })
	for isFirst := true; ; isFirst = false {
		f, err := l.Recv()
		if err != nil {
			if err := wantClosed("Recv of an accepted link", err); err != nil {
				s.broken.CompareAndSwap(nil, &err)
			}
			l.Close()
			return
		}
		if !isFirst {
			continue
		}
		if c, ok := s.waiting.LoadAndDelete(string(f)); ok {
			<-sent
			c.(chan transport.Link) <- l
			return
		}
	}
}

func (s *acceptor) err() error {
	if err := s.broken.Load(); err != nil {
		return *err
	}
	return nil
}

// connect opens a link from the transport with the given index to an address that s serves, within limit. Like a node,
// it cancels the context of Dial afterward.
func (s *acceptor) connect(ctx context.Context, from int, to transport.Addr, limit time.Duration) (dialed, accepted transport.Link, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	over := make(chan struct{}) // unlike ctx, has no deadline
	defer close(over)
	first, arrived := fmt.Sprint("link ", s.dials.Add(1)), make(chan transport.Link, 1)
	s.waiting.Store(first, arrived)
	defer s.waiting.Delete(first)
	var d, a transport.Link
	err = within(limit, "opening a link and sending a frame in each direction", func() (err error) {
		if d, err = s.tr.ts[from].Dial(ctx, to); err != nil {
			return fmt.Errorf("Transport.Dial: %w", err)
		}
		err = concurrently(func() error { return sendFrames(d, []byte(first)) }, func() error { return recvFrames(d, []byte(greeting)) })
		if err == nil {
			select {
			case a = <-arrived:
				return nil
			case <-over:
			}
		}
		d.Close()
		return err
	})
	if err != nil {
		return nil, nil, errors.Join(err, s.err())
	}
	return d, a, nil
}

// mustConnect is like connect, but fails the case instead of returning an error.
func (s *acceptor) mustConnect(ctx context.Context, circumstances string, from int, to transport.Addr) (dialed, accepted transport.Link) {
	begin := time.Now()
	dialed, accepted, err := s.connect(ctx, from, to, s.tr.patience())
	s.tr.mustAfter(circumstances, err)
	s.usual = cmp.Or(s.usual, time.Since(begin))
	return dialed, accepted
}

// undelayed returns the limit for opening a link that nothing may delay. It allows for a transport that is always slow.
func (s *acceptor) undelayed() time.Duration { return promptly + 2*s.usual }

// reach dials until a link works, as a node does, and closes that link. It allows for a transport that backs off.
func (s *acceptor) reach(ctx context.Context, from int, to transport.Addr) error {
	d, a, err := s.insist(ctx, from, to, s.tr.recovery())
	if err == nil {
		closeAll(d, a)
	}
	return err
}

// insist is like reach with the given limit, but returns the link.
func (s *acceptor) insist(ctx context.Context, from int, to transport.Addr, limit time.Duration) (dialed, accepted transport.Link, err error) {
	err = s.tr.retry(ctx, limit, func() (err error) {
		if s.err() != nil {
			return nil // another attempt cannot help
		}
		dialed, accepted, err = s.connect(ctx, from, to, max(s.tr.patience()/2, s.undelayed()))
		return err
	})
	return dialed, accepted, cmp.Or(s.err(), err)
}

// dialBriefly dials an address that need not work, and closes the link if it does.
func (tr *transportTrial) dialBriefly(ctx context.Context, from int, to transport.Addr, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if l, err := tr.ts[from].Dial(ctx, to); err == nil {
		l.Close()
	}
}

// tryFailedDials checks that dials of dead peers, of which a node may know many, cost the living ones nothing.
func tryFailedDials(ctx context.Context, tr *transportTrial) {
	s, peer := tr.serve(ctx, 0, 1), tr.ts[1].Addr()
	d, a := s.mustConnect(ctx, "at first", 0, peer)
	dead := []transport.Addr{tr.ts[2].Addr(), tr.ts[0].Addr()} // a node's seeds may include itself under another name
	tr.must(closeAll(tr.ts[2]))

	silent := tr.harness.Silent
	if l, ok := tr.listener(1); ok && silent.IsZero() && l.network != "udp" {
		p := tr.newProxy(ctx, l)
		p.isFrozen.Store(true)
		silent = p.addr
	}
	if silent.IsZero() {
		tr.notChecked("blocked dials; set the harness's Silent")
	} else {
		dead = append(dead, silent)
		blocked, cancel := context.WithCancel(ctx)
		defer cancel()
		for range 4 {
			go tr.dialBriefly(blocked, 0, silent, time.Hour)
		}
		sleep(ctx, tick)
		tr.waitIdle(ctx)
		const what = "while four dials of a silent peer are blocked"
		limit := max(s.undelayed(), tr.timeout/20)
		_, _, err := s.connect(ctx, 0, peer, limit)
		tr.mustAfter(what, err)
		_, _, err = s.connect(ctx, 1, tr.ts[0].Addr(), limit)
		tr.mustAfter(what, err, exchange(d, a))
		cancel()
	}

	checkLeaks := tr.watchLeaks(ctx, failureReleasesRule, 0)
	n, hasTime := 0, tr.budget(2*time.Second)
	for ; n < scaled(300, 10) && hasTime(); n += 10 {
		var wg sync.WaitGroup
		for _, to := range dead {
			for range 10 {
				if to != tr.ts[0].Addr() || n == 0 {
					wg.Go(func() { tr.dialBriefly(ctx, 0, to, 5*time.Millisecond) })
				}
			}
		}
		wg.Wait()
		for i := range 5 { // these end at various stages of their handshake
			tr.dialBriefly(ctx, 0, peer, time.Duration(n+i*200)*time.Microsecond)
		}
	}
	what := fmt.Sprintf("after %d failed dials", n)
	tr.mustAfter(what, s.reach(ctx, 0, peer), exchange(d, a))
	// A proxy holds resources of its own, and package net/http continues a canceled dial on purpose.
	if silent == tr.harness.Silent && !tr.isIn("net/http.(*Transport).dialConn") {
		checkLeaks(n, "failed dials of each dead peer")
	}
}

// tryBacklog dials while the peer is too busy to accept. The peer may refuse such links, but must not forget them.
func tryBacklog(ctx context.Context, tr *transportTrial) {
	var results []<-chan error
	for i := range min(cmp.Or(tr.harness.Links, 1000), scaled(150, 20)) {
		results = append(results, background(func() error {
			dialing, cancel := context.WithTimeout(ctx, promptly)
			defer cancel()
			l, err := tr.ts[0].Dial(dialing, tr.ts[1].Addr())
			if err != nil {
				return nil
			}
			defer l.Close()
			if err := pass(l, l, testFrame(i, 8)); !errors.Is(err, transport.ErrClosed) {
				return err
			}
			return nil
		}))
	}
	sleep(ctx, 2*tick)
	tr.waitIdle(ctx)
	go func() {
		for {
			l, err := tr.ts[1].Accept()
			if err != nil {
				return
			}
			go func() { echo(l); l.Close() }()
		}
	}()
	tr.cite(dialRule) // the transport has not used its right to refuse these links
	for _, r := range results {
		tr.mustAfter("on a link that was dialed before the peer called Accept", <-r)
	}
}

// tryCloseDuringDials closes a transport while links to and from it are being opened.
func tryCloseDuringDials(ctx context.Context, tr *transportTrial) {
	tr.serve(ctx, 0, 1)
	dialing, stop := context.WithCancel(ctx)
	defer stop()
	var started sync.WaitGroup
	var results []<-chan error
	for k := range 8 {
		started.Add(1)
		results = append(results, background(func() error {
			var links []transport.Link
			for i := 0; i < 12 && (i < 3 || dialing.Err() == nil); i++ {
				if i == 2 {
					started.Done()
				}
				if l, err := tr.ts[k%2].Dial(dialing, tr.ts[1-k%2].Addr()); err == nil {
					links = append(links, l)
				}
			}
			defer closeAll(links...)
			for _, l := range links {
				// The closed peer may have vanished silently from a link that it had not accepted yet.
				for err := error(nil); err == nil && k%2 == 0; {
					if _, err = l.Recv(); err != nil && !errors.Is(err, transport.ErrClosed) {
						return wantClosed("Recv of a link that was dialed during Close", err)
					}
				}
			}
			return nil
		}))
	}
	started.Wait()
	tr.must(closeAll(tr.ts[0]))
	stop()
	for _, r := range results {
		tr.must(<-r)
	}
}

// tryChurn opens links one after another, and ends them in each of the ways that a node does.
func tryChurn(ctx context.Context, tr *transportTrial) {
	s, peer := tr.serve(ctx, 1), tr.ts[1].Addr()
	kept, keptEnd := s.mustConnect(ctx, "at first", 0, peer)
	checkLeaks := tr.watchLeaks(ctx, churnRule, 8<<10)
	drain := func(l transport.Link) error {
		for {
			if _, err := l.Recv(); err != nil {
				return wantClosed("Recv", err)
			}
		}
	}
	unread := testFrame(0, 16<<10)
	litter := func(l transport.Link) {
		for i := 0; i < 3 && l.Send(unread) == nil; i++ {
		}
	}
	const links = 1100
	var previous []transport.Link
	var census linkCensus
	n, hasTime := 0, tr.budget(4*time.Second)
	for ; n < links && hasTime(); n++ {
		what := fmt.Sprintf("after %d links were opened and closed", n)
		d, a := s.mustConnect(ctx, what, 0, peer)
		closeAll(previous...) // other cases check the result of Close
		tr.mustAfter(what+", and the last was closed again", exchange(d, a))
		previous = []transport.Link{d, a}
		census.add(d, a)
		near, far := previous[n%2], previous[1-n%2]
		switch n / 2 % 3 {
		case 0: // far learns of the close before it closes
			near.Close()
			tr.mustAfter(what, drain(far))
			far.Close()
		case 1: // frames remain unread, which must not reach a later link or use up a shared window
			sent := background(func() error { litter(near); return nil })
			_, err := far.Recv()
			closeAll(far, near)
			tr.mustAfter(what, err, <-sent)
		case 2:
			closing := func() error { near.Close(); return nil }
			tr.mustAfter(what, concurrently(closing, closing, func() error { litter(near); return nil },
				func() error { return drain(near) }, func() error { litter(far); far.Close(); return nil }))
		}
	}
	if n < links {
		tr.notChecked(fmt.Sprintf("more than %d links, because "+outOfTime, n))
	}
	tr.mustAfter(fmt.Sprintf("on a link that stayed open beside %d others", n), exchange(kept, keptEnd))
	checkLeaks(n, "links were opened and closed") // first, because a garbage collection closes forgotten sockets
	tr.wantCollected(ctx, &census, fmt.Sprintf("after %d links were opened and closed", n))
}
