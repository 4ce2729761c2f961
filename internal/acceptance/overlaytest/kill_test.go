//go:build seeded

package overlaytest

import (
	"context"
	"iter"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// A process is an application that calls a function and then waits until it is stopped.
type process func(ctx context.Context)

func (p process) Run(ctx context.Context) error {
	p(ctx)
	<-ctx.Done()
	return nil
}

func startProcess(s *gossiptest.Sim, p process) *gossiptest.Cluster[process] {
	return gossiptest.NewCluster(s, 1, func(*gossiptest.Host) process { return p })
}

func doNothing(context.Context) {}

func onMachines(t *testing.T, seeds int, body func(s *gossiptest.Sim)) {
	t.Helper()
	gossiptest.RunSeeds(t, seeds, func(s *gossiptest.Sim) {
		s.Machines(gossiptest.MachineModel{})
		body(s)
	})
}

// TestCrashKills checks that a crashed host is not blamed for a shutdown that needs the network.
func TestCrashKills(t *testing.T) {
	onMachines(t, 2, func(s *gossiptest.Sim) {
		defer startProcess(s, doNothing).Host(0).ListenPort(80).Close()
		c := startProcess(s, func(ctx context.Context) {
			<-ctx.Done()
			for range 120 {
				if conn, err := net.Dial("tcp", "n0:80"); err == nil {
					conn.Close()
					return
				}
				time.Sleep(time.Second)
			}
		})
		c.Stop(0)
		c.Start(0)
		c.Crash(0)
	})
}

// TestKillEndsEveryWait kills goroutines in each kind of wait. Run reports any that remain as leaked.
func TestKillEndsEveryWait(t *testing.T) {
	outside := make(chan struct{})
	waits := map[string]process{
		"context":      func(ctx context.Context) { <-ctx.Done() },
		"send":         func(context.Context) { make(chan int) <- 1 },
		"nil channel":  func(context.Context) { <-(chan int)(nil) },
		"empty select": func(context.Context) { select {} },
		"sleep":        func(context.Context) { time.Sleep(3 * time.Second) },
		"long sleep":   func(context.Context) { time.Sleep(1000 * time.Hour) },
		"ticker":       func(context.Context) { <-time.Tick(3 * time.Second) },
		"select": func(context.Context) {
			select {
			case <-outside:
			case <-time.Tick(3 * time.Second):
			case make(chan int) <- 1:
			}
		},
		"mutex":      func(context.Context) { var m sync.Mutex; m.TryLock(); m.Lock() },
		"reader":     func(context.Context) { var m sync.RWMutex; m.TryLock(); m.RLock() },
		"writer":     func(context.Context) { var m sync.RWMutex; m.TryRLock(); m.Lock() },
		"cond":       func(context.Context) { var m sync.Mutex; m.Lock(); sync.NewCond(&m).Wait() },
		"wait group": func(context.Context) { var wg sync.WaitGroup; wg.Add(1); wg.Wait() },
		"iterator": func(context.Context) {
			iter.Pull(func(func(int) bool) { panic("started") })
			next, _ := iter.Pull(func(func(int) bool) { select {} })
			next()
		},
		"accept": func(context.Context) { l, _ := net.Listen("tcp", ":80"); l.Accept() },
	}
	for name, wait := range waits {
		t.Run(name, func(t *testing.T) {
			for _, kind := range []fault.Kind{fault.Crash, fault.Restart, fault.Wipe, fault.Silence, fault.PowerLoss, fault.Pause} {
				onMachines(t, 1, func(s *gossiptest.Sim) {
					c := startProcess(s, func(ctx context.Context) {
						defer s.Errorf("%v: a deferred function ran", kind)
						context.AfterFunc(ctx, func() { s.Errorf("%v: a cancellation handler ran", kind) })
						time.AfterFunc(3*time.Second, func() { s.Errorf("%v: a timer fired", kind) })
						wait(ctx)
						s.Errorf("%v: the wait returned", kind)
					})
					f := fault.Fault{Kind: kind, At: 2 * time.Second, For: time.Minute, Nodes: []int{0}}
					if kind == fault.Restart {
						f.For = 0
					}
					s.Faults(f)
					s.RunFor(4 * time.Second)
					c.Crash(0)
					s.RunFor(2 * time.Minute)
				})
			}
		})
	}
	close(outside) // throws if a dead goroutine is still in the channel's queue
}

func TestKillReleasesSharedObjects(t *testing.T) {
	onMachines(t, 20, func(s *gossiptest.Sim) {
		var (
			held, awaited, handed sync.Mutex
			read, written         sync.RWMutex
			once                  sync.Once
			group, survivors      sync.WaitGroup
		)
		cond, in, out := sync.NewCond(new(sync.Mutex)), make(chan int, 1), make(chan int)
		wait := func() { cond.L.Lock(); cond.Wait(); cond.L.Unlock() }
		awaited.Lock()
		read.RLock()
		group.Add(1)
		c := startProcess(s, func(context.Context) {
			held.Lock()
			handed.Lock()
			read.RLock()
			written.Lock()
			go awaited.Lock()
			go read.Lock()
			go once.Do(func() { select {} })
			go group.Wait()
			go wait()
			go func() { <-in }()
			go func() { out <- 1 }()
		})
		for _, f := range []func(){held.Lock, awaited.Lock, read.Lock, written.RLock, group.Wait, wait, func() { once.Do(func() {}) }} {
			survivors.Go(f)
		}
		s.RunFor(0)
		c.Crash(0)
		in <- 1
		if len(in) != 1 {
			s.Error("a dead goroutine received a value")
		}
		select {
		case <-out:
			s.Error("a dead goroutine sent a value")
		default:
		}
		handed.Unlock()
		awaited.Unlock()
		read.RUnlock()
		group.Done()
		cond.Signal()
		survivors.Wait()
		group.Go(func() { time.Sleep(time.Second) })
		group.Wait() // panics if the dead waiter was still counted
	})
}

// TestKillWhileRunning crashes a host from one of its own goroutines, while others are changing shared data.
func TestKillWhileRunning(t *testing.T) {
	onMachines(t, 100, func(s *gossiptest.Sim) {
		s.Strict()
		var mu sync.Mutex
		var begun, finished int
		c := startProcess(s, doNothing)
		_, err := c.Ask(0, func(process) (any, error) {
			for range 8 {
				go func() {
					for range 3 {
						mu.Lock()
						begun++
						s.Failed() // takes a lock of the simulator
						finished++
						mu.Unlock()
					}
				}()
			}
			runtime.Gosched()
			c.Crash(0)
			s.Error("the host survived its own crash")
			return nil, nil
		})
		count := func() [2]int { mu.Lock(); defer mu.Unlock(); return [2]int{begun, finished} }
		before := count()
		s.RunFor(time.Second)
		if after := count(); err == nil || before != after || after[0] != after[1] {
			s.Errorf("Ask = %v; updates begun and finished: %v, later %v; want an error and equal numbers", err, before, after)
		}
		s.Sometimes("the crash interrupts the updates", before[0] > 0 && before[0] < 24)
		c.Start(0)
		if got, err := c.Ask(0, func(process) (any, error) { return count(), nil }); got != before {
			s.Errorf("after a restart, Ask = %v, %v, want %v", got, err, before)
		}
	})
}

func TestKillDuringAskAndStop(t *testing.T) {
	onMachines(t, 2, func(s *gossiptest.Sim) {
		c := startProcess(s, func(context.Context) { time.Sleep(time.Hour) })
		s.At(time.Second, func() { c.Crash(0) })
		_, err := c.Ask(0, func(process) (any, error) { time.Sleep(time.Minute); return nil, nil })
		if err == nil || s.Now() != time.Second {
			s.Errorf("Ask = %v at %v, want an error at 1s", err, s.Now())
		}
		c.Start(0)
		if _, err := c.Ask(0, func(process) (any, error) { return nil, nil }); err != nil {
			s.Errorf("after a restart, Ask = %v, want nil", err)
		}
		s.At(2*time.Second, func() { c.PowerOff(0) })
		if err := c.Stop(0); err != nil || s.Now() != 2*time.Second {
			s.Errorf("Stop = %v at %v, want nil at 2s", err, s.Now())
		}
	})
}

func TestKillFreesMemory(t *testing.T) {
	const seeds, size = 20, 4 << 20
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	before := heap()
	onMachines(t, seeds, func(s *gossiptest.Sim) {
		startProcess(s, func(context.Context) {
			data := make([]byte, size)
			time.AfterFunc(1000*time.Hour, func() { data[0]++ })
			for range time.Tick(time.Minute) {
				data[1]++
			}
		}).Crash(0)
	})
	if kept := (heap() - before) / size; kept > 2 {
		t.Errorf("the memory of %d of %d dead hosts is still in use, want at most 2", kept, seeds)
	}
}

func TestFaultsReachPackageTime(t *testing.T) {
	onMachines(t, 2, func(s *gossiptest.Sim) {
		s.Strict()
		var ticks atomic.Int32
		c := startProcess(s, func(ctx context.Context) {
			for start := time.Now(); ctx.Err() == nil; time.Sleep(time.Second) {
				ticks.Add(1)
				if d := time.Since(start); d > time.Minute {
					s.Errorf("the monotonic clock jumped by %v", d)
				}
			}
		})
		s.Faults(fault.Fault{Kind: fault.Pause, At: time.Millisecond, For: 10 * time.Second, Nodes: []int{0}},
			fault.Fault{Kind: fault.Clock, At: time.Millisecond, For: time.Minute, Nodes: []int{0}, Amount: 3600})
		s.RunFor(9 * time.Second)
		if ticks.Load() != 1 {
			s.Errorf("%d ticks during the pause, want 1", ticks.Load())
		}
		s.RunFor(2 * time.Second)
		if ticks.Load() != 2 {
			s.Errorf("%d ticks after the pause, want 2", ticks.Load())
		}
		for i, read := range []func() time.Time{
			time.Now,
			func() time.Time { return <-time.After(time.Second) },
			func() time.Time { return <-time.Tick(time.Second) },
			func() time.Time { return c.Host(0).Clock().Now() },
		} {
			now, _ := c.Ask(0, func(process) (any, error) { return read(), nil })
			if d := time.Until(now.(time.Time)); d != time.Hour {
				s.Errorf("clock %d is ahead by %v, want 1h", i, d)
			}
			c.Crash(0)
			c.Start(0)
		}
	})
}

func TestDriftMissesPackageTime(t *testing.T) {
	report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
		s.Machines(gossiptest.MachineModel{})
		s.Strict()
		startProcess(s, doNothing)
		s.Faults(fault.Fault{Kind: fault.Drift, For: time.Second, Nodes: []int{0}, Amount: 0.1})
		s.RunFor(time.Second)
	})
	if want := "package time does not drift"; !strings.Contains(report, want) {
		t.Errorf("the report lacks %q:\n%s", want, report)
	}
}

