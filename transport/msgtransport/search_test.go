package msgtransport_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/transport"
	"github.com/grapevine-go/grapevine/transport/msgtransport"
)

var searchSeeds = flag.Int("seeds", 100, "the number of fault schedules in TestSearch")

// TestSearch opens and closes links while messages are lost, repeated, delayed and replayed, connections break, the broker
// restarts, and transports restart or share a name. Each link must deliver a prefix of what was sent on it, and nothing else.
//
// The seed determines the faults and the traffic, but not the order of goroutines within an instant.
func TestSearch(t *testing.T) {
	var total searchTally
	for seed := range seeds(*searchSeeds) {
		bubble(t, fmt.Sprint("seed=", seed), func(t *testing.T) { search(t, seed, &total) })
	}
	t.Logf("%d links have delivered %d frames; %d directions were cut short", total.links, total.frames, total.cut)
	if total.cut == 0 || total.frames < 10*total.links {
		t.Error("the search has had too few faults, or too many")
	}
}

type searchTally struct{ links, frames, cut int }

// A direction identifies the frames that one end of a link sends. The dialer's is even, and the next one is the acceptor's.
type direction uint64

// frame returns the frame with the given index. The first one names the direction.
func (d direction) frame(index int) []byte {
	r := rand.New(rand.NewPCG(uint64(d), uint64(index)))
	frame := binary.BigEndian.AppendUint64(nil, uint64(d))
	for range r.IntN(1 << r.IntN(13)) {
		frame = binary.BigEndian.AppendUint64(frame, r.Uint64())
	}
	return frame
}

const framesPerDirection = 30

// A searcher is the state of one run of TestSearch.
type searcher struct {
	t    *testing.T
	seed uint64
	b    *bus
	wg   sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	sent     map[direction]int
	received map[direction]int
}

func search(t *testing.T, seed uint64, total *searchTally) {
	r := rand.New(rand.NewPCG(seed, 1))
	s := &searcher{t: t, seed: seed, b: newBus(seed, faults{}), sent: make(map[direction]int), received: make(map[direction]int)}
	var old []func()
	s.b.watch = func(inbox string, message []byte) {
		if len(message) < 2000 && len(old) < 2000 {
			message = bytes.Clone(message)
			old = append(old, func() { s.b.inject(inbox, message) })
		}
	}
	names := []string{"a", "b", "c", "c"}
	nodes := make([]transport.Transport, len(names))
	restart := func(i int) {
		if nodes[i] != nil {
			nodes[i].Close()
		}
		broker := msgtransport.Broker{Connect: s.b.connect, MaxMessage: 512 << r.IntN(8)}
		if tr, err := msgtransport.Listen(t.Context(), addr(names[i]), broker, nil); err == nil {
			nodes[i] = tr
			s.wg.Go(func() { s.accept(tr) })
		}
	}
	for i := range nodes {
		restart(i)
	}

	next := direction(2)
	for range 150 {
		i := r.IntN(len(nodes))
		switch r.IntN(30) {
		case 0, 1, 2:
			s.b.setFaults(faults{
				latency: time.Millisecond << r.IntN(9), rate: 100_000 * r.IntN(2),
				lost: .3 * r.Float64() * r.Float64(), repeated: .2 * r.Float64(), late: .3 * r.Float64(),
			})
		case 3:
			s.b.each(names[i], freeze)
		case 4:
			s.b.each(names[i], func(c *client) { c.isBroken = true })
		case 5:
			s.b.each(names[i], func(c *client) { c.isStuck = true })
		case 6:
			s.b.setDown(true)
			time.Sleep(time.Duration(r.IntN(3)) * 3 * time.Second)
			s.b.setDown(false)
		case 7:
			restart(i)
		case 8: // a crash, which tells no peer
			s.b.each(names[i], freeze)
			restart(i)
		case 9, 10:
			var replay []func()
			s.b.change(func() { replay, old = old, nil })
			for _, publish := range replay {
				publish()
			}
		case 11, 12, 13, 14, 15, 16, 17:
			from, to, d := nodes[i], addr(names[r.IntN(len(names))]), next
			next += 2
			s.wg.Go(func() { s.dial(from, to, d) })
		}
		time.Sleep(time.Duration(r.IntN(400)) * time.Millisecond)
	}

	// Once the faults have ended, a new link must deliver everything.
	s.b.setFaults(faults{latency: time.Millisecond})
	time.Sleep(time.Minute)
	restart(0)
	restart(1)
	s.wg.Go(func() { s.dial(nodes[0], addr("b"), 0) })
	time.Sleep(time.Minute)
	for _, tr := range nodes {
		tr.Close()
	}
	s.wg.Wait()

	if s.received[0] != framesPerDirection || s.received[1] != framesPerDirection {
		t.Errorf("the last link has delivered %d and %d frames, want %d", s.received[0], s.received[1], framesPerDirection)
	}
	for d, sent := range s.sent {
		total.links += int(1 - d%2)
		total.frames += s.received[d]
		if s.received[d] < sent {
			total.cut++
		}
	}
}

func (s *searcher) dial(from transport.Transport, to transport.Addr, d direction) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if l, err := from.Dial(ctx, to); err == nil {
		s.wg.Go(func() { s.send(l, d) })
		s.receive(l, d+1, 0)
	}
}

func (s *searcher) accept(tr transport.Transport) {
	for {
		l, err := tr.Accept()
		if err != nil {
			return
		}
		s.wg.Go(func() {
			first, err := l.Recv()
			if err != nil {
				l.Close()
				return
			}
			d := direction(binary.BigEndian.Uint64(first))
			s.record(d, 0, first)
			s.wg.Go(func() { s.send(l, d+1) })
			s.receive(l, d, 1)
		})
	}
}

// send sends the frames of d with pauses. Except on the last link, it may close the link at any point.
func (s *searcher) send(l transport.Link, d direction) {
	r := rand.New(rand.NewPCG(uint64(d), s.seed))
	for i := range framesPerDirection {
		s.mu.Lock()
		s.sent[d]++
		s.mu.Unlock()
		if l.Send(d.frame(i)) != nil || d > 1 && r.IntN(200) == 0 {
			l.Close()
			return
		}
		time.Sleep(time.Duration(r.IntN(3)*r.IntN(200)) * time.Millisecond)
	}
}

// receive checks the frames of d from the given index on, and reads slowly at times.
func (s *searcher) receive(l transport.Link, d direction, index int) {
	defer l.Close()
	for ; ; index++ {
		frame, err := l.Recv()
		if err != nil {
			return
		}
		s.record(d, index, frame)
		if d%5 == 4 {
			time.Sleep(time.Second)
		}
	}
}

// record checks that frame has been sent, and has not been received before on any link.
func (s *searcher) record(d direction, index int, frame []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index != s.received[d] || index >= s.sent[d] || !bytes.Equal(frame, d.frame(index)) {
		s.t.Errorf("frame %d of direction %d is wrong or repeated; %d were sent and %d received", index, d, s.sent[d], s.received[d])
	}
	s.received[d]++
}
