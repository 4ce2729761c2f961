package comparetest

import (
	"os"
	"runtime"
	"testing"
	"time"
)

// TestMemory reports the memory of an idle member in a cluster of 100.
func TestMemory(t *testing.T) {
	if os.Getenv("GRAPEVINE_FULL") == "" {
		t.Skip("a measurement that takes a minute: set GRAPEVINE_FULL=1")
	}
	inUse := func() int {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc + m.StackInuse)
	}
	const members = 100
	p, b := both(t, 1, func(w *world) int {
		before := inUse()
		w.cluster("a", members)
		time.Sleep(5 * time.Second)
		return (inUse() - before) / members / 1000
	})
	t.Logf("memberlist: %d kB; bridge: %d kB", p[0], b[0])
	if b[0] > 1000 {
		t.Error("a bridge needs more than 1 MB")
	}
}
