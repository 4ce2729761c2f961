//go:build unix

package main

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// TestUpgradeFromRelease replaces three daemons of -released one at a time, with the flags of that release's templates, while
// all of them take writes. It then restarts the whole cluster from its stores. "make servers ONLY=gossipd_clients" runs it.
func TestUpgradeFromRelease(t *testing.T) {
	if *releasedBinary == "" {
		t.Skip("requires -released")
	}
	t.Parallel()
	addrs, keys := freeAddrs(t), write(t, t.TempDir(), "shared.key", testKey)
	var nodes []*process
	for i, name := range []string{"a", "b", "c"} {
		p := newProcess(t, name, "--cluster=test", "--name="+name, "--listen="+addrs[i],
			"--seeds="+strings.Join(addrs, ","), "--shared-keys="+keys, "--store="+t.TempDir())
		p.binary = *releasedBinary
		nodes = append(nodes, p)
	}
	formCluster(t, nodes, "gossipd", "check")

	written := []string{"color"}
	writeEverywhere := func() {
		for _, p := range nodes {
			written = append(written, fmt.Sprint("config:", len(written)))
			p.want("", "put", written[len(written)-1], "v")
		}
	}
	stop := func(p *process) {
		if code := p.stop(syscall.SIGTERM); code != 0 {
			t.Errorf("%s exits with status %d, want 0", p.name, code)
		}
	}
	nodes[0].want("", "put", "config:revoked", "v", "--stored")
	nodes[0].want("", "delete", "config:revoked")
	for _, p := range nodes {
		writeEverywhere()
		stop(p)
		p.binary = ""
		p.start()
		p.want("ready", "check", "--wait=1m")
	}
	writeEverywhere()

	for _, p := range nodes {
		stop(p)
	}
	for _, p := range nodes {
		p.start()
	}
	slices.Sort(written)
	for _, p := range nodes {
		p.want("ready", "check", "--wait=1m")
		if got, _ := p.run("list", "--keys-only"); !slices.Equal(strings.Fields(got), written) {
			t.Errorf("%s has the keys %q, want %q", p.name, strings.Fields(got), written)
		}
	}
}
