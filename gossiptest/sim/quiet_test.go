package sim_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// Values of Timers.Quiet.
const (
	quietOn  = 0
	quietOff = time.Second
)

func quietOptions(nodes int, seed uint64, quiet time.Duration) sim.Options {
	return sim.Options{Nodes: nodes, Seed: seed, Sentinel: 10 * time.Second, MaxPeers: 16, DialTimeout: 5 * time.Second,
		Timers: sim.Timers{Quiet: quiet}}
}

// A packetMeter estimates what TCP would send for the frames of a Swarm. Each frame is a packet, and draws an
// acknowledgment unless a frame in the other direction follows within Linux's delay of 40 ms.
type packetMeter struct {
	frames, packets, bytes, linksLost int
	longestSilence                    time.Duration

	sentAt, receivedAt map[[2]int]time.Duration // by link and node
}

func (m *packetMeter) reset() {
	*m = packetMeter{sentAt: map[[2]int]time.Duration{}, receivedAt: map[[2]int]time.Duration{}}
}

func (m *packetMeter) observe(e sim.Event) {
	switch end := [2]int{e.Link, e.Node}; e.Kind {
	case sim.LinkDown:
		m.linksLost++
	case sim.FrameReceived:
		m.receivedAt[end] = e.At
	case sim.FrameSent:
		m.frames, m.packets, m.bytes = m.frames+1, m.packets+2, m.bytes+e.Bytes
		if at := m.receivedAt[end]; at > m.sentAt[end] && e.At-at < 40*time.Millisecond {
			m.packets--
		}
		if at := m.sentAt[end]; at != 0 {
			m.longestSilence = max(m.longestSilence, e.At-at)
		}
		m.sentAt[end] = e.At
	}
}

// idleRates is the traffic of one node per second.
type idleRates struct{ frames, packets, bytes float64 }

// measureIdle runs s for the duration d, and returns its traffic.
func measureIdle(t *testing.T, s *sim.Swarm, m *packetMeter, d time.Duration) idleRates {
	t.Helper()
	const headers, lengthPrefix = 52, 4
	m.reset()
	s.RunFor(d)
	if m.linksLost > 0 || m.longestSilence > 25*time.Second || s.Err() != nil {
		t.Errorf("%d links were lost, the longest silence was %v, and the error is %v", m.linksLost/2, m.longestSilence, s.Err())
	}
	per := float64(s.Len()) * d.Seconds()
	return idleRates{float64(m.frames) / per, float64(m.packets) / per, float64(m.bytes+lengthPrefix*m.frames+headers*m.packets) / per}
}

// meteredSwarm starts nodes over the given time, and lets their links settle.
func meteredSwarm(nodes int, quiet, within time.Duration) (*sim.Swarm, *packetMeter) {
	m, opts := new(packetMeter), quietOptions(nodes, 1, quiet)
	m.reset()
	opts.OnEvent = m.observe
	s := sim.New(opts)
	s.Start(0, 1, 2)
	for i := 3; i < nodes; i++ {
		s.After(within*time.Duration(i)/time.Duration(nodes), func() { s.Start(i) })
	}
	s.RunFor(within + 2*time.Minute)
	return s, m
}

func TestQuietTraffic(t *testing.T) {
	skipIfShort(t, true, "simulates large clusters or long periods")
	var idle, writing [2]idleRates
	for i, quiet := range []time.Duration{quietOff, quietOn} {
		s, m := meteredSwarm(100, quiet, 5*time.Second)
		idle[i] = measureIdle(t, s, m, 94*time.Second)
		for n := range 20 {
			s.After(time.Duration(n)*5*time.Second, func() {
				if err := s.Add(5*n, "k", fmt.Append(nil, n), 0); err != nil {
					t.Error(err)
				}
			})
		}
		writing[i] = measureIdle(t, s, m, 100*time.Second)
	}
	t.Logf("frames, packets and bytes per second without and with quiet links: idle %.2f, one write in 5 s %.2f", idle, writing)
	if got := idle[1]; got.packets > 2 || got.bytes > 150 {
		t.Errorf("an idle node sends %+.2f, want at most 2 packets and 150 bytes", got)
	}
	if gain, kept := idle[0].packets-idle[1].packets, writing[0].packets-writing[1].packets; kept < gain/2 {
		t.Errorf("writes leave %.1f of the gain of %.1f packets, want at least half", kept, gain)
	}
}

