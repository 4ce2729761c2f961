package gossiptest

import (
	"context"
	crypto "crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// counter is an HTTP service that records its visitors and polls the other servers for theirs. It does not depend
// on gossiptest.
type counter struct {
	listener net.Listener
	client   *http.Client
	peers    []string

	mu  sync.Mutex
	all map[string]bool // names of visitors
}

func newCounter(h *Host) *counter {
	c := &counter{listener: h.Listen(), client: &http.Client{Transport: &http.Transport{DialContext: h.DialContext}, Timeout: time.Second}, all: map[string]bool{}}
	for i := range 3 {
		if i != h.Index() {
			c.peers = append(c.peers, fmt.Sprintf("http://n%d:80", i))
		}
	}
	return c
}

func (c *counter) ServeHTTP(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, c.names()) }

func (c *counter) names() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Join(slices.Sorted(maps.Keys(c.all)), " ")
}

func (c *counter) add(names ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, name := range names {
		c.all[name] = true
	}
}

func (c *counter) Run(ctx context.Context) error {
	server := &http.Server{Handler: c}
	go server.Serve(c.listener)
	defer server.Close()
	defer c.client.CloseIdleConnections()
	for ctx.Err() == nil {
		for _, peer := range c.peers {
			if r, err := c.client.Get(peer); err == nil {
				b, _ := io.ReadAll(r.Body)
				r.Body.Close()
				c.add(strings.Fields(string(b))...)
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
	return nil
}

// TestHTTPInRun checks that Run shrinks the failure of an HTTP service to the fault that causes it.
func TestHTTPInRun(t *testing.T) {
	if testing.Short() {
		t.Skip("shrinks the failure of an HTTP service")
	}
	text := failing(t, func(s *Sim) {
		c := NewCluster(s, 3, newCounter)
		s.Chaos(fault.Chaos{Count: 6, Within: 20 * time.Second, Kinds: []fault.Kind{fault.Slow, fault.Loss, fault.OneWay}})
		s.Faults(fault.Fault{Kind: fault.Crash, At: 10*time.Second + 1, For: time.Second, Nodes: []int{1}})
		s.At(10*time.Second, func() { c.App(1).add("a") })
		s.RunFor(30 * time.Second)
		c.Converged(10*time.Second, func(c *counter) any { return c.names() })
		if c.App(0).names() != "a" {
			s.Errorf("the visitor is lost")
		}
	})
	for _, part := range []string{"the visitor is lost", "(1 of 7 kept", "crash at 10.000000001s for 10ms nodes 1"} {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
}

// TestGlobalRandomness checks that a seed reproduces the values of the global random sources, even if the test
// changes GODEBUG.
func TestGlobalRandomness(t *testing.T) {
	var drawn []string
	attempts(t, 1, func(*Sim) { drawn = append(drawn, fmt.Sprint(rand.Int63(), " ", crypto.Text())) })
	t.Setenv("GODEBUG", "http2client=0")
	attempts(t, 2, func(*Sim) { drawn = append(drawn, fmt.Sprint(rand.Int63(), " ", crypto.Text())) })
	if drawn[0] != drawn[1] || drawn[1] == drawn[2] {
		t.Errorf("seeds 0, 0 and 1 give %q", drawn)
	}
}

// TestAcceptAfterCrash checks that, after a crash, Accept fails only once the application has closed its listener
// or returned. Some servers exit the process if Accept fails unexpectedly.
func TestAcceptAfterCrash(t *testing.T) {
	for _, closes := range []bool{true, false} {
		var accepted, ended time.Duration
		attempts(t, 1, func(s *Sim) {
			c := NewCluster(s, 1, func(h *Host) appFunc {
				return func(ctx context.Context) error {
					l := h.Listen()
					go func() {
						if _, err := l.Accept(); !errors.Is(err, net.ErrClosed) {
							s.Errorf("Accept: %v, want net.ErrClosed", err)
						}
						accepted = s.Now()
					}()
					<-ctx.Done()
					time.Sleep(time.Second)
					if closes {
						l.Close()
						time.Sleep(time.Second)
					}
					ended = s.Now()
					return nil
				}
			})
			s.RunFor(time.Second)
			c.Crash(0)
			s.RunFor(5 * time.Second)
		})
		if accepted != 2*time.Second || closes == (ended == accepted) {
			t.Errorf("closes %v: Accept returns at %v, and Run at %v", closes, accepted, ended)
		}
	}
}

// TestMessagesWithConns checks that a host can use connections and messages together.
func TestMessagesWithConns(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		got := make(chan string, 2)
		c := NewCluster(s, 2, func(h *Host) appFunc {
			l := h.Listen()
			return func(ctx context.Context) error {
				go func() {
					defer l.Close()
					for _, m := range h.Receive(ctx) {
						got <- string(m)
					}
				}()
				for {
					c, err := l.Accept()
					if err != nil {
						return nil
					}
					b, _ := io.ReadAll(c)
					c.Close()
					got <- string(b)
				}
			}
		})
		conn, err := c.Host(0).DialContext(s.Context(), "tcp", "n1:80")
		if err != nil {
			s.Fatal(err)
		}
		io.WriteString(conn, "stream")
		conn.Close()
		s.RunFor(time.Second)
		c.Host(0).Send(1, []byte("message"))
		s.RunFor(time.Second)
		if len(got) != 2 || <-got != "stream" || <-got != "message" {
			s.Errorf("n1 has not received a stream and a message")
		}
	})
}

// TestLateTimers checks that goroutines that exit minutes after the run are not reported as leaks.
func TestLateTimers(t *testing.T) {
	attempts(t, 1, func(s *Sim) {
		NewCluster(s, 1, func(*Host) appFunc {
			return func(ctx context.Context) error {
				go time.Sleep(5 * time.Minute)
				<-ctx.Done()
				time.Sleep(30 * time.Second)
				return nil
			}
		})
		s.RunFor(time.Second)
	})
}

// TestLogsOfPassingRuns checks that go test -v shows the logs of runs that pass.
func TestLogsOfPassingRuns(t *testing.T) {
	const child = "GOSSIPTEST_LOGS"
	if os.Getenv(child) != "" {
		RunSeeds(t, 1, func(s *Sim) { s.Logf("of interest") })
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", childTimeout)
	cmd.Env = append(os.Environ(), child+"=1")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), " passes:\n          0s: of interest\n") {
		t.Errorf("%v:\n%s", err, out)
	}
}

// TestPoolsAreEmptied checks that a run with connections does not get channels that an earlier run left in a
// sync.Pool, as HTTP/2 does. Such a channel belongs to another bubble and cannot be used.
func TestPoolsAreEmptied(t *testing.T) {
	var pool sync.Pool
	attempts(t, 3, func(s *Sim) {
		NewCluster(s, 1, func(h *Host) appFunc {
			defer h.Listen().Close()
			if c, ok := pool.Get().(chan int); ok {
				s.Errorf("the pool has a channel of an earlier run: %v", c)
			}
			pool.Put(make(chan int))
			return func(ctx context.Context) error { <-ctx.Done(); return nil }
		})
	})
}

// reader reads on host 0 from a connection to host 1, which never writes.
type reader struct{ *Host }

func (r reader) Run(ctx context.Context) error {
	if r.Index() == 1 {
		l := r.Listen()
		defer l.Close()
		<-ctx.Done()
		return nil
	}
	time.Sleep(time.Second)
	c, err := r.DialContext(ctx, "tcp", "n1")
	if err != nil {
		return err
	}
	_, err = c.Read(make([]byte, 1))
	r.Sim().Logf("the read ends: %v", errors.Is(err, syscall.ECONNRESET))
	<-ctx.Done()
	return nil
}

// TestSilenceEndsRead silences a host while another host reads from it. As with TCP keepalives, the read fails soon
// after the host restarts, or otherwise after several minutes.
func TestSilenceEndsRead(t *testing.T) {
	for silent, want := range map[time.Duration]time.Duration{2 * time.Second: 20 * time.Second, time.Hour: 3 * time.Minute} {
		Run(t, func(s *Sim) {
			NewCluster(s, 2, func(h *Host) reader { return reader{h} })
			s.Faults(fault.Fault{Kind: fault.Silence, At: 5 * time.Second, For: silent, Nodes: []int{1}})
			s.RunFor(want + 5*time.Second)
			s.mu.Lock()
			logs := fmt.Sprint(s.logs)
			s.mu.Unlock()
			if !strings.Contains(logs, "the read ends: true") {
				s.Errorf("%v after a silence of %v, the other host still reads", want, silent)
			}
		})
	}
}

// TestHungRunShowsItsStack checks that the report shows the stack of a host that does not stop because it is
// blocked in a read.
func TestHungRunShowsItsStack(t *testing.T) {
	text := failing(t, func(s *Sim) {
		NewCluster(s, 2, func(h *Host) reader { return reader{h} })
		s.RunFor(5 * time.Second)
	})
	if !strings.Contains(text, "did not return within") || !strings.Contains(text, "reader.Run") {
		t.Errorf("the failure does not show where the host waits:\n%s", text)
	}
}
