package config

import (
	"context"
	"log/slog"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/platform/memlimit"
)

// TestAddressSpace checks that the heap of a 32-bit process fits into 2 GiB, whatever memory it finds. "make modules
// ONLY=platforms" runs it on such a platform.
func TestAddressSpace(t *testing.T) {
	fits := func(m memlimit.Limit) bool { return 0 < m.Heap && m.Heap < 2<<30 }
	for _, m := range []memlimit.Limit{{}, memlimit.Of(8<<30, memlimit.Machine)} {
		if got := withinAddressSpace(m, 32); !fits(got) {
			t.Errorf("with 32 bits, %+v becomes %+v, want less than 2 GiB", m, got)
		}
		if got := withinAddressSpace(m, 64); got != m {
			t.Errorf("with 64 bits, %+v becomes %+v, want no change", m, got)
		}
	}
	if m := memlimit.Of(256<<20, memlimit.Cgroup); withinAddressSpace(m, 32) != m {
		t.Errorf("with 32 bits, %+v changes", m)
	}
	t.Setenv("GOMEMLIMIT", "")
	s := Settings{memoryFlag: 8 << 30}
	s.detectMemory()
	if fits(s.memory) != (strconv.IntSize == 32) {
		t.Errorf("with %d bits, --memory=8GiB yields %+v", strconv.IntSize, s.memory)
	}
}

func TestSmallMemoryLimit(t *testing.T) {
	for total, warns := range map[int64]bool{32 << 20: true, 64 << 20: false} {
		var log strings.Builder
		s := Settings{memory: memlimit.Of(total, memlimit.Cgroup)}
		s.Warn(slog.New(slog.NewTextHandler(&log, nil)))
		if strings.Contains(log.String(), "below 64MiB") != warns {
			t.Errorf("with a limit of %d bytes, the log is %q, want a warning: %t", total, &log, warns)
		}
	}
	// The runtime has read the variable before the test. The limit is set only briefly, because it is too low to run with.
	t.Setenv("GOMEMLIMIT", "256")
	before := debug.SetMemoryLimit(256)
	s := Settings{}
	s.detectMemory()
	s.applyMemory(s.memory)
	applied := debug.SetMemoryLimit(before)
	if got := s.mistakes(); len(got) != 1 || got[0].setting != "GOMEMLIMIT" || got[0].stopsWrites {
		t.Errorf("GOMEMLIMIT=256 is the mistake %+v, want one that does not stop writes", got)
	}
	if s.memory.Source == memlimit.Runtime || applied < memlimit.Least {
		t.Errorf("with GOMEMLIMIT=256, the daemon plans with %+v, and the runtime with %d bytes, want both to ignore it", s.memory, applied)
	}
}

// TestResize changes the limit of the cgroup under a running node.
func TestResize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex // guards the variables below
		var log strings.Builder
		var total, applied int64 // a negative total cannot be read
		read := func() (memlimit.Limit, bool) {
			mu.Lock()
			defer mu.Unlock()
			return memlimit.Of(max(total, 0), memlimit.Cgroup), total >= 0
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s := Settings{memory: memlimit.Of(1000<<20, memlimit.Cgroup)}
		go s.followMemoryLimit(ctx, slog.New(slog.NewTextHandler(&log, nil)), read, func(m memlimit.Limit) { applied = m.Heap })
		for _, step := range []struct {
			total, heap int64 // in MiB
			want        string
		}{
			{1000, 0, ""}, {250, 200, "WARN msg=\"memory limit was lowered"}, {-1, 200, ""},
			{2000, 1600, "WARN msg=\"memory limit was raised"}, {1000, 800, "INFO"}, {0, 0, "was removed"},
		} {
			mu.Lock()
			total = step.total << 20
			log.Reset()
			mu.Unlock()
			synctest.Sleep(time.Minute)
			if got := log.String(); applied != step.heap<<20 || !strings.Contains(got, step.want) ||
				strings.Count(got, "\n") != min(len(step.want), 1) {
				t.Errorf("at %d MiB, the runtime's limit is %d MiB and the log is %q, want %d and %q",
					step.total, applied>>20, got, step.heap, step.want)
			}
		}
	})
}

func TestCountsBeyondTheMemory(t *testing.T) {
	for users, warns := range map[Count]bool{50_000: false, 5_000_000: true} {
		var text strings.Builder
		s := Settings{memory: memlimit.Of(256<<20, memlimit.Cgroup), presence: presenceSettings{maxUsers: users}}
		s.Warn(slog.New(slog.NewTextHandler(&text, nil)))
		if strings.Contains(text.String(), "--max-users may not fit") != warns {
			t.Errorf("with %d users, the log is %q, want a warning: %t", users, &text, warns)
		}
	}
}

func TestEntryBytesIsTheLibrarysDefault(t *testing.T) {
	m := memlimit.Limit{Heap: 1 << 30}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(m.Heap))
	g, err := gossip.New(gossip.Config{Transport: stubTransport{}})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := m.EntryBytes(), g.Status().BytesLimit; got != want {
		t.Errorf("entryBytes = %d, want %d", got, want)
	}
}
