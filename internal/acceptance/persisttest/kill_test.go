package persisttest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// TestKilledProcesses repeatedly kills all processes of a cluster and restarts them, each time with one clock off
// by up to an hour. A client reads, updates and deletes on each node as soon as it responds. No persisted entry may
// be missing, every new write must win, and a banned node must receive nothing. GRAPEVINE_KILLS sets
// the number of rounds and the seed, as in "200,1".
func TestKilledProcesses(t *testing.T) {
	shortrun.Skip(t, "starts and kills real processes")
	const nodes = 5 // the last node is banned
	rounds, seed := 2, uint64(1)
	if text := os.Getenv("GRAPEVINE_KILLS"); text != "" {
		if _, err := fmt.Sscanf(text, "%d,%d", &rounds, &seed); err != nil {
			t.Fatalf("GRAPEVINE_KILLS=%s: %v, want rounds and a seed, as in 200,1", text, err)
		}
	}
	t.Logf("GRAPEVINE_KILLS=%d,%d", rounds, seed)
	dir, rng := t.TempDir(), rand.New(rand.NewPCG(seed, 1))
	own := func(i int, what string) string { return fmt.Sprint("kept:", what, ":", i) }
	for round := range rounds + 1 {
		var addrs []string
		var all []*childNode
		off := rng.IntN(nodes - 1)
		for i := range nodes {
			ahead := time.Duration(0)
			if i == off {
				ahead = time.Duration(rng.Int64N(int64(2*time.Hour))) - time.Hour
			}
			k := startChildNode(t, i+1, filepath.Join(dir, strconv.Itoa(i+1)), ahead, addrs)
			addrs = append(addrs, k.line(t))
			all = append(all, k)
			if i == nodes-1 {
				break
			}
			if round > 0 {
				for what, want := range map[string]string{"changed": strconv.Itoa(round - 1), "old": "nothing", "new": strconv.Itoa(round - 1)} {
					if got := k.ask(t, "get", own(i, what)); got != want {
						t.Errorf("round %d: node %d, %v ahead, answers %q for %s, want %q as before the kill", round, i+1, ahead, got, own(i, what), want)
					}
				}
			}
			k.ask(t, "put", own(i, "changed"), round)
			k.ask(t, "put", own(i, "new"), round)
			k.ask(t, "put", own(i, "old"), round)
			k.ask(t, "delete", own(i, "old"))
			if i == 0 && round == 0 {
				k.ask(t, "bar", nodes)
			}
		}
		members := all[:nodes-1]
		for i, k := range members {
			for j := range members {
				for end := time.Now().Add(30 * time.Second); ; time.Sleep(5 * time.Millisecond) {
					changed, deleted := k.ask(t, "get", own(j, "changed")), k.ask(t, "get", own(j, "old"))
					if changed == strconv.Itoa(round) && deleted == "nothing" {
						break
					}
					if time.Now().After(end) {
						t.Fatalf("round %d: node %d has %q of node %d, which wrote %d, and %q of what is deleted", round, i+1, changed, j+1, round, deleted)
					}
				}
			}
			k.ask(t, "store")
		}
		if got := all[nodes-1].ask(t, "get", own(0, "changed")); got != "nothing" {
			t.Errorf("round %d: the banned node received %q", round, got)
		}
		time.Sleep(time.Duration(rng.Int64N(int64(time.Second)))) // kill at a random time
		for _, k := range all {
			if err := k.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
				t.Fatal(err)
			}
		}
		for _, k := range all {
			_ = k.cmd.Wait() // the error only reports the kill
		}
	}
}
