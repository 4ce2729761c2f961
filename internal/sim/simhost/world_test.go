package simhost_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

const ms = time.Millisecond

// inWorld runs f in a world whose hosts are all down.
func inWorld(t *testing.T, hosts int, seed uint64, f func(w *simhost.World)) (log *simhost.Log) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := simhost.New(simhost.Options{
			Net: simnet.Options{
				Hosts: hosts, Seed: seed, Explore: seed%2 == 0,
				Model: simnet.Model{Latency: 10 * ms, Jitter: 0.1, DialTimeout: time.Second},
			},
			MaxFrame: 1 << 20, MaxSteps: 1 << 24,
			Seeds: func() []int { return []int{0} },
		})
		if err := w.Run(func() { f(w) }); err != nil {
			t.Error(err)
		}
		log = w.Log()
	})
	return log
}

// TestEcho lets one host call and the other echo, until the caller closes the link.
func TestEcho(t *testing.T) {
	var got []string
	inWorld(t, 2, 1, func(w *simhost.World) {
		server := w.Host(0).Start(func(r *simhost.Run) error {
			l, err := r.Transport().Accept()
			if err != nil {
				return err
			}
			for {
				frame, err := l.Recv()
				if err != nil {
					return err
				}
				if err := l.Send(append([]byte("echo "), frame...)); err != nil {
					return err
				}
			}
		})
		client := w.Host(1).Start(func(r *simhost.Run) error {
			l, err := r.Transport().Dial(r.Context(), simhost.Addr(0))
			if err != nil {
				return err
			}
			for i := range 3 {
				if err := l.Send(fmt.Append(nil, i)); err != nil {
					return err
				}
				frame, err := l.Recv()
				if err != nil {
					return err
				}
				got = append(got, string(frame))
			}
			return l.Close()
		})
		<-client.Done()
		<-server.Done()
		if _, err := server.Ended(); !errors.Is(err, transport.ErrClosed) {
			t.Errorf("the server ends with %v, want transport.ErrClosed", err)
		}
		client.Halt()
		server.Halt()
	})
	if fmt.Sprint(got) != "[echo 0 echo 1 echo 2]" {
		t.Errorf("got %q", got)
	}
}

func TestStoreSurvivesCrash(t *testing.T) {
	inWorld(t, 1, 1, func(w *simhost.World) {
		h := w.Host(0)
		first := h.Start(func(r *simhost.Run) error {
			if err := r.Store().Put(r.Context(), "k", []byte("v")); err != nil {
				return err
			}
			<-r.Context().Done()
			return r.Store().Put(context.Background(), "k", []byte("after the crash"))
		})
		w.Sleep(ms)
		first.Crash(false)
		second := h.Start(func(r *simhost.Run) error {
			v, err := r.Store().Get(r.Context(), "k")
			if err != nil || string(v) != "v" {
				t.Errorf("after the crash: %q, %v", v, err)
			}
			if _, err := r.Store().Get(r.Context(), "other"); !errors.Is(err, storage.ErrNotFound) {
				t.Errorf("Get of a missing key: %v", err)
			}
			return nil
		})
		<-second.Done()
		<-first.Done()
		second.Halt()
	})
}

// TestSleepAfterUnknownSleep checks that Sleep is exact after a time.Sleep, which the world cannot
// observe, even while a much later event is queued.
func TestSleepAfterUnknownSleep(t *testing.T) {
	inWorld(t, 1, 1, func(w *simhost.World) {
		for range 2 {
			time.Sleep(time.Second) // unknown to the world
			begin := w.Now()
			w.Sleep(time.Second)
			if got, want := w.Now()-begin, time.Second; got != want {
				t.Errorf("Sleep returns after %v, want %v", got, want)
			}
			w.After(time.Hour, func() {})
		}
	})
}

// TestHostWhileGrowing calls Host while another goroutine adds hosts, for the race detector.
func TestHostWhileGrowing(t *testing.T) {
	inWorld(t, 1, 1, func(w *simhost.World) {
		go func() { w.Host(0) }()
		w.Grow(1, nil)
	})
}

// TestSleepForDays checks that a test may be in time.Sleep while nothing happens for days.
func TestSleepForDays(t *testing.T) {
	for _, d := range []time.Duration{24 * time.Hour, 60 * time.Hour} {
		inWorld(t, 1, 1, func(*simhost.World) { time.Sleep(d) })
	}
}

// TestSleepAmongManyGoroutines checks that the World finds a test in time.Sleep among 2 MiB of stacks.
func TestSleepAmongManyGoroutines(t *testing.T) {
	var wg sync.WaitGroup
	defer wg.Wait()
	end := make(chan struct{})
	defer close(end)
	var deep func(n int)
	deep = func(n int) {
		if n == 0 {
			<-end
			return
		}
		deep(n - 1)
	}
	for range 200 {
		wg.Go(func() { deep(100) })
	}
	inWorld(t, 1, 1, func(w *simhost.World) {
		w.SetMaxSteps(1000)
		for i := range 150 {
			w.After(time.Duration(i)*ms, func() {})
		}
		time.Sleep(time.Second)
	})
}
