package networktest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage"
	"github.com/grapevine-go/grapevine/transport"
)

// podVolume is like podDisk, but the pods persist no entries.
func podVolume() podOption {
	volume := new(storage.Memory)
	return func(_ *pod, c *grapevine.Config) { c.Store = volume }
}

// available is the choice of a service that can rebuild its data.
func available(_ *pod, c *grapevine.Config) { c.WaitReady, c.Setup = true, (*grapevine.Node).Bootstrap }

// startTogether starts a pod for each list of options, and returns the pods and the errors of Start.
func (d *deployment) startTogether(limit time.Duration, opts ...[]podOption) ([]*pod, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	pods, starts, errs := make([]*pod, len(opts)), make([]func(context.Context) error, len(opts)), make([]error, len(opts))
	for i := range opts {
		pods[i], starts[i] = d.create(opts[i]...)
	}
	eachPod(pods, func(i int, _ *pod) { errs[i] = starts[i](ctx) })
	return pods, errors.Join(errs...)
}

// Pods restart with their volumes while discovery lists only the restarted pods.
func TestRememberedPeersAreAsked(t *testing.T) {
	for _, tt := range []struct {
		name   string
		pods   int
		late   time.Duration
		choice podOption
	}{
		{"one pod", 1, 0, waitReady},
		{"late network", 1, 20 * time.Second, waitReady},
		{"two pods", 2, 0, waitReady},
		{"availability", 1, 0, available},
	} {
		t.Run(tt.name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				must(t, d.grow(3, podSeeds(seeds(1, 2, 3)...))[0].fill("row:", 100, 100))
				var again [][]podOption
				var gone []*pod
				for i := range tt.pods {
					same := []podOption{tt.choice, podName(fmt.Sprint("db-", i)), podVolume()}
					gone = append(gone, d.start(same...))
					listed := []int{4 + tt.pods, 3 + 2*tt.pods}
					again = append(again, append(same, podSeeds(seeds(listed...)...), lateSidecar(tt.late)))
				}
				t.RunFor(10 * time.Second)
				for _, p := range gone {
					must(t, d.shutDown(p))
				}
				pods, err := d.startTogether(time.Minute, again...)
				must(t, err)
				for _, p := range pods {
					if got := p.count("row:"); got != 100 {
						t.Errorf("%s is ready with %d of 100 rows", p.name, got)
					}
				}
			})
		})
	}
}

// The only pod of a cluster that was larger restarts twice. It waits for its former peers once, unless they have left.
func TestRestartAfterScalingDownToOne(t *testing.T) {
	shutDown := func(d *deployment, p *pod) { must(d.t, d.shutDown(p)) }
	kill := func(d *deployment, p *pod) { d.kill(p) }
	for _, tt := range []struct {
		name         string
		others, last func(*deployment, *pod)
		waits        bool
	}{
		{"all leave", shutDown, shutDown, false},
		{"the last crashes", shutDown, kill, false},
		{"the others crash", kill, kill, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				same := []podOption{waitReady, podName("db-0"), podDisk()}
				last := d.start(same...)
				others := d.grow(2, waitReady)
				must(t, others[0].fill("row:", 100, 100))
				t.RunFor(5 * time.Second)
				for _, p := range others {
					tt.others(d, p)
				}
				t.RunFor(2 * time.Minute)
				tt.last(d, last)
				if tt.waits {
					_, err := d.try(50*time.Second, same...)
					wantNotReady(t, err, "asking the peers of its previous run")
					shutDown(d, d.start(same...))
				}
				last, err := d.try(10*time.Second, same...)
				must(t, err)
				if got := last.count("row:"); got != 100 {
					t.Errorf("%d of 100 rows are left", got)
				}
			})
		})
	}
}

