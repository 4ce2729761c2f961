package conformance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// The cases in this file do to a transport what a network does, and loopback does not.

// trySplitWrites delivers bytes in other portions than they were written in. Joined writes expose a handshake that reads
// beyond its end, and split ones a Read that is taken to fill its buffer.
func trySplitWrites(ctx context.Context, tr *transportTrial) {
	l, s := tr.needListener(1), tr.serve(ctx, 1)
	var greeted sync.Map // the connections that have received their first byte
	for _, network := range []struct {
		what    string
		forward forwardFunc
	}{
		{"when consecutive writes arrive together", func(dst, src net.Conn, data []byte) {
			sleep(ctx, 10*time.Millisecond)
			more := make([]byte, 16<<10)
			src.SetReadDeadline(time.Now().Add(2 * time.Millisecond))
			n, _ := src.Read(more) // the next Read fails again
			src.SetReadDeadline(time.Time{})
			dst.Write(slices.Concat(data, more[:n]))
		}},
		{"when a write arrives in pieces", func(dst, _ net.Conn, data []byte) {
			for i := 0; len(data) > 0; i++ {
				n := 1
				if i >= 10 {
					n = max(len(data)-1, 1)
				}
				dst.Write(data[:n])
				data = data[n:]
				pause := 200 * time.Microsecond
				if _, ok := greeted.LoadOrStore(dst, true); !ok {
					pause = 250 * time.Millisecond // on a busy machine, the reader of a new connection starts late
				}
				sleep(ctx, pause)
			}
		}},
	} {
		s.proxied(ctx, 0, l)
		p := tr.newProxy(ctx, l) // has a new address, for which the transport has no connection yet
		p.setForward(network.forward)
		d, a := s.mustConnect(ctx, network.what, 0, p.addr)
		frames := [][]byte{testFrame(0, 1), testFrame(1, 300), nil, testFrame(2, 20000), testFrame(3, 5)}
		tr.mustAfter(network.what, within(tr.patience(), "sending frames", func() error {
			return concurrently(func() error { return pass(d, a, frames...) }, func() error { return pass(a, d, frames...) })
		}))
	}
}

// tryLostConnection breaks a connection within a frame. The link must either close or resume without a gap.
func tryLostConnection(ctx context.Context, tr *transportTrial) {
	tr.listBrokerRisks()
	if tr.servers.count() > 0 {
		tr.loseBrokerResponses(ctx)
		if !tr.listens() {
			return
		}
	}
	l, s, data := tr.needListener(1), tr.serve(ctx, 1), newNoise(2000)
	for k := range 4 {
		p, d, a := s.proxied(ctx, 0, l)
		way := bothWays(d, a)[k%2]
		var once sync.Once
		p.setForward(func(dst, _ net.Conn, b []byte) {
			if len(b) > 1000 {
				once.Do(func() {
					dst.Write(b[:500])
					sleep(ctx, 5*time.Millisecond)
					p.cut(k >= 2)
					b = nil
				})
			}
			dst.Write(b)
		})
		ended := background(func() error { _, err := way.from.Recv(); return err })
		var frames [][]byte
		for i := range 20 {
			frames = append(frames, data.piece(i, 2000))
		}
		sent := background(func() error {
			for _, f := range frames {
				if err := way.from.Send(f); err != nil {
					return wantClosed("Send", err)
				}
				sleep(ctx, 2*time.Millisecond)
			}
			return nil
		})
		tr.mustAfter("after the connection broke within a frame", within(tr.recovery(), "a call of Send or Recv", func() error {
			err := recvFrames(way.to, frames...)
			if err == nil || errors.As(err, new(wrongFrameError)) {
				return err
			}
			return errors.Join(wantClosed("Recv", err), wantEnded("the receiving end", way.to), <-sent,
				wantClosed("Recv at the sending end", <-ended))
		}), s.err())
		closeAll(d, a) // may report the broken connection
	}
}

