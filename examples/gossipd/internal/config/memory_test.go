package config

import (
	"context"
	"log/slog"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
)

func TestMemoryHigh(t *testing.T) {
	for _, c := range []struct {
		name, group, mounted string            // the process's line in /proc/self/cgroup, and the cgroup at the mount point
		high                 map[string]string // by directory below the mount point
		want                 int64
	}{
		{"container", "0::/", "/", map[string]string{"": "4096"}, 4096},
		{"service", "0::/a.slice/g.service", "/", map[string]string{"a.slice/": "max", "a.slice/g.service/": "4096"}, 4096},
		{"lower on the slice", "0::/a.slice/g.service", "/", map[string]string{"a.slice/": "4096", "a.slice/g.service/": "8192"}, 4096},
		{"no cgroup namespace", "0::/docker/1/sub", "/docker/1", map[string]string{"sub/": "4096"}, 4096},
		{"no limit", "0::/g.service", "/", map[string]string{"g.service/": "max", "other.service/": "4096"}, 0},
		{"another cgroup is mounted", "0::/docker/12", "/docker/1", map[string]string{"": "4096"}, 0},
		{"outside the namespace", "0::/../other", "/", map[string]string{"": "4096"}, 0},
		{"version 1", "4:memory:/", "/", map[string]string{"": "4096"}, 0},
	} {
		root := fstest.MapFS{
			"proc/self/cgroup": {Data: []byte("1:name=systemd:/x\n" + c.group + "\n")},
			"proc/self/mountinfo": {Data: []byte("20 1 8:1 / / rw - ext4 /dev/sda1 rw\n" +
				"30 20 0:26 " + c.mounted + ` /sys/c\040group rw shared:4 - cgroup2 cgroup2 rw` + "\n")},
		}
		for dir, text := range c.high {
			root["sys/c group/"+dir+"memory.high"] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := memoryHigh(root); got != c.want {
			t.Errorf("%s: memoryHigh = %d, want %d", c.name, got, c.want)
		}
	}
}

// TestAddressSpace checks that the heap of a 32-bit process fits into 2 GiB, whatever memory it finds. "make modules
// ONLY=platforms" runs it on such a platform.
func TestAddressSpace(t *testing.T) {
	fits := func(m memoryLimit) bool { return 0 < m.heap && m.heap < 2<<30 }
	for _, m := range []memoryLimit{{}, limitOf(8<<30, "machine")} {
		if got := m.withinAddressSpace(32); !fits(got) {
			t.Errorf("with 32 bits, %+v becomes %+v, want less than 2 GiB", m, got)
		}
		if got := m.withinAddressSpace(64); got != m {
			t.Errorf("with 64 bits, %+v becomes %+v, want no change", m, got)
		}
	}
	if m := limitOf(256<<20, "cgroup"); m.withinAddressSpace(32) != m {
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
		s := Settings{memory: limitOf(total, "cgroup")}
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
	debug.SetMemoryLimit(before)
	if got := s.mistakes(); len(got) != 1 || got[0].setting != "GOMEMLIMIT" || !got[0].stopsWrites {
		t.Errorf("GOMEMLIMIT=256 is the mistake %+v, want one that stops writes", got)
	}
}

// TestResize changes the limit of the cgroup under a running node.
func TestResize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex // guards the variables below
		var log strings.Builder
		var total, applied int64 // a negative total cannot be read
		read := func() (memoryLimit, bool) {
			mu.Lock()
			defer mu.Unlock()
			return limitOf(max(total, 0), "cgroup"), total >= 0
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s := Settings{memory: limitOf(1000<<20, "cgroup")}
		go s.followMemoryLimit(ctx, slog.New(slog.NewTextHandler(&log, nil)), read, func(m memoryLimit) { applied = m.heap })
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
			time.Sleep(time.Minute)
			synctest.Wait()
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
		s := Settings{memory: limitOf(256<<20, "cgroup"), presence: presenceSettings{maxUsers: users}}
		s.Warn(slog.New(slog.NewTextHandler(&text, nil)))
		if strings.Contains(text.String(), "--max-users may not fit") != warns {
			t.Errorf("with %d users, the log is %q, want a warning: %t", users, &text, warns)
		}
	}
}

func TestEntryBytesIsTheLibrarysDefault(t *testing.T) {
	m := memoryLimit{heap: 1 << 30}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(m.heap))
	g, err := gossip.New(gossip.Config{Transport: stubTransport{}})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := m.entryBytes(), g.Status().BytesLimit; got != want {
		t.Errorf("entryBytes = %d, want %d", got, want)
	}
}