// The nodes start far enough apart that no two descriptor refreshes share a frame, which is the worst case.
func TestQuietTrafficWithRefreshes(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates more than an hour")
	}
	s, m := meteredSwarm(100, quietOn, time.Minute)
	got := measureIdle(t, s, m, time.Hour)
	t.Logf("100 nodes: %.2f", got)
	if got.packets > 2 || got.bytes > 150 {
		t.Errorf("an idle node sends %+.2f, want at most 2 packets and 150 bytes", got)
	}
	if os.Getenv("GRAPEVINE_FULL") == "" {
		return
	}
	s, m = meteredSwarm(1000, quietOff, 5*time.Second)
	before := measureIdle(t, s, m, 20*time.Second)
	s, m = meteredSwarm(1000, quietOn, 2*time.Minute)
	got = measureIdle(t, s, m, time.Hour)
	t.Logf("1,000 nodes: %.2f, and %.2f without quiet links or refreshes", got, before)
	if got.frames > before.frames/3 {
		t.Errorf("an idle node sends %.2f frames per second, want at most a third of %.2f", got.frames, before.frames)
	}
}

// timeToSuspect cuts off the given number of nodes of an idle cluster. It returns the time until the first suspicion, and
// until every other node suspects all of them.
func timeToSuspect(t *testing.T, opts sim.Options, victims int, isPartition bool) (first, all time.Duration) {
	r := rand.New(rand.NewPCG(opts.Seed, 1))
	order, isVictim, suspects := r.Perm(opts.Nodes), map[int]bool{}, map[[2]int]bool{}
	opts.OnChange = func(ch sim.Change) {
		if fields := strings.Split(ch.Key, ":"); fields[0] == "suspect" && !isVictim[ch.Node] {
			id, _ := strconv.Atoi(fields[1])
			if !isVictim[id-1] {
				t.Errorf("seed %d: node %d suspects the healthy node %d", opts.Seed, ch.Node, id-1)
			}
			suspects[[2]int{ch.Node, id}] = true
			if first == 0 {
				first = ch.At
			}
		}
	}
	s := sim.New(opts)
	s.Place()
	s.RunFor(20*time.Second + time.Duration(r.Int64N(int64(25*time.Second))))
	began := s.Now()
	for _, i := range order[:victims] {
		isVictim[i] = true
		if !isPartition {
			s.Silence(i)
		}
	}
	if isPartition {
		s.Partition(order[:victims], order[victims:])
	}
	if err := s.RunUntil(func() bool { return len(suspects) >= victims*(opts.Nodes-victims) }, time.Minute); err != nil {
		t.Errorf("seed %d: %v", opts.Seed, err)
	}
	return first - began, s.Now() - began
}

