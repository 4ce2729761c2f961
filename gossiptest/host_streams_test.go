package gossiptest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
)

// streamer is an application that sends a numbered frame to every other host every 10 ms, and records what it
// receives. It redials links that close.
type streamer struct {
	h    *Host
	size int // frame size in bytes
	log  *streams
}

// streams records what streamers have sent and received.
type streams struct {
	mu   sync.Mutex
	sent map[way][]sending
	got  []arrival               // in order
	down map[way][]time.Duration // times at which dialed links closed
}

type way struct{ from, to int }

// sending is a sent frame with its number in that direction.
type sending struct {
	at   time.Duration
	took time.Duration // how long Send took
}

type arrival struct {
	way
	n  int
	at time.Duration
}

const (
	streamTick    = 10 * time.Millisecond
	streamLatency = 25 * time.Millisecond
)

func newStreams() *streams {
	return &streams{sent: map[way][]sending{}, down: map[way][]time.Duration{}}
}

func (a *streamer) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	tr := a.h.Transport()
	defer tr.Close()
	wg.Go(func() {
		for {
			l, err := tr.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer l.Close()
				for {
					frame, err := l.Recv()
					if err != nil {
						return
					}
					g := arrival{at: a.h.Sim().Now()}
					if _, err := fmt.Sscan(string(frame), &g.from, &g.to, &g.n); err != nil {
						a.h.Sim().Error(err)
					}
					a.log.mu.Lock()
					a.log.got = append(a.log.got, g)
					a.log.mu.Unlock()
				}
			})
		}
	})
	for to := range a.h.Sim().world.Len() {
		if to != a.h.Index() {
			wg.Go(func() { a.stream(ctx, way{a.h.Index(), to}) })
		}
	}
	<-ctx.Done()
	return nil
}

// stream sends to one host until ctx ends.
func (a *streamer) stream(ctx context.Context, w way) {
	for ctx.Err() == nil {
		dial, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		l, err := a.h.Transport().Dial(dial, simhost.Addr(w.to))
		cancel()
		if err != nil {
			select {
			case <-ctx.Done():
			case <-time.After(50 * time.Millisecond):
			}
			continue
		}
		over := make(chan struct{})
		go func() {
			_, _ = l.Recv() // returns only when the link closes
			close(over)
		}()
		tick := time.NewTicker(streamTick)
		for err == nil {
			select {
			case <-ctx.Done():
				err = ctx.Err()
			case <-over:
				err = context.Canceled
			case <-tick.C:
				a.log.mu.Lock()
				n := len(a.log.sent[w])
				a.log.sent[w] = append(a.log.sent[w], sending{at: a.h.Sim().Now()})
				a.log.mu.Unlock()
				frame := fmt.Append(nil, w.from, w.to, n, " ")
				frame = append(frame, make([]byte, max(a.size-len(frame), 0))...)
				err = l.Send(frame)
				a.log.mu.Lock()
				s := &a.log.sent[w][n]
				s.took = a.h.Sim().Now() - s.at
				a.log.mu.Unlock()
			}
		}
		tick.Stop()
		_ = l.Close()
		<-over
		a.log.mu.Lock()
		a.log.down[w] = append(a.log.down[w], a.h.Sim().Now())
		a.log.mu.Unlock()
	}
}

// A flow summarizes what happened to the frames sent in one direction during a period.
type flow struct {
	sent, got   int
	twice       int             // frames that arrived more than once
	behind      int             // frames that arrived out of order
	delays      []time.Duration // delay of each frame's first copy, in sending order
	late        int             // frames that took longer than the one-way latency
	took        time.Duration   // longest Send
	down        int             // links that closed during the period
	first, last time.Duration   // times of the first and last arrival
	whole, none int             // 50 ms windows in which all frames were late, and in which none was
}

// over summarizes the frames sent between two times.
func (s *streams) over(w way, from, to time.Duration) (t flow) {
	s.mu.Lock()
	defer s.mu.Unlock()
	came := map[int]time.Duration{}
	highest := -1
	for _, g := range s.got {
		if g.way != w {
			continue
		}
		at := s.sent[w][g.n].at
		_, again := came[g.n]
		if at >= from && at < to {
			switch {
			case again:
				t.twice++
			case g.n < highest:
				t.behind++
			}
			if t.first == 0 {
				t.first = g.at
			}
			t.last = g.at
		}
		if !again {
			came[g.n] = g.at
		}
		highest = max(highest, g.n)
	}
	late := map[time.Duration][2]int{}
	for n, x := range s.sent[w] {
		if x.at < from || x.at >= to {
			continue
		}
		t.sent++
		t.took = max(t.took, x.took)
		at, ok := came[n]
		if !ok {
			continue
		}
		t.got++
		t.delays = append(t.delays, at-x.at)
		stretch := late[x.at/(50*time.Millisecond)]
		if at-x.at > streamLatency {
			t.late++
			stretch[1]++
		} else {
			stretch[0]++
		}
		late[x.at/(50*time.Millisecond)] = stretch
	}
	for _, n := range late {
		if n[0] == 0 {
			t.whole++
		} else if n[1] == 0 {
			t.none++
		}
	}
	for _, at := range s.down[w] {
		if at >= from && at < to {
			t.down++
		}
	}
	return t
}

// clean reports whether all frames arrived on time and in order.
func (t flow) clean() bool {
	return t.got == t.sent && t.sent > 0 && t.twice+t.behind+t.late+t.down == 0 && t.took == 0 && slices.Max(t.delays) == streamLatency
}

func (t flow) String() string {
	worst := time.Duration(0)
	if len(t.delays) > 0 {
		worst = slices.Max(t.delays)
	}
	return fmt.Sprintf("of %d frames %d came, from %v to %v: %d twice, %d out of order, %d late, by %v at most; a Send took %v, %d links ended; %d stretches late, %d not",
		t.sent, t.got, t.first, t.last, t.twice, t.behind, t.late, worst, t.took, t.down, t.whole, t.none)
}
