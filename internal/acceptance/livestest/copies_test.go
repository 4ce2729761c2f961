package livestest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/storage"
)

func (f *fleet) copyDisk(i int) storage.Store {
	ctx, disk, copied := f.Context(), f.specs[i].disk, new(storage.Memory)
	keys, err := disk.List(ctx, "")
	f.must(err)
	for _, key := range keys {
		value, err := disk.Get(ctx, key)
		f.must(err)
		f.must(copied.Put(ctx, key, value))
	}
	return copied
}

// The wait for former members must not lead a copy to the original cluster.
func TestCopiedStoreWithOtherSeeds(t *testing.T) {
	live(t, hosts, "the seeds of the copy are down", func(f *fleet) {
		f.found()
		f.stop(0)
		f.specs[0].ip, f.specs[0].Seeds = ip(50), []string{ip(51)}
		f.ordered(0)
		f.RunFor(2 * time.Minute)
		if got := f.pods[1].Status().Links; len(f.pods[0].Status().Links) != 0 || len(got) != 1 {
			f.Errorf("the copy has the links %v, want none", f.pods[0].Status().Links)
		}
	})
}

// The copy keeps the descriptors of the original's members. They must not lead it there once it has stored peers of its own.
func TestPreparedCopyRestarts(t *testing.T) {
	for name, change := range inOrder(map[string]func(*spec){"bootstrapped": bootstrapped, "not bootstrapped": func(*spec) {}}) {
		live(t, fixed, name, func(f *fleet) {
			f.found()
			f.stop(0)
			staging := spec{Name: "web-0", Seeds: []string{ip(50)}, ip: ip(50), disk: f.copyDisk(0)}
			f.must(staging.disk.Delete(f.Context(), "gossip.peers"))
			first := staging
			change(&first)
			copied, other := f.launch(first), f.launch(spec{Name: "other", Seeds: staging.Seeds, ip: ip(51)})
			f.RunFor(2 * time.Second)
			copied.kill()
			other.kill()
			other.vanish()

			copied = f.start(staging)
			f.RunFor(time.Minute)
			if links := copied.Status().Links; len(links) != 0 {
				f.Errorf("the copy has the links %v, want none", links)
			}
		})
	}
}

// The copy stores a peer of its own at its first link, and then waits beside that peer for the members of the original cluster.
func TestPreparedCopyWaits(t *testing.T) {
	for _, isPeerCopied := range []bool{false, true} {
		live(t, fixed, fmt.Sprint("its peer is a copy too: ", isPeerCopied), func(f *fleet) {
			f.found()
			f.stop(0, 1)
			for i := range 2 {
				staging := spec{Name: f.specs[i].Name, Seeds: []string{ip(50), ip(51)}, ip: ip(50 + i)}
				if i == 0 || isPeerCopied {
					staging.disk = f.copyDisk(i)
					f.must(staging.disk.Delete(f.Context(), "gossip.peers"))
				}
				f.launch(staging)
			}
			f.RunFor(time.Minute)
			if links := f.pods[2].Status().Links; len(links) != 0 {
				f.Errorf("the original cluster has the links %v, want none", links)
			}
		})
	}
}

// Staging starts from a copy of a disk of production, with seeds that lead to no other node. Its stored peers lead it to
// production, where it must not stay.
func TestCopyOfRunningNodeStops(t *testing.T) {
	for _, name := range []string{"", "web-1"} {
		for _, seeds := range [][]string{{ip(50)}, nil} {
			live(t, fixed, fmt.Sprintf("Name %q, seeds %v", name, seeds), func(f *fleet) {
				f.specs[1].Name = name
				f.found()
				f.stop(1)
				staging := spec{Name: name, Seeds: seeds, ip: ip(50), disk: f.copyDisk(1)}
				f.ordered(1)
				f.RunFor(time.Minute)

				for range 2 { // its supervisor starts it again
					p := f.launch(staging)
					f.RunFor(10 * time.Second)
					p.wait(patience)
					err := p.err
					if err == nil {
						if err := p.Put(f.Context(), token, []byte("test"), nil); !errors.Is(err, gossip.ErrStopped) {
							f.Errorf("Put on the copy = %v, want ErrStopped", err)
						}
						err = p.Close()
					}
					if !errors.Is(err, gossip.ErrDuplicateNodeID) || !strings.Contains(err.Error(), "delete gossip.peers") {
						f.Errorf("the copy has ended with %v, want ErrDuplicateNodeID with advice", err)
					}
				}
				f.RunFor(time.Minute)
				for i, p := range f.pods {
					if got := p.get(token); got != "valid" || !p.isReady() {
						f.Errorf("node %d has the token %q, and CheckReady is %v, want production unharmed", i, got, p.whyNotReady())
					}
				}
			})
		}
	}
}

// The first pod of this update looks like a copy: its seeds have changed, and list only itself. That is why such a node cannot
// refuse to start.
func TestRollingChangeOfSeeds(t *testing.T) {
	ordinary(t, hosts, "the new name lists only the updated pods", prompt, func(f *fleet) {
		f.found()
		var updated []string
		for i := range 3 {
			f.stop(i)
			if i == 0 {
				f.revoke(1)
			}
			updated = append(updated, f.specs[i].ip)
			f.SetDNS("new.test", updated...)
			f.specs[i].Seeds = []string{"new.test"}
			f.ordered(i)
		}
		f.wantRecovery(0, 1, 2)
	})
}
