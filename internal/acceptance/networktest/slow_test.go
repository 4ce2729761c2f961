package networktest

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/node/hook"
)

// scaled divides a line rate, a buffer or an amount of data by eight, unless GRAPEVINE_FULL is set. That leaves most
// durations unchanged, and makes a test correspondingly cheaper.
func scaled(n int) int {
	if os.Getenv("GRAPEVINE_FULL") != "" {
		return n
	}
	return n / 8
}

// noLinkLost fails the test if any server has logged a closed link since its log had the given length. It
// ignores surplus links, which the overlay closes on purpose.
func noLinkLost(t *gossiptest.Sim, logged map[*server]int) {
	t.Helper()
	for p, n := range logged {
		for line := range strings.Lines(p.log.String()[n:]) {
			isLost := strings.Contains(line, "link down") && !strings.Contains(line, "surplus link")
			if isLost || strings.Contains(line, "link refused") {
				t.Errorf("server %d: %s", p.id, line)
			}
		}
	}
}

// logLengths returns the current length of each server's log, for noLinkLost.
func logLengths(all []*server) map[*server]int {
	logged := map[*server]int{}
	for _, p := range all {
		logged[p] = len(p.log.String())
	}
	return logged
}

// TestLargeValueOverThinLine sends one large value to or from a server on a slow line. The value and the writer's next
// write must arrive, although one frame takes far longer than the link timeout. A writer on the slow line sends up to
// four copies, one to each peer.
func TestLargeValueOverThinLine(t *testing.T) {
	for _, tt := range []struct {
		rate, size, writer int
		limit              time.Duration
	}{
		{rate: 2 * mbit, size: 1_000_000, writer: 1, limit: 6 * time.Second},
		{rate: 2 * mbit, size: 1_000_000, writer: 5, limit: 20 * time.Second},
		{rate: 2 * mbit, size: 400_000, writer: 5, limit: 8 * time.Second},
		{rate: mbit / 8, size: 200_000, writer: 1, limit: 20 * time.Second},
		{rate: mbit / 8, size: 50_000, writer: 5, limit: 20 * time.Second},
	} {
		t.Run(fmt.Sprintf("%d bytes from server %d at %d kbit", tt.size, tt.writer, tt.rate*8/1000), func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				s.grow(1, 4)
				s.rate = tt.rate
				s.grow(5, 5)
				all := s.running()
				s.countAlarms(nil)
				// A real line carries one packet at a time, so the adverts of the other peers arrive after the writer's first packet.
				// The simulated one shares its rate continuously, and would let them overtake it.
				t.Rule(func(p *gossiptest.Packet) (v gossiptest.Verdict) {
					if p.To == 5 && tt.writer != 5 && p.From != tt.writer {
						v.Late = time.Duration(s.packet) * time.Second / time.Duration(tt.rate)
					}
					return v
				})
				logged, large := logLengths(all), strings.Repeat("x", tt.size)
				s.all[tt.writer].put(t, "routes", large)
				next := time.AfterFunc(time.Second, func() { _ = s.all[tt.writer].AddInfo("flag", []byte("on"), 0) })
				defer next.Stop()
				within(t, tt.limit, "the large value is everywhere", func() error { return have("routes", large, all...) })
				within(t, 2*time.Second, "the next write is everywhere", func() error { return have("flag", "on", all...) })
				t.RunFor(10 * time.Second)
				s.noAlarms()
				noLinkLost(t, logged)
			})
		})
	}
}