func TestKilledAppBlocksItsCaller(t *testing.T) {
	report := gossiptest.Failure(t, 1, func(s *gossiptest.Sim) {
		s.Machines(gossiptest.MachineModel{})
		requests := make(chan int)
		startProcess(s, func(context.Context) { <-requests }).Crash(0)
		select {
		case requests <- 1:
		case <-s.Context().Done():
		}
	})
	if want := "Cluster.Ask"; !strings.Contains(report, want) {
		t.Errorf("the report lacks %q:\n%s", want, report)
	}
}

// TestKillNodes checks that calls to Grapevine nodes return although their hosts are killed, and that the cluster
// recovers.
func TestKillNodes(t *testing.T) {
	for name, direct := range map[string]bool{"Ask": false, "App": true} {
		t.Run(name, func(t *testing.T) {
			onMachines(t, 5, func(s *gossiptest.Sim) {
				c := gossiptest.NewCluster(s, 3, func(h *gossiptest.Host) *grapevine.Node {
					n, err := grapevine.Start(s.Context(), grapevine.Config{Cluster: "test", Host: h})
					if err != nil {
						s.Fatal(err)
					}
					return n
				})
				s.RunFor(time.Second)
				s.Chaos(fault.Chaos{Profile: fault.Realistic, Within: 5 * time.Second})
				write := func(n *grapevine.Node) (any, error) {
					n.AddInfo("time", []byte(s.Now().String()), 0)
					err := n.Sync(context.Background())
					return nil, err
				}
				for i := range 50 {
					var err error
					s.RunFor(100 * time.Millisecond)
					if direct {
						_, err = write(c.App(i % 3))
					} else {
						_, err = c.Ask(i%3, write)
					}
					s.Sometimes("a call fails", err != nil)
				}
				s.RunFor(5 * time.Second)
				write(c.App(0))
				c.Converged(time.Minute, func(n *grapevine.Node) any { v, _ := n.GetInfo("time"); return string(v) })
			})
		})
	}
}
