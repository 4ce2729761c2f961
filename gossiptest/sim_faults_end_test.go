package gossiptest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// writer is an application that writes occasionally.
func writer(h *Host) appFunc {
	return func(ctx context.Context) error {
		ticker := time.NewTicker(100 * time.Millisecond)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-ticker.C:
			}
			if err := h.Store().Put(ctx, "k", []byte("v")); err != nil && ctx.Err() == nil {
				return err
			}
		}
	}
}

// TestHostsStopDespitePause checks that hosts stop at the end of a run even if a pause is in effect or is
// scheduled.
func TestHostsStopDespitePause(t *testing.T) {
	Run(t, func(s *Sim) {
		NewCluster(s, 3, writer)
		s.Faults(
			fault.Fault{Kind: fault.Pause, At: time.Second, For: time.Hour, Nodes: []int{0}},
			fault.Fault{Kind: fault.Pause, At: 3 * time.Second, For: time.Hour, Nodes: []int{1, 2}},
		)
		s.RunFor(3*time.Second - 1)
	})
}

// TestClusterAddedDuringPartition checks that hosts added during a partition are on the side that
// the fault does not name.
func TestClusterAddedDuringPartition(t *testing.T) {
	Run(t, func(s *Sim) {
		c := NewCluster(s, 2, newIdle)
		s.Faults(fault.Fault{Kind: fault.Partition, For: time.Minute, Nodes: []int{0}})
		s.RunFor(time.Second)
		d := NewCluster(s, 1, newIdle)
		for i, reached := range []bool{false, true} {
			l, err := d.Host(0).Transport().Dial(s.Context(), c.Host(i).Transport().Addr())
			if (err == nil) != reached {
				s.Errorf("dial from a new host to n%d while n0 is cut off: error %v, want success: %v", i, err, reached)
			}
			if err == nil {
				l.Close()
			}
		}
	})
}

// TestFaultsDoNotRestartStoppedHosts checks that a host stopped by the test stays down until the
// test starts it, whatever faults begin or end.
func TestFaultsDoNotRestartStoppedHosts(t *testing.T) {
	end := map[string]func(c *Cluster[appFunc]) error{
		"Crash": func(c *Cluster[appFunc]) error { c.Crash(0); return nil },
		"Stop":  func(c *Cluster[appFunc]) error { return c.Stop(0) },
	}
	for name, end := range end {
		for _, during := range []bool{false, true} {
			for _, k := range []fault.Kind{fault.Crash, fault.Wipe, fault.Silence, fault.Restart} {
				t.Run(fmt.Sprintf("%s %v during=%v", name, k, during), func(t *testing.T) {
					attempts(t, 2, func(s *Sim) {
						c := NewCluster(s, 2, newIdle)
						f := fault.Fault{Kind: k, At: faultAt, For: faultFor, Nodes: []int{0}}
						if k == fault.Restart {
							f.For = 0
						}
						s.Faults(f)
						at := time.Second
						if during {
							at = faultAt + time.Second
						}
						s.RunFor(at)
						if err := end(c); err != nil {
							s.Fatal(err)
						}
						s.RunFor(10 * time.Second)
						if c.Up(0) {
							s.Errorf("after the end of the fault the host is up")
						}
						c.Start(0)
						s.Faults(fault.Fault{Kind: fault.Crash, At: s.Now() + time.Second, For: time.Second, Nodes: []int{0}})
						s.RunFor(time.Second)
						if c.Up(0) {
							s.Errorf("a fault does not crash the restarted host")
						}
						s.RunFor(time.Second)
						if !c.Up(0) {
							s.Errorf("the restarted host stays down after the end of a fault")
						}
					})
				})
			}
		}
	}
}

// TestSilenceOfHostThatIsDown checks that a host that is down refuses dials and that a silenced host ignores them,
// even if it was down before the silence or stays down after it.
func TestSilenceOfHostThatIsDown(t *testing.T) {
	down := func(k fault.Kind, from, to time.Duration) fault.Fault {
		return fault.Fault{Kind: k, At: from * time.Second, For: (to - from) * time.Second, Nodes: []int{1}}
	}
	for _, tt := range []struct {
		faults fault.Schedule
		want   string // results of dials at 0.5 s, 10.5 s and so on
	}{
		{fault.Schedule{down(fault.Crash, 10, 50), down(fault.Silence, 20, 30)}, "through refused silent refused refused through"},
		{fault.Schedule{down(fault.Silence, 10, 30), down(fault.Crash, 20, 50)}, "through silent silent refused refused through"},
		{fault.Schedule{down(fault.Silence, 10, 30), down(fault.Silence, 20, 50)}, "through silent silent silent silent through"},
		{fault.Schedule{down(fault.Crash, 10, 20), down(fault.Silence, 10, 50)}, "through silent silent silent silent through"},
	} {
		attempts(t, 2, func(s *Sim) {
			c := NewCluster(s, 2, newIdle)
			s.Faults(tt.faults...)
			var got []string
			for i := range 6 {
				s.RunFor(time.Duration(i)*10*time.Second + time.Second/2 - s.Now())
				begin := s.Now()
				l, err := c.Host(0).Transport().Dial(s.Context(), addrOf(1))
				switch {
				case err == nil:
					got = append(got, "through")
					l.Close()
				case s.Now()-begin < time.Second/2:
					got = append(got, "refused")
				default:
					got = append(got, "silent")
				}
			}
			if got := strings.Join(got, " "); got != tt.want {
				s.Errorf("%v%s, want %s", tt.faults, got, tt.want)
			}
		})
	}
}

// TestManyOneWayFaults checks that more one-way faults may be active at once than a machine word
// has bits.
func TestManyOneWayFaults(t *testing.T) {
	Run(t, func(s *Sim) {
		c := NewCluster(s, 2, newIdle)
		for range 100 {
			s.Faults(fault.Fault{Kind: fault.OneWay, For: time.Minute, Nodes: []int{1}, To: []int{1}})
		}
		s.Faults(fault.Fault{Kind: fault.OneWay, For: time.Minute, Nodes: []int{0}, To: []int{1}})
		s.RunFor(time.Second)
		if l, err := c.Host(0).Transport().Dial(s.Context(), addrOf(1)); err == nil {
			l.Close()
			s.Errorf("a dial succeeds across the last of 101 one-way cuts")
		}
	})
}
