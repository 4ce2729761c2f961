package defaultstest

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/transport"
)

func TestChainWaitsAlthoughItsFirstNodeLeaves(t *testing.T) {
	for i := range 40 {
		offset := time.Duration(i) * 27 * time.Millisecond
		ready := countReady(t, func(c *newCluster) {
			ctx, stop := context.WithCancel(c.ctx)
			c.tasks.Go(func() {
				cfg := grapevine.Config{Name: "b", Cluster: "demo", Seeds: []string{"lan:holder"}}
				cfg.Transport, cfg.Logger = hostTransport{c.net.Listen("b")}, slog.New(slog.DiscardHandler)
				if node, err := grapevine.Start(ctx, cfg); err == nil {
					c.ready.Add(1)
					node.Close()
				}
			})
			c.start(grapevine.Config{Name: "c"}, "b")
			time.Sleep(230 * time.Millisecond)
			c.start(grapevine.Config{Name: "d"}, "c")
			time.Sleep(20*time.Second + offset)
			stop()
		})
		if ready != 0 {
			t.Errorf("offset %v: %d nodes are ready without the holder", offset, ready)
		}
	}
}

// A resettingTransport closes each link that it has dialed after ten seconds, as a proxy may.
type resettingTransport struct{ hostTransport }

func (t resettingTransport) Dial(ctx context.Context, to transport.Addr) (transport.Link, error) {
	link, err := t.hostTransport.Dial(ctx, to)
	if err == nil {
		time.AfterFunc(10*time.Second, func() { link.Close() })
	}
	return link, err
}

func TestNodesDoNotWaitInEachOthersPlace(t *testing.T) {
	ready := countReady(t, func(c *newCluster) {
		start := func(name string) {
			cfg := grapevine.Config{Name: name, Cluster: "demo", Seeds: []string{"lan:h1", "lan:h2", "lan:h3"}}
			cfg.Transport, cfg.Logger = resettingTransport{hostTransport{c.net.Listen(name)}}, slog.New(slog.DiscardHandler)
			c.tasks.Go(func() {
				if node, err := grapevine.Start(c.ctx, cfg); err == nil {
					c.ready.Add(1)
					<-c.ctx.Done()
					node.Close()
				} else {
					t.Log(err)
				}
			})
		}
		start("h1")
		start("h2")
		time.Sleep(25 * time.Second)
		start("h3")
		time.Sleep(2 * time.Minute)
	})
	if ready != 3 {
		t.Errorf("%d of 3 nodes are ready, although all seeds are running", ready)
	}
}
