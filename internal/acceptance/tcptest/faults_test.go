package tcptest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

type idle struct{}

func (idle) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

func newHosts(s *gossiptest.Sim, n int) *gossiptest.Cluster[idle] {
	return gossiptest.NewCluster(s, n, func(*gossiptest.Host) idle { return idle{} })
}

// connect returns the ends of a new connection at hosts 0 and 1.
func connect(s *gossiptest.Sim, c *gossiptest.Cluster[idle]) (a, b net.Conn) {
	l := c.Host(1).ListenPort(80)
	defer l.Close()
	a, err := c.Host(0).DialContext(s.Context(), "tcp", l.Addr().String())
	if err == nil {
		b, err = l.Accept()
	}
	if err != nil {
		s.Fatal(err)
	}
	return a, b
}

// TestDefaults checks what does not need StrictTCP.
func TestDefaults(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newHosts(s, 4)
		a, b := connect(s, c)
		if got := a.RemoteAddr().String(); got != "n1:80" {
			s.Errorf("RemoteAddr() = %s, want n1:80", got)
		}
		a.(interface{ CloseWrite() error }).CloseWrite()
		if _, err := b.Read(make([]byte, 1)); err != io.EOF {
			s.Errorf("Read after CloseWrite: %v, want io.EOF", err)
		}
		c.Crash(2)
		s.Faults(fault.Fault{Kind: fault.Silence, At: s.Now(), For: time.Minute, Nodes: []int{3}})
		s.RunFor(time.Second)
		for address, want := range map[string]error{"n2:80": syscall.ECONNREFUSED, "n3:80": syscall.ETIMEDOUT, "n4:80": syscall.EHOSTUNREACH} {
			if _, err := c.Host(0).DialContext(s.Context(), "tcp", address); !errors.Is(err, want) {
				s.Errorf("dial %s: %v, want %v", address, err, want)
			}
		}
	})
}

// TestCut writes before, during and after a partition, and closes the connection during or after it.
func TestCut(t *testing.T) {
	for _, tc := range []struct {
		strict bool
		cut    time.Duration
		want   error
	}{
		{false, 10 * time.Millisecond, syscall.ECONNRESET},
		{true, 10 * time.Millisecond, nil},
		{true, time.Minute, nil},
		{true, 20 * time.Minute, syscall.ECONNRESET},
	} {
		t.Run(fmt.Sprint(tc.strict, ",", tc.cut), func(t *testing.T) {
			gossiptest.RunSeeds(t, 3, func(s *gossiptest.Sim) {
				c := newHosts(s, 2)
				a, b := connect(s, c)
				if tc.strict {
					s.StrictTCP()
				}
				f := fault.Fault{Kind: fault.Partition, At: s.Now() + 5*time.Millisecond, For: tc.cut, Nodes: []int{0}}
				s.Faults(f)
				want := ""
				for i := range 30 {
					fmt.Fprint(a, i, " ")
					want += fmt.Sprint(i, " ")
					s.RunFor(time.Millisecond)
				}
				a.Close()
				got, err := io.ReadAll(b)
				if !errors.Is(err, tc.want) || err == nil && string(got) != want {
					s.Errorf("read %q, %v, want %v", got, err, tc.want)
				}
				if late := s.Now() - f.End(); late < 0 || late > 1600*time.Millisecond {
					s.Errorf("the read ends %v after the partition, want 0 to 1.6s", late)
				}
			})
		})
	}
}

// TestBoundaries checks that writes at different times are split, and that consecutive writes are merged.
func TestBoundaries(t *testing.T) {
	for _, strict := range []bool{false, true} {
		gossiptest.RunSeeds(t, 2, func(s *gossiptest.Sim) {
			a, b := connect(s, newHosts(s, 2))
			if strict {
				s.StrictTCP()
			}
			go func() {
				defer a.Close()
				for range 100 {
					a.Write(make([]byte, 10))
					s.RunFor(0)
					a.Write(make([]byte, 10))
					s.RunFor(time.Second)
				}
			}()
			short, long := 0, 0
			for total := 0; total < 2000; {
				n, err := b.Read(make([]byte, 100))
				total += n
				if err != nil {
					s.Fatal(err)
				} else if n < 10 {
					short++
				} else if n > 10 {
					long++
				}
			}
			s.RunFor(2 * time.Second)
			if short > 0 != strict || long > 0 != strict {
				s.Errorf("strict %v: %d reads are shorter than a write, and %d longer", strict, short, long)
			}
		})
	}
}

func TestCrashWithUnreadData(t *testing.T) {
	for text, want := range map[string]error{"": io.EOF, "unread": syscall.ECONNRESET} {
		gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
			c := newHosts(s, 2)
			s.StrictTCP()
			a, _ := connect(s, c)
			io.WriteString(a, text)
			s.RunFor(time.Second)
			c.Crash(1)
			if _, err := a.Read(make([]byte, 1)); !errors.Is(err, want) {
				s.Errorf("after writing %q: %v, want %v", text, err, want)
			}
		})
	}
}

// TestCloseAfterCrash checks that a crashed process cannot reset a connection of its successor.
func TestCloseAfterCrash(t *testing.T) {
	gossiptest.RunSeeds(t, 1, func(s *gossiptest.Sim) {
		c := newHosts(s, 2)
		s.StrictTCP()
		a, old := connect(s, c)
		io.WriteString(a, "unread")
		s.RunFor(time.Second)
		c.Crash(1)
		c.Start(1)
		a, b := connect(s, c)
		old.Close()
		b.Close()
		if _, err := a.Read(make([]byte, 1)); err != io.EOF {
			s.Errorf("Read: %v, want io.EOF", err)
		}
	})
}

// TestStreamUnderChaos checks that faults of the network neither lose, repeat nor reorder the data of a stream.
func TestStreamUnderChaos(t *testing.T) {
	gossiptest.RunSeeds(t, shortrun.Size(10, 1), func(s *gossiptest.Sim) {
		a, b := connect(s, newHosts(s, 2))
		s.StrictTCP()
		s.Chaos(fault.Chaos{Count: 20, Within: 10 * time.Second, Kinds: []fault.Kind{
			fault.Partition, fault.OneWay, fault.Flap, fault.Pause, fault.Overload, fault.Slow, fault.Loss, fault.HostRate,
		}})
		want := ""
		for i := range 200 {
			fmt.Fprint(a, i, " ")
			want += fmt.Sprint(i, " ")
			s.RunFor(50 * time.Millisecond)
		}
		a.Close()
		if got, err := io.ReadAll(b); string(got) != want || err != nil {
			s.Errorf("read %q, %v, want the numbers from 0 to 199", got, err)
		}
		s.Quiet()
	})
}
