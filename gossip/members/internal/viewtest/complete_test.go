package viewtest

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossiptest"
)

// The list must be complete after WaitReady however late the goroutine that calls Run is scheduled.
func TestLivingAfterWaitReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := gossiptest.NewNode(t, nil)
		n := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: first.Network})
		view, err := members.New(n.Gossip, nil)
		if err != nil {
			t.Fatal(err)
		}
		check := func(when string) {
			t.Helper()
			if err := n.WaitReady(t.Context()); err != nil {
				t.Fatal(err)
			}
			if _, ok := view.Member(n.GetNodeID()); !ok || len(view.Living()) != 2 {
				t.Errorf("%s: Living = %v, want 2 members", when, view.Living())
			}
		}
		check("before Start")
		stop, err := view.Start(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer stop()
		check("after Start")
		if _, err := view.Start(t.Context()); !errors.Is(err, gossip.ErrAlreadyRun) {
			t.Errorf("second Start = %v, want ErrAlreadyRun", err)
		}

		for i := range byte(100) {
			version := view.Version()
			if err := errors.Join(n.SetNodeDescriptor(&gossip.NodeDescriptor{Meta: []byte{i}}), n.Sync(t.Context())); err != nil {
				t.Fatal(err)
			}
			if m, _ := view.Member(n.GetNodeID()); string(m.Meta()) != string([]byte{i}) || view.Version() <= version {
				t.Fatalf("after Sync: Meta = %v at version %d, want [%d] after version %d", m.Meta(), view.Version(), i, version)
			}
		}
	})
}