// tryRedial dials one address again after each of the ways in which a peer goes away and returns.
func tryRedial(ctx context.Context, tr *transportTrial) {
	l, s := tr.needListener(1), tr.serve(ctx, 1)
	p, d, a := s.proxied(ctx, 0, l)
	p.cut(true)
	tr.mustAfter("after the connection to the peer was lost", s.reach(ctx, 0, p.addr))
	closeAll(d, a) // may report the broken connection

	for _, p := range []*proxy{p, tr.newProxy(ctx, l)} { // the second address has never worked
		p.target.Store(nil)
		p.cut(false)
		for range 3 {
			tr.dialBriefly(ctx, 0, p.addr, 100*time.Millisecond)
		}
		p.target.Store(&l)
		tr.mustAfter("after the peer had refused three dials", s.reach(ctx, 0, p.addr))
	}

	p = tr.newProxy(ctx, l)
	p.isFrozen.Store(true)
	tr.dialBriefly(ctx, 0, p.addr, 50*time.Millisecond)
	p.cut(true)
	p.isFrozen.Store(false)
	tr.mustAfter("after a dial of the peer had timed out", s.reach(ctx, 0, p.addr))

	next, s := tr.needListener(2), tr.serve(ctx, 2)
	rest := func(l listener) string { return strings.Replace(l.addr.String(), l.part, "", 1) }
	if _, _, err := s.connect(ctx, 0, tr.newProxy(ctx, next).addr, promptly); err != nil || rest(l) != rest(next) {
		tr.notChecked("a restart, because one transport cannot take the address of another; let the addresses differ only in their port")
		return
	}
	tr.must(closeAll(tr.ts[1]))
	p.target.Store(&next)
	tr.mustAfter("after the peer restarted at the same address", s.reach(ctx, 0, p.addr))
}

// trySilentPeer closes links and transports whose peer has vanished without closing its connections.
func trySilentPeer(ctx context.Context, tr *transportTrial) {
	l, s := tr.needListener(1), tr.serve(ctx, 1)
	p, d, a := s.proxied(ctx, 0, l)
	s.mustConnect(ctx, "through a proxy", 0, p.addr)
	p.isFrozen.Store(true)
	idle, err := l.dial()
	tr.must(err)
	defer idle.Close()
	const what = "after the peer has vanished"
	tr.mustAfter(what, within(promptly, "Dial with a deadline", func() error { tr.dialBriefly(ctx, 0, p.addr, tick); return nil }))
	tr.mustAfter(what, within(promptly, "Link.Close", func() error { closeAll(d, a); return nil }))
	closing := background(func() error { return closeAll(tr.ts...) })
	for left := promptly; left > 0; left -= 5 * tick {
		if _, ok := await(closing, 5*tick); ok {
			return
		}
		if tr.isIn("google.golang.org/grpc.(*Server).Stop") {
			idle.Close() // a gRPC server waits for such clients, which is not the fault of a transport that it serves
			p.cut(false)
		}
	}
	tr.fatalf("%s, and with an idle client: Transport.Close has not finished after %v", what, promptly)
}

