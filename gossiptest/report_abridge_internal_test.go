package gossiptest

import (
	"fmt"
	"strings"
	"testing"
)

func TestOldestStackIsKept(t *testing.T) {
	var dump strings.Builder
	for id := 20; id >= 9; id-- {
		fmt.Fprintf(&dump, "goroutine %d [select]:\nmain.f%[1]d(0x1)\n\t/src/main.go:%[1]d +0x1\n\n", id)
	}
	if got, want := foldStacks(dump.String()), "goroutine 9 [select]:\n  main.f9 main.go:9\n"; !strings.HasPrefix(got, want) {
		t.Errorf("foldStacks() = %q, want it to begin with %q", got, want)
	}
}
