package msgtransport_test

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/heap"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// A stranger talks to the transport "target" with hand-made messages.
type stranger struct {
	b       *bus
	target  *streamtransport.Transport
	deliver func([]byte) // puts a message into the target's inbox
	answer  packet       // the target's last message to any stranger
}

func newStranger(t testing.TB) *stranger {
	s := &stranger{b: newBus(1, faults{})}
	s.b.watch = func(_ string, message []byte) {
		if p := parse(message); p.toRun == strangerRun {
			s.answer = p
		}
	}
	s.target = listen(t, "target", msgtransport.Broker{
		Connect: func(ctx context.Context, inbox string, deliver func([]byte)) (msgtransport.Conn, error) {
			s.deliver = deliver
			return s.b.connect(ctx, inbox, deliver)
		},
	}, nil)
	return s
}

const strangerRun = 7

// open opens a stream, and returns a template for its segments.
func (s *stranger) open(serial int) packet {
	p := packet{kind: kindOpen, fromRun: strangerRun, fromSerial: uint64(serial), stamp: 1, limit: 1 << 20, name: fmt.Sprint("s", serial)}
	s.deliver(p.bytes())
	synctest.Wait()
	s.b.change(func() { p.kind, p.toRun, p.toSerial = kindData, s.answer.fromRun, s.answer.fromSerial })
	return p
}

func TestFloodsTakeBoundedMemory(t *testing.T) {
	const limit = 25 << 20
	const count = 10_000
	large := make([]byte, 16<<10)
	for name, flood := range map[string]func(s *stranger){
		"segments far ahead": func(s *stranger) {
			p := s.open(1)
			for i := range count {
				p.seq, p.payload = uint64(1+i), large
				s.deliver(p.bytes())
			}
		},
		"segments beyond the limit": func(s *stranger) {
			p := s.open(1)
			p.payload = []byte("grapevine/1\n")
			for range count {
				s.deliver(p.bytes())
				p.seq, p.payload = p.seq+1, large
			}
		},
		"handshakes with gaps": func(s *stranger) {
			for i := range count / 5 {
				p := s.open(i)
				for p.seq, p.payload = 1, large; p.seq <= 12; p.seq++ {
					s.deliver(p.bytes())
				}
			}
		},
		"unknown streams while Publish blocks": func(s *stranger) {
			p := s.open(1)
			s.b.each("target", func(c *client) { c.isStuck = true })
			for p.toSerial = 100; p.toSerial < uint64(80*count); p.toSerial++ {
				s.deliver(p.bytes())
			}
		},
	} {
		bubble(t, name, func(t *testing.T) {
			if name != "segments beyond the limit" {
				shortrun.Skip(t, "another flood and TestSearch run the same code with less data")
			}
			s := newStranger(t)
			before, goroutines := heap.Live(), runtime.NumGoroutine()
			flood(s)
			synctest.Wait()
			grown, started := heap.Live()-before, runtime.NumGoroutine()-goroutines
			t.Logf("%d kB and %d goroutines", grown/1000, started)
			if grown > limit || started > 1000 {
				t.Errorf("the flood takes %d bytes and %d goroutines, want at most %d and 1000", grown, started, limit)
			}

			go func() { // takes the stranger's links
				for l, err := s.target.Accept(); err == nil; l, err = s.target.Accept() {
					_ = l.Send(nil)
				}
			}()
			peer := s.b.listen(t, "peer")
			time.Sleep(10 * time.Second)
			l, err := peer.Dial(t.Context(), addr("target"))
			check(t, err)
			_, err = l.Recv()
			check(t, err)

			time.Sleep(time.Minute)
			if left := heap.Live() - before; left > 4<<20 {
				t.Errorf("%d bytes are still in use after a minute", left)
			}
		})
	}
}

// TestFloodOfOpensTakesBoundedMemory runs in real time, because a bubble retains stopped timers until their time has come.
func TestFloodOfOpensTakesBoundedMemory(t *testing.T) {
	shortrun.Skip(t, "TestFloodOfOpensLocksOutNoPeer runs the same code with less data")
	s := newStranger(t)
	before, goroutines := heap.Live(), runtime.NumGoroutine()
	for i := range 50_000 {
		s.deliver(packet{kind: kindOpen, fromRun: 1, fromSerial: uint64(i), name: fmt.Sprint("s", i), payload: make([]byte, 1000)}.bytes())
	}
	if grown, started := heap.Live()-before, runtime.NumGoroutine()-goroutines; grown > 15<<20 || started > 100 {
		t.Errorf("the flood takes %d bytes and %d goroutines", grown, started)
	}
}

func TestFloodOfOpensLocksOutNoPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStranger(t)
		peer := s.b.listen(t, "peer")
		s.b.setFaults(faults{latency: 20 * time.Millisecond})
		done := make(chan struct{})
		go func() {
			defer close(done)
			for i := range 10_000 {
				s.deliver(packet{kind: kindOpen, fromRun: 1, fromSerial: uint64(i), name: "flood"}.bytes())
				time.Sleep(100 * time.Microsecond)
			}
		}()
		time.Sleep(600 * time.Millisecond)
		dialed, accepted := link(t, peer, s.target)
		relay(t, dialed, accepted, 10)
		<-done
	})
}

// TestFloodOfOpensDelaysNoLink has an adapter whose Publish waits for the broker.
func TestFloodOfOpensDelaysNoLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBus(1, faults{latency: time.Millisecond})
		var isClosing atomic.Bool
		slow := b.with(hooks{publish: func(c msgtransport.Conn, inbox string, message []byte) error {
			if !isClosing.Load() {
				time.Sleep(5 * time.Millisecond)
			}
			return c.Publish(inbox, message)
		}})
		defer isClosing.Store(true)
		dialed, accepted := link(t, listen(t, "target", slow, nil), b.listen(t, "peer"))
		for i := range 4000 {
			b.inject("target", packet{kind: kindOpen, fromRun: 1, fromSerial: uint64(i), name: "flood"}.bytes())
		}
		time.Sleep(100 * time.Millisecond)
		if took := relay(t, dialed, accepted, 10); took > 20*time.Millisecond {
			t.Errorf("the frame took %v", took)
		}
	})
}

func TestHandshakeHasDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStranger(t)
		n := startNode(t, s.target, 1, nil)
		p := s.open(1)
		p.payload = []byte("grape")
		s.deliver(p.bytes())
		time.Sleep(11 * time.Second)
		wantText(t, "the log", n.log.Records("link refused", slog.LevelWarn), "s1")
		s.b.change(func() {
			if s.answer.kind != kindClose {
				t.Errorf("the last message is %+v, want a close", s.answer)
			}
		})
	})
}

func TestIdleLinksReleaseTheirBuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const links = 20
		b := newBus(1, faults{latency: time.Millisecond})
		from, to := b.listen(t, "from"), b.listen(t, "to")
		before := heap.Live()
		var open []transport.Link
		for range links {
			dialed, accepted := link(t, from, to)
			relay(t, dialed, accepted, shortrun.Size[int](1e6, 200e3))
			relay(t, dialed, accepted, 1)
			go accepted.Recv() // lets streamtransport shrink its own buffer
			open = append(open, dialed)
		}
		time.Sleep(3 * time.Second)
		heap.Live() // empties the pools
		if each := (heap.Live() - before) / len(open); each > 50_000 {
			t.Errorf("an idle link takes %d bytes", each)
		}
	})
}

// FuzzStream applies arbitrary headers to a link that has segments in flight. The link may close, but nothing may panic or
// spin, and another link must work.
func FuzzStream(f *testing.F) {
	f.Add(byte(kindData), byte(urgent), uint64(2), uint64(0), uint64(0), uint64(1), uint64(0), uint64(0), uint64(1<<20), []byte("\x01x"))
	f.Add(byte(kindAck), byte(0), ^uint64(0), uint64(1), ^uint64(0), uint64(0), uint64(1), ^uint64(0), ^uint64(0), []byte{})
	f.Add(byte(kindData), byte(0), uint64(0), ^uint64(0), uint64(0), ^uint64(0), uint64(3), uint64(2), uint64(0), []byte{0})
	f.Fuzz(func(t *testing.T, kind, flags byte, stamp, echo, delay, seq, ack, held, limit uint64, payload []byte) {
		synctest.Test(t, func(t *testing.T) {
			s := newStranger(t)
			p := s.open(1)
			p.payload = []byte("grapevine/1\n")
			s.deliver(p.bytes())
			l, err := s.target.Accept()
			check(t, err)
			go l.Recv()
			go l.Send(make([]byte, 50_000))
			time.Sleep(time.Millisecond)

			p.kind, p.flags, p.stamp, p.echo, p.delay, p.payload = kind, flags, stamp, echo, delay, payload
			for i := range uint64(3) {
				p.seq, p.ack, p.held, p.limit = seq-i, ack+i, held>>i, limit
				s.deliver(p.bytes())
				time.Sleep(100 * time.Millisecond)
			}
			time.Sleep(time.Minute)
			if got := s.b.take(); got.messages > 200 {
				t.Errorf("published %d messages", got.messages)
			}
			dialed, accepted := link(t, s.b.listen(t, "s1"), s.target)
			relay(t, accepted, dialed, 50_000)
		})
	})
}
