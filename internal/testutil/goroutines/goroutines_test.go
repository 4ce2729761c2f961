package goroutines

import (
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

// TestTopFunction checks which function of a stack trace is chosen to identify a goroutine.
func TestTopFunction(t *testing.T) {
	const file = ")\n\t/home/me/file.go:7 +0x1\n"
	build, _ := debug.ReadBuildInfo()
	isTrimmed := slices.Contains(build.Settings, debug.BuildSetting{Key: "-trimpath", Value: "true"})
	for _, tt := range []struct{ stack, pkg, name string }{
		{"demo/store.(*Store).wait(0x1, {0x2, 0x3}" + file, "demo/store", "store.(*Store).wait"},
		{"go.etcd.io/raft/v3.(*node).run(0x1" + file, "go.etcd.io/raft/v3", "raft.(*node).run"},
		{"github.com/grapevine-go/grapevine/gossip.(*Gossip).Run(0x1" + file + "demo.main(" + file, "demo", "demo.main"},
		{"created by demo.main(" + file, "", ""},
		{Own(), "", ""},
	} {
		if isTrimmed && strings.HasPrefix(tt.pkg, "demo") { // see IsStandard
			tt.pkg, tt.name = "", ""
		}
		if pkg, name := TopFunction(tt.stack); pkg != tt.pkg || name != tt.name {
			t.Errorf("%q, %q, want %q, %q for\n%s", pkg, name, tt.pkg, tt.name, tt.stack)
		}
	}
}
