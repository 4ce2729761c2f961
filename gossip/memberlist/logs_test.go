package memberlist_test

import (
	"fmt"
	"log"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip/memberlist"
)

// A quietApp broadcasts when asked to, and keeps its log.
type quietApp struct {
	memberlist.TransmitLimitedQueue

	mu  sync.Mutex // guards log
	log strings.Builder
}

func (*quietApp) NodeMeta(int) []byte           { return nil }
func (*quietApp) NotifyMsg([]byte)              {}
func (*quietApp) LocalState(bool) []byte        { return nil }
func (*quietApp) MergeRemoteState([]byte, bool) {}

func (a *quietApp) Write(line []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.log.Write(line)
}

// TestHealthyStartAndStop uses loopback, and stops its members at any stage of their start.
func TestHealthyStartAndStop(t *testing.T) {
	for i, lifetime := range []time.Duration{0, time.Millisecond, 10 * time.Millisecond, 100 * time.Millisecond, time.Second} {
		for _, tt := range []struct{ leaves, together bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
			t.Run(fmt.Sprintf("%v,%+v", lifetime, tt), func(t *testing.T) {
				t.Parallel()
				app := new(quietApp)
				app.NumNodes, app.RetransmitMult = func() int { return 4 }, 4
				var all []*memberlist.Memberlist
				for n := range 4 {
					conf := memberlist.DefaultLocalConfig()
					conf.Name, conf.BindAddr, conf.BindPort, conf.Delegate = fmt.Sprint("n", n), "127.0.0.1", 0, app
					conf.Label, conf.Logger = t.Name(), log.New(app, conf.Name+" ", 0)
					if i%2 == 0 {
						conf.SecretKey = []byte("0123456789abcdef")
					}
					l, err := memberlist.CreateWithOptions(conf, &memberlist.Options{Mode: memberlist.ModeBridge})
					if err != nil {
						t.Fatal(err)
					}
					all = append(all, l)
					if n > 0 {
						if _, err := l.Join([]string{all[0].LocalNode().Address()}); err != nil {
							t.Error(err)
						}
					}
				}
				time.Sleep(lifetime)
				var wg sync.WaitGroup
				for n, l := range all {
					app.QueueBroadcast(broadcast(fmt.Sprint("farewell ", n)))
					wg.Go(func() {
						if tt.leaves {
							_ = l.Leave(time.Second) // memberlist times out if the others have stopped
						}
						if err := l.Shutdown(); err != nil {
							t.Error(err)
						}
					})
					if !tt.together {
						wg.Wait()
					}
				}
				wg.Wait()
				app.mu.Lock()
				defer app.mu.Unlock()
				for line := range strings.Lines(app.log.String()) {
					if strings.Contains(line, "[WARN] memberlist: grapevine") {
						t.Error(line)
					}
				}
			})
		}
	}
}
