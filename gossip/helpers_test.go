package gossip_test

import (
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
)

// These helpers have short names because nearly every test uses them.
var (
	bubble    = nodetest.Bubble
	config    = nodetest.Config
	hello     = nodetest.Hello
	mustAdd   = nodetest.MustAdd
	mustStop  = nodetest.MustStop
	pass      = nodetest.Pass
	recordLog = nodetest.RecordLog
	start     = nodetest.Start
	startStop = nodetest.StartStop
	wantInfo  = nodetest.WantInfo
)

func TestTwoNodesExchangeInfos(t *testing.T) {
	bubble(t, func(t *testing.T, net *gossiptest.Network) {
		a, b := start(t, config(net, 1)), start(t, config(net, 2))
		mustAdd(t, a, "a", "1")
		pass(time.Second)
		mustAdd(t, b, "b", "2")
		pass(10 * time.Millisecond)
		for _, g := range []*gossip.Gossip{a, b} {
			wantInfo(t, g, "a", "1")
			wantInfo(t, g, "b", "2")
		}
		for _, g := range []*gossip.Gossip{a, b} {
			s := g.Stats()
			if s.FramesSent == 0 || s.FramesReceived == 0 || s.BytesSent == 0 ||
				s.BytesReceived == 0 || s.InfosReceived == 0 || s.InfosTaken < 2 {
				t.Errorf("node %d: Stats = %+v", g.GetNodeID(), s)
			}
		}
	})
}