// tryStrangers connects clients that are not peers, such as health checks, port scanners and peers that die during
// their handshake.
func tryStrangers(ctx context.Context, tr *transportTrial) {
	l, ok := tr.listener(1)
	if !ok {
		tr.skipWithoutListener()
	}
	s, peer := tr.serve(ctx, 1), tr.ts[1].Addr()
	d, a := s.mustConnect(ctx, "at first", 0, peer)
	wasAlone, before := isAlone(), allocated()

	// visit connects a client for each message, and checks the transport while they stay and after they have left.
	visit := func(who string, messages ...[]byte) {
		var conns []net.Conn
		leave := func() {
			for i, c := range conns {
				hangUp(c, i%2 == 1)
			}
		}
		defer leave()
		for _, m := range messages {
			if c, err := l.dial(); err == nil {
				conns = append(conns, c)
				c.Write(m) // the transport may have hung up
			}
		}
		sleep(ctx, 5*time.Millisecond)
		for _, what := range []string{"beside clients that ", "after clients have left that "} {
			near, far, err := s.connect(ctx, 0, peer, s.undelayed())
			tr.mustAfter(what+who, err)
			closeAll(near, far)
			tr.mustAfter(what+who, exchange(d, a), s.err())
			leave()
		}
	}
	garbage := [][]byte{
		[]byte("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"), []byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"),
		bytes.Repeat([]byte{0xff}, 64), bytes.Repeat([]byte{0x7f}, 64), make([]byte, 64), newNoise(1200).piece(0, 1200),
		[]byte("\xff\xff\xff\xff\x07\r\n"),
	}
	visit("send nothing", make([][]byte, 7)...)
	visit("send one byte", slices.Repeat([][]byte{{0x16}, {'G'}, {0}}, 2)...)
	visit("speak other protocols", garbage...)
	if l.network == "udp" {
		return
	}

	// A recording of a real peer gets further into the protocol than any garbage. Its transport takes no other part.
	p := tr.newProxy(ctx, l)
	if near, far, err := s.connect(ctx, 2, p.addr, promptly); err == nil {
		real := p.recording()
		closeAll(near, far)
		p.cut(false)
		var partial, spoiled [][]byte
		for i, g := range garbage {
			partial = append(partial, real[:len(real)*(i+1)/(len(garbage)+1)])
			spoiled = append(spoiled, slices.Concat(real, g))
		}
		visit("stop within their handshake", partial...)
		visit("send garbage after their handshake", spoiled...)
		garbage = append(garbage, partial...)
	} else {
		tr.notChecked("partial handshakes, because " + noProxy)
	}
	if more := allocated() - before; more > 1<<30 && wasAlone && isAlone() {
		tr.fatalf("a few bytes from clients made the transport allocate %d MiB; check a length before allocating for it", more>>20)
	}

	// Each failed handshake must give back what it took.
	checkLeaks := tr.watchLeaks(ctx, failureReleasesRule, 0)
	n, hasTime := 0, tr.budget(2*time.Second)
	for ; n < scaled(600, 20) && hasTime(); n++ {
		if c, err := l.dial(); err == nil {
			if n%2 == 0 {
				c.Write(garbage[n/2%len(garbage)])
			}
			hangUp(c, n%3 == 0)
		}
	}
	tr.mustAfter(fmt.Sprintf("after %d clients have come and gone", n), s.reach(ctx, 0, peer), exchange(d, a))
	checkLeaks(n, "clients have come and gone")
}

// tryAcceptWithoutDescriptors lets a connection arrive while the process can open no socket for it.
func tryAcceptWithoutDescriptors(ctx context.Context, tr *transportTrial) {
	l, s := tr.needListener(1), tr.serve(ctx, 1)
	tr.needProcess()
	restore := func() {}
	dialer := net.Dialer{Timeout: time.Second, Control: func(string, string, syscall.RawConn) error {
		restore = denyDescriptors() // the client has its socket by now
		return nil
	}}
	c, err := dialer.Dial(l.network, l.target)
	for range 3 {
		sleep(ctx, tick)
		tr.waitIdle(ctx)
	}
	restore()
	if err == nil { // a listener that has given up resets the connection
		c.Close()
	}
	tr.mustAfter("after the process had no file descriptors for a moment", s.reach(ctx, 0, tr.ts[1].Addr()))
}

// trySockets checks that Close frees the address, at which a restarted node listens again, and all connections.
func trySockets(ctx context.Context, tr *transportTrial) {
	l := tr.needListener(1)
	if slices.Contains(tr.earlier, l.socket) {
		tr.skip("the transport borrows its listener; if it owns one, open that in New")
	}
	d, a := tr.pair(ctx, 0, 1)
	tr.must(exchange(d, a))
	isOurs := func(s socket) bool { return s.network == l.network && (s.local == l.local || s.remote == l.target) }
	used := slices.DeleteFunc(sockets(), func(s socket) bool { return !isOurs(s) })
	tr.must(closeAll(tr.ts...))
	tr.must(tr.retry(ctx, tr.patience(), func() error {
		for _, s := range sockets() {
			if slices.Contains(used, s) {
				return fmt.Errorf("after Close of both transports, a socket at %s is still open; "+borrowAdvice, s.local)
			}
		}
		return nil
	}))
}