// TestBackfillKeepsHeartbeats has servers on slow lines write far more than the lines carry in ten seconds, while each
// also refreshes a key with a TTL of ten seconds. No such key may expire anywhere, no server may be reported as failed,
// and the data must not be transferred much more than once.
func TestBackfillKeepsHeartbeats(t *testing.T) {
	for _, tt := range []struct {
		name      string
		writers   int
		rows      int // per writer, in ten batches
		overwrite bool
		pause     time.Duration // between batches, so that heartbeats lie between the rows
	}{
		{name: "new keys", writers: 8, rows: 480},
		{name: "overwrites", writers: 8, rows: 480, overwrite: true},
		{name: "one importer", writers: 1, rows: 4000},
		{name: "paced overwrites", writers: 8, rows: 960, overwrite: true, pause: time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				s.rate, s.buffer = scaled(20*mbit), scaled(sendBuffer)
				all := s.grow(1, 8)
				writers, batch := all[8-tt.writers:], scaled(tt.rows)/10
				write := func(size int, pause time.Duration) {
					for i := range 10 {
						for _, p := range writers {
							must(t, p.fill(fmt.Sprint("row:", p.id, ":", i, ":"), batch, size, 0))
						}
						t.RunFor(pause)
					}
				}
				if tt.overwrite {
					write(10, 0)
				}
				stop := s.heartbeats(10*time.Second, all...)
				s.countAlarms(nil)
				before := s.bytes()
				write(10_000, tt.pause)
				for _, p := range writers {
					p.put(t, fmt.Sprint("done:", p.id), "yes")
				}
				within(t, 3*time.Minute, "all rows are everywhere", func() (err error) {
					for _, p := range writers {
						err = cmp.Or(err, have(fmt.Sprint("done:", p.id), "yes", all...))
					}
					return err
				})
				copies := float64(s.bytes()-before) / float64(tt.writers*10*batch*10_000) / 7
				t.Logf("%.2f copies for each server", copies)
				if copies > 1.3 {
					t.Errorf("each server received %.2f copies, want at most 1.3", copies)
				}
				if lapses := stop(); len(lapses) > 0 {
					t.Errorf("heartbeats of running servers expired; counts by writer: %v", lapses)
				}
				s.noAlarms()
			})
		})
	}
}

// TestJoinOverThinLine has a server join a cluster that holds 50 MB, over a line of 20 Mbit/s. It must learn the
// members first, fetch the data about once, and catch up in little more than the time that the line needs.
func TestJoinOverThinLine(t *testing.T) {
	for _, tt := range []struct {
		name      string
		writers   int
		overwrite bool
	}{
		{name: "one writer", writers: 1},
		{name: "all write", writers: 5},
		{name: "overwritten keys", writers: 5, overwrite: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			play(t, func(t *gossiptest.Sim, s *site) {
				old := s.grow(1, 5)
				rows := scaled(5000) / tt.writers
				for _, p := range old[:tt.writers] {
					if tt.overwrite {
						must(t, p.fill(fmt.Sprint("row:", p.id, ":"), rows, 10, 0))
					}
					must(t, p.fill(fmt.Sprint("row:", p.id, ":"), rows, 10_000, 0))
					// A descriptor that is written after the data is the last write of its origin.
					must(t, p.SetNodeDescriptor(&gossip.NodeDescriptor{Build: "new"}))
				}
				t.RunFor(10 * time.Second)
				s.rate = scaled(20 * mbit)
				size := rows * tt.writers * 10_000
				lineTime := time.Duration(size) * time.Second / time.Duration(s.rate)
				began, joiner := time.Now(), s.start(6)
				within(t, time.Second, "the joiner knows all members", func() error { return living(s.running()...) })
				must(t, hook.Of(joiner).WaitCaughtUp(t.Context()))
				took := time.Since(began)
				t.RunFor(10 * time.Second)
				copies := float64(joiner.Stats().BytesReceived) / float64(size)
				t.Logf("caught up in %.2f times the line time, with %.2f copies", float64(took)/float64(lineTime), copies)
				if took > lineTime*5/4 || copies > 1.2 {
					t.Errorf("took %v and %.2f copies, want at most %v and 1.2", took, copies, lineTime*5/4)
				}
				n := 0
				for range joiner.Infos("row:") {
					n++
				}
				if n != rows*tt.writers {
					t.Errorf("the joiner has %d rows, want %d", n, rows*tt.writers)
				}
			})
		})
	}
}

// TestBurstFillsLines writes enough to fill every line for several seconds. No server may be reported as failed.
func TestBurstFillsLines(t *testing.T) {
	play(t, func(t *gossiptest.Sim, s *site) {
		s.rate, s.buffer = scaled(100*mbit), scaled(sendBuffer)
		all := s.grow(1, 8)
		s.countAlarms(nil)
		must(t, all[3].fill("blob:", scaled(6000), 10_000, 0))
		all[3].put(t, "done", "yes")
		within(t, time.Minute, "all have all", func() error { return have("done", "yes", all...) })
		t.RunFor(10 * time.Second)
		s.noAlarms()
	})
}