func TestDualStackSeeds(t *testing.T) {
	ipv6 := func(id int) transport.Addr { return transport.MakeAddr("tcp", fmt.Sprintf("[fd00::%d]:7946", id)) }
	for _, tt := range []struct {
		name                  string
		host                  string
		pods, withIPv4, with6 int // the numbers of pods that run, and that the seeds list in each family
		listensOnBoth, want   bool
	}{
		{"service", "web", 3, 3, 3, true, true},
		{"one pod", "web", 1, 1, 1, true, true},
		{"listeners on IPv4", "web", 3, 3, 3, false, true},
		{"one listener on IPv4", "web", 1, 1, 1, false, true},
		{"list of addresses", "", 3, 3, 3, true, true},
		{"a pod is down", "web", 2, 3, 3, true, false},
		{"a pod that has only IPv6 is down", "web", 2, 2, 3, true, false},
		{"unknown address in a list", "", 1, 1, 1, false, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			deploy(t, func(t *gossiptest.Sim, d *deployment) {
				var addrs []transport.Addr
				for id := 1; id <= tt.with6; id++ {
					addrs = append(addrs, ipv6(id).WithServerName(tt.host))
					if id <= tt.withIPv4 {
						addrs = append(addrs, address(id).WithServerName(tt.host))
					}
				}
				id := 0
				listens := func(p *pod, _ *grapevine.Config) {
					id++
					if tt.listensOnBoth {
						p.ipv6 = ipv6(id).String()
					}
				}
				each := []podOption{waitReady, listens, podSeeds(resolver.Static(addrs...))}
				if _, err := d.startTogether(30*time.Second, slices.Repeat([][]podOption{each}, tt.pods)...); (err == nil) != tt.want {
					t.Errorf("Start returns %v, want ready: %t", err, tt.want)
				}
			})
		})
	}
}

// Data that exceeds a new pod's limit by less than the margin still arrives, but the pod would soon miss later writes.
func TestLimitJustBelowTheData(t *testing.T) {
	for _, percent := range []int64{101, 124} {
		deploy(t, func(t *gossiptest.Sim, d *deployment) {
			old := d.grow(3)
			must(t, old[0].fill("row:", 100, 10_000))
			t.RunFor(5 * time.Second)
			lower := []podOption{waitReady, podLimits(gossip.Limits{Bytes: old[0].Status().Bytes * 100 / percent})}
			pods, err := d.startTogether(30*time.Second, lower, lower)
			wantNotReady(t, err, "Limits.Bytes")
			if !errors.Is(err, gossip.ErrLimit) || len(d.running()) != len(old) {
				t.Errorf("at %d%% of the limit, %d of %d pods are ready: %v", percent, len(d.running())-len(old), len(pods), err)
			}
		})
	}
}

// Two writers have taken the cluster into its margin. Its pods are replaced in place, and one of them has a higher limit.
func TestDeployOfAClusterInItsMargin(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		limit := podLimits(gossip.Limits{Bytes: 1 << 20})
		old := d.grow(3, limit)
		d.start()
		d.isolate(old[0])
		t.RunFor(15 * time.Second)
		must(t, errors.Join(old[0].fill("row:a", 58, 10_000), old[1].fill("row:b", 58, 10_000)))
		d.isolate()
		t.RunFor(time.Minute)
		for i, p := range old {
			must(t, d.shutDown(p))
			if got := d.start(waitReady, limit).count("row:"); got != 116 {
				t.Errorf("pod %d is ready with %d of 116 rows", i, got)
			}
		}
	})
}

// Discovery lists a pod whose machine is down, and one whose program is broken.
func TestAvailabilityNeedsNoOperator(t *testing.T) {
	deploy(t, func(t *gossiptest.Sim, d *deployment) {
		down, _ := d.create()
		d.powerOff(down.id)
		d.create(lateSidecar(time.Hour))
		_, err := d.startTogether(time.Minute, []podOption{waitReady}, []podOption{waitReady})
		wantNotReady(t, err, "bootstrap")

		pods, err := d.startTogether(15*time.Second, slices.Repeat([][]podOption{{available}}, 5)...)
		must(t, err)
		must(t, pods[0].fill("row:", 100, 100))
		t.RunFor(5 * time.Second)
		for i, p := range pods { // a deploy still keeps the data
			if got := d.start(available).count("row:"); got != 100 {
				t.Errorf("pod %d is ready with %d of 100 rows", i, got)
			}
			must(t, d.shutDown(p))
		}
	})
}
