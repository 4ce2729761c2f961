package livestest

import (
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/nodeview"
)

const gaveUp = "members of its previous run have not answered"

func (f *fleet) wantPartitioned(want bool, nodes ...int) {
	f.Helper()
	for _, i := range nodes {
		if got := f.pods[i].Status().Partitioned; got != want {
			f.Errorf("node %d: Partitioned = %v, want %v", i, got, want)
		}
	}
}

// TestGivingUp restarts a cluster without node 2, and adds a new node 3. It then tries each way in which Status.Partitioned ends.
func TestGivingUp(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(*spec)
		end    func(f *fleet)
	}{
		{name: "the member returns", end: func(f *fleet) { f.ordered(2) }},
		{name: "gossip.New, the member returns", change: bare, end: func(f *fleet) { f.ordered(2) }},
		{name: "Bootstrap on a node that has given up", end: func(f *fleet) { f.must(f.pods[1].Bootstrap()) }},
		{name: "Bootstrap on the new node", end: func(f *fleet) { f.must(f.pods[3].Bootstrap()) }},
		{name: "the member is forgotten", end: func(f *fleet) { f.must(nodeview.Of(f.pods[1].Gossip).Forget(f.pods[2].GetNodeID())) }},
		{name: "three hours pass", end: func(f *fleet) {
			f.RunFor(175 * time.Minute)
			f.wantPartitioned(true, 0, 1, 3)
			f.RunFor(5 * time.Minute)
		}},
	} {
		liveWith(t, 4, first, tt.name, func(f *fleet) {
			if tt.change != nil {
				f.change(tt.change)
			}
			f.parallel(0, 1, 2)
			f.RunFor(20 * time.Second)
			f.crash(0, 1, 2)
			f.ordered(0, 1, 3)
			for range 2 {
				f.wantPartitioned(true, 0, 1, 3)
				f.RunFor(30 * time.Second)
			}
			for i, want := range map[int]int{0: 1, 1: 1, 3: 0} {
				if got := f.pods[i].log.Count(gaveUp); got != want {
					f.Errorf("node %d has logged %d warnings of missing members, want %d", i, got, want)
				}
			}
			if log := f.pods[1].log.String(); !strings.Contains(log, "missing=web-2 ") {
				f.Errorf("the log of node 1 does not name web-2 as the missing member:\n%s", log)
			}

			tt.end(f)
			f.RunFor(2 * time.Second)
			f.wantPartitioned(false, 0, 1, 3)
		})
	}
}

// The new node misses no member itself. Losing its links for a moment must not make it vouch for the others.
func TestGivingUpOutlastsLinks(t *testing.T) {
	for name, disturb := range inOrder(map[string]func(f *fleet){
		"the new node is cut off": func(f *fleet) {
			f.pods[2].cut()
			f.RunFor(2 * time.Second)
			f.pods[2].heal()
		},
		"its peer restarts": func(f *fleet) {
			f.stop(0)
			f.ordered(0)
		},
	}) {
		live(t, first, name, func(f *fleet) {
			f.parallel(0, 1)
			f.RunFor(20 * time.Second)
			f.crash(0, 1)
			f.ordered(0, 2)
			disturb(f)
			f.RunFor(time.Minute)
			f.wantPartitioned(true, 0, 2)
			f.ordered(1)
			f.RunFor(2 * time.Second)
			f.wantPartitioned(false, 0, 1, 2)
		})
	}
}

// A member that has crashed for good is missing at every later restart, which must not matter beside a ready peer.
func TestMissingMemberBesideReadyPeer(t *testing.T) {
	live(t, service, "rolling restart", func(f *fleet) {
		f.found()
		f.crash(2)
		for _, i := range []int{0, 1, 0} {
			f.stop(i)
			f.ordered(i)
			f.wantConfirmed(0)
			f.wantConfirmed(1)
		}
	})
}

func TestWaitIsExplained(t *testing.T) {
	live(t, first, "power loss", func(f *fleet) {
		f.powerLoss()
		f.begin(0)
		for _, want := range []string{"(web-1, web-2)", "(web-2)"} {
			f.RunFor(8 * time.Second)
			err := f.pods[0].whyNotReady()
			if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "25 s") {
				f.Errorf("CheckReady = %v, want an error with the length of the wait and the members %s", err, want)
			}
			if f.pods[1].isGone {
				f.begin(1)
			}
		}
		f.must(f.pods[0].Bootstrap())
		f.pods[0].mustBeReady(2 * time.Second)
		f.wantConfirmed(0)
	})
}