func TestQuietDetection(t *testing.T) {
	const sampling = 50 * time.Millisecond // about two standard errors of the difference between the means
	for _, tt := range []struct {
		nodes, victims int
		isPartition    bool
		trials         int
		allowed        time.Duration
	}{
		{nodes: 3, victims: 1, trials: 400, allowed: sampling},
		{nodes: 5, victims: 1, trials: 400, allowed: sampling},
		{nodes: 16, victims: 1, trials: 200, allowed: sampling},
		{nodes: 16, victims: 2, trials: 50, allowed: 500 * time.Millisecond},
		{nodes: 6, victims: 3, isPartition: true, trials: 50, allowed: 500 * time.Millisecond},
		{nodes: 100, victims: 1, trials: 100, allowed: sampling},
		{nodes: 100, victims: 30, trials: 10, allowed: 500 * time.Millisecond},
		{nodes: 100, victims: 90, trials: 10, allowed: 500 * time.Millisecond},
		{nodes: 100, victims: 50, isPartition: true, trials: 10, allowed: 500 * time.Millisecond},
	} {
		t.Run(fmt.Sprintf("%d of %d", tt.victims, tt.nodes), func(t *testing.T) {
			if testing.Short() && tt.nodes*tt.trials > 300 {
				t.Skip("needs many trials")
			}
			var mean, latest [2]time.Duration
			earliest := [2]time.Duration{time.Hour, time.Hour}
			for i, quiet := range []time.Duration{quietOff, quietOn} {
				for seed := range uint64(tt.trials) {
					first, all := timeToSuspect(t, quietOptions(tt.nodes, seed, quiet), tt.victims, tt.isPartition)
					earliest[i], latest[i] = min(earliest[i], first), max(latest[i], all)
					mean[i] += all / time.Duration(tt.trials)
				}
			}
			t.Logf("without and with quiet links: mean %v, latest %v, earliest %v", mean, latest, earliest)
			if mean[1] > mean[0]+tt.allowed {
				t.Errorf("detection takes %v, want at most %v more than %v", mean[1], tt.allowed, mean[0])
			}
			if want := 3*time.Second - 5*time.Millisecond; earliest[1] < want { // latencies vary by a few milliseconds
				t.Errorf("a silence of %v caused a suspicion, want at least %v", earliest[1], want)
			}
		})
	}
}

// An advert that travels with a heartbeat can overtake the write, which the peer then requests a second time.
func TestQuietHeartbeatsDoNotHastenAdverts(t *testing.T) {
	learnedAt, advertised, early := map[int]time.Duration{}, 0, 0
	opts := sim.Options{Nodes: 20, Seed: 1, Latency: 5 * time.Millisecond, Jitter: -1, Timers: sim.Timers{Graft: time.Second}}
	opts.OnEvent = func(e sim.Event) {
		switch {
		case e.Kind == sim.InfoLearned:
			learnedAt[e.Node] = e.At
		case e.Kind == sim.FrameReceived && e.At > time.Minute && e.Parts&^sim.Ping == sim.Adverts:
			advertised++
			if e.At-learnedAt[e.Peer] < 20*time.Millisecond { // Timers.Advert
				early++
			}
		}
	}
	s := sim.New(opts)
	s.Place()
	for n := range 1000 {
		if err := s.Add(0, "k", fmt.Append(nil, n), 0); err != nil {
			t.Fatal(err)
		}
		s.RunFor(307 * time.Millisecond)
	}
	if early > 0 || advertised == 0 {
		t.Errorf("%d of %d adverts came early, want none", early, advertised)
	}
}

// A writer behind slow lines withdraws its offers, because its own data delays a heartbeat. The withdrawals wait behind that data, so
// the peers must send the heartbeats that the writer now expects before they have heard of it (rule Q4). At these rates, the fragments
// arrive often enough that the peers see no reason to withdraw their own offers.
func TestQuietLinksSurviveSlowTransfer(t *testing.T) {
	const nodes = 5
	for _, bytesPerSecond := range []float64{7500, 8000} {
		for seed := range uint64(5) {
			m, opts := new(packetMeter), quietOptions(nodes, seed+1, quietOn)
			m.reset()
			opts.OnEvent = m.observe
			s := sim.New(opts)
			for i := range nodes {
				s.Start(i)
			}
			s.RunFor(time.Minute + time.Duration(seed)*450*time.Millisecond) // varies the phase of the heartbeats
			for i := 1; i < nodes; i++ {
				s.SetLinkRate(0, i, bytesPerSecond)
			}
			m.reset()
			if err := s.Add(0, "large", make([]byte, 50_000), 0); err != nil {
				t.Fatal(err)
			}
			s.RunFor(30 * time.Second)
			if m.linksLost > 0 || s.Err() != nil {
				t.Errorf("%v bytes/s, seed %d: %d links were lost, and the error is %v", bytesPerSecond, seed+1, m.linksLost/2, s.Err())
			}
		}
	}
}
