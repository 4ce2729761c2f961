package comparetest

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TestBroadcastID plays the ring of Cortex. Each member sends a heartbeat of 700 bytes every five seconds, and encodes each one that
// it learns of again. A member may also reply to a heartbeat, or send its own while it is handling one.
func TestBroadcastID(t *testing.T) {
	for _, tt := range sample([]struct {
		members  int
		handling time.Duration
		inbox    int
	}{{40, 10 * time.Millisecond, 0}, {20, 300 * time.Millisecond / 4, 256}, {12, 0, 0}}) {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			type result struct {
				bytes   int64
				arrived delays
				log     string
			}
			p, b := both(t, 1, func(w *world) (r result) {
				var all []*proc
				var sent []sent
				send := func(from *proc, msg string) {
					s := sentTo(all, from, fmt.Sprintf("%-700s", msg))
					withLock(&w.mu, func() { sent = append(sent, s) })
				}
				w.tune = func(p *proc) {
					p.rebroadcast, p.declaresIDs, p.conf.UDPBufferSize = reencodes, true, 10<<20
					p.handlingTime = tt.handling
					if tt.inbox > 0 {
						p.handlingTime, p.workTime, p.inbox = 0, tt.handling, make(chan string, tt.inbox)
					}
					p.onNew = func(msg string) {
						if p.name == "a1" && strings.HasPrefix(msg, "beat a0 ") {
							send(p, "reply to "+strings.TrimSpace(msg))
						}
					}
				}
				all = w.cluster("a", tt.members)
				w.bytes.Store(0)
				for i := range 4 * len(all) {
					from := all[i%len(all)]
					send(from, fmt.Sprint("beat ", from.name, " ", i))
					time.Sleep(5 * time.Second / time.Duration(len(all)) * time.Duration(i%2*2)) // in pairs, so that they cross
				}
				time.Sleep(5 * time.Second)
				for _, p := range all {
					r.log += p.logged()
				}
				r.bytes = w.bytes.Load()
				withLock(&w.mu, func() { r.arrived = measure(sent) })
				return r
			})
			t.Logf("memberlist: %d kB, %v; bridge: %d kB, %v", p[0].bytes/1000, p[0].arrived, b[0].bytes/1000, b[0].arrived)
			if want := (4*tt.members + 4) * (tt.members - 1); len(b[0].arrived) != want || b[0].arrived.lost() > 0 {
				t.Errorf("the deliveries of heartbeats and replies: %v, want %d", b[0].arrived, want)
			}
			if 3*b[0].bytes > p[0].bytes || strings.Contains(b[0].log, "grapevine:") {
				t.Errorf("the bridges have sent %d bytes, want a third of memberlist's %d; the logs:\n%s", b[0].bytes, p[0].bytes, b[0].log)
			}
		})
	}
}

// The log names the option if it is missing, and if it does not recognize the copies.
func TestLogNamesBroadcastID(t *testing.T) {
	for want, id := range map[string]func([]byte) string{
		"set Options.BroadcastID":         nil,
		"Options.BroadcastID must return": func(msg []byte) string { return string(msg) },
	} {
		log := play(t, bridge, func(w *world) (log string) {
			w.tune = func(p *proc) { p.rebroadcast, p.opts.BroadcastID = reencodes, id }
			all := w.cluster("a", 12)
			chatter(all, all, 250*time.Millisecond, 4*time.Second)
			for _, p := range all {
				log += p.logged()
			}
			return log
		})
		if !strings.Contains(log, want) {
			t.Errorf("no member has logged %q:\n%s", want, log)
		}
	}
}
