//go:build unix

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// releasedService returns the binary of this service in an earlier release.
func releasedService(t *testing.T, release int) string {
	dir := os.Getenv("GRAPEVINE_SERVICES")
	if dir == "" {
		t.Skip("needs the binaries of earlier releases; run .ci/full presence_mixed flag_upgrades")
	}
	return filepath.Join(dir, fmt.Sprint("service", release))
}

// TestFlagsThroughUpgrades replaces three pods of an earlier release one at a time, and then rolls back. After each step,
// every pod must confirm a flag on all three, and read it, without an operator.
func TestFlagsThroughUpgrades(t *testing.T) {
	for name, replace := range map[string]func(*cluster, *pod){
		"new names": func(c *cluster, p *pod) {
			c.start()
			c.stop(p)
		},
		"same names": func(c *cluster, p *pod) {
			c.stop(p)
			c.admit(c.launchAs(p.name))
		},
		"same names after kill -9": func(c *cluster, p *pod) {
			c.kill(p)
			c.admit(c.launchAs(p.name))
		},
	} {
		for _, release := range []int{7, 8} {
			t.Run(fmt.Sprintf("release %d, %s", release, name), func(t *testing.T) {
				old := releasedService(t, release)
				c := newCluster(t)
				c.binary = old
				for range 3 {
					c.start()
				}
				for _, c.binary = range []string{"", old} {
					for _, p := range slices.Clone(c.listed) {
						replace(c, p)
						c.checkFlags(release, old)
					}
				}
			})
		}
	}
}

// checkFlags sets a flag on each pod, and reads it on all. Some pods run the given release, whose binary is old.
func (c *cluster) checkFlags(release int, old string) {
	c.t.Helper()
	current := 0
	for _, p := range c.listed {
		if p.cmd.Path != old {
			current++
		}
	}
	for _, writer := range c.listed {
		value := fmt.Sprint(writer.name, "-of-", len(c.started))
		c.expect(writer, "PUT", "/flags/beta/"+value, "confirmed by 3")
		for _, reader := range c.listed {
			if got, err := c.request("GET", reader.url+"/flags/beta"); got != value {
				c.t.Errorf("the flag on %s after its confirmation = %q, %v, want %s", reader.name, got, err, value)
			}
			want := value
			if release == 7 && current == 1 && reader.cmd.Path != old { // Release 7 cannot answer a fresh read.
				want = "1 instances have answered, want 2"
			}
			c.expect(reader, "GET", "/flags/beta?fresh", want)
		}
	}
}

func TestFormerInstancesAreRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := gossiptest.NewNetwork(nil, nil)
		old := gossiptest.StartNode(t, network, grapevine.Config{Name: "old"})
		oldKey, ownKey := fmt.Sprint(rollPrefix, old.GetNodeID()), fmt.Sprint(rollPrefix, gossip.MakeNodeID("new"))
		if err := errors.Join(old.Put(t.Context(), oldKey, nil, nil), old.Put(t.Context(), ownKey, nil, nil)); err != nil {
			t.Fatal(err)
		}
		node := gossiptest.StartNode(t, network, grapevine.Config{Name: "new"})
		go removeFormerInstances(node)
		wantRoll := func(when string, want ...string) {
			t.Helper()
			time.Sleep(5 * time.Second)
			var got []string
			for key := range node.Infos(rollPrefix) {
				got = append(got, key)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s, the roll is %v, want %v", when, got, want)
			}
		}

		wantRoll("while the old instance runs", oldKey)
		if err := old.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantRoll("after it has left")
	})
}
