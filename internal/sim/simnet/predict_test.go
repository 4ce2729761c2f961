package simnet

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// randomDriver is a driver whose hosts act at random at each event. It compares each event with
// what Predict predicted.
type randomDriver struct {
	t         *testing.T
	n         *Net
	rand      *rand.Rand
	predicted map[int]Prediction // by host
	sent      []ID               // links on which one host has sent at this instant
	correct   int                // number of correct predictions
}

// happens is called for each event of a host except Sent. Link 0 stands for a deadline, a negative
// mono for an event that Predict never predicts.
func (g *randomDriver) happens(host int, mono int64, l ID, frame []byte) {
	if f, ok := g.predicted[host]; ok {
		if f.Mono != mono || f.Link != l || !bytes.Equal(f.Frame, frame) {
			g.t.Fatalf("%v: n%d has frame %v on link %d when its clock shows %d, want %+v", g.n.Now(), host, frame, l, mono, f)
		}
		delete(g.predicted, host)
		g.correct++
	}
	g.n.Links(host, func(l ID) {
		if g.rand.IntN(10) < 2 && !slices.Contains(g.sent, l) {
			g.n.Send(host, l, []byte{byte(host), byte(g.rand.Uint32())})
			g.sent = append(g.sent, l)
		}
	})
	slices.Reverse(g.sent)
	slices.SortFunc(g.sent, func(a, b ID) int { return g.n.Order(host, a, b) })
	g.n.SetDeadline(host, g.n.Mono(host)+1+g.rand.Int64N(int64(20*ms)))
	if g.rand.IntN(100) == 0 {
		g.n.Dial(host, 1, g.rand.IntN(len(g.n.hosts)))
	}
}

func (g *randomDriver) unpredicted(host int) { g.happens(host, -1, 0, nil) }

func (g *randomDriver) Start(host int)                     { g.n.Boot(host); g.unpredicted(host) }
func (g *randomDriver) Deadline(host int)                  { g.happens(host, g.n.Mono(host), 0, nil) }
func (g *randomDriver) Dialed(host int, _ uint64, _ ID)    { g.unpredicted(host) }
func (g *randomDriver) DialFailed(host int, _ uint64)      { g.unpredicted(host) }
func (g *randomDriver) Accepted(host int, _ ID)            { g.unpredicted(host) }
func (g *randomDriver) Frame(host int, l ID, frame []byte) { g.happens(host, g.n.Mono(host), l, frame) }
func (g *randomDriver) Down(host int, _ ID, _ bool)        { g.unpredicted(host) }
func (g *randomDriver) Sent(host int, l ID) {
	if len(g.sent) == 0 || g.sent[0] != l {
		g.t.Fatalf("%v: n%d is told that the frame on link %d is sent, want those on %d in order", g.n.Now(), host, l, g.sent)
	}
	g.sent = g.sent[1:]
}

// TestPredictNextEventOfHost checks each prediction against the next event of its host, under
// random faults.
func TestPredictNextEventOfHost(t *testing.T) {
	for seed := range uint64(20) {
		g := &randomDriver{t: t, rand: rand.New(rand.NewPCG(seed, 0)), predicted: map[int]Prediction{}}
		g.n = New(Options{
			Hosts: 30, Seed: seed, Loss: 0.05, DatagramLoss: 0.05, Driver: g,
			Model: Model{
				Latency: 10 * ms, Spread: Spread(seed % 2), Jitter: 0.6,
				DialLatency: time.Duration(seed%3) * ms, DialTimeout: 50 * ms,
			},
		})
		g.n.StartAll(ms)
		faults := []func(host int){
			g.n.Crash, g.n.Silence, g.n.Pause, g.n.Resume,
			func(host int) { g.n.Slow(host, 1+5*g.rand.Float64()) },
			func(host int) { g.n.SetClock(host, time.Second, g.rand.Float64()-0.5) },
			func(host int) { g.n.OneWay([]int{host}, []int{(host + 1) % 30}) },
			func(int) { g.n.Heal() },
			func(int) { g.n.Reset() },
			func(host int) { g.n.StartAll(5 * ms) },
		}
		for range 200 {
			g.n.After(time.Duration(g.rand.IntN(1000))*ms, func() {
				if len(g.predicted) > 0 {
					t.Fatalf("seed %d: a function is called, but %v was predicted", seed, g.predicted)
				}
				if host := g.rand.IntN(30); g.n.Up(host) {
					faults[g.rand.IntN(len(faults))](host)
				}
			})
		}
		until := time.Second
		events := 0
		for {
			for {
				f, ok := g.n.Predict(int64(until), 1+g.rand.IntN(200))
				if !ok {
					break
				}
				if was, ok := g.predicted[f.Host]; ok {
					t.Fatalf("seed %d: %+v was predicted, and now %+v", seed, was, f)
				}
				g.predicted[f.Host] = f
			}
			if !g.n.Step(until) {
				break
			}
			events++
		}
		if g.n.Err() != nil || len(g.predicted) > 0 || g.correct < events/10 {
			t.Errorf("seed %d: %v; of %d events %d were predicted correctly, want at least %d; never happened: %v", seed, g.n.Err(), events, g.correct, events/10, g.predicted)
		}
	}
}
