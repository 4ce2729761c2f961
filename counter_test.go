package grapevine_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossiptest"
)

func TestStoppingWithCountsThatDoNotFit(t *testing.T) {
	for _, tt := range []struct {
		name string
		stop func(*grapevine.Node, context.Context) error
		want error
	}{
		{name: "Shutdown", stop: (*grapevine.Node).Shutdown, want: gossip.ErrLimit},
		{name: "Stop", stop: (*grapevine.Node).Stop, want: gossip.ErrLimit},
		{name: "Close", stop: func(n *grapevine.Node, _ context.Context) error { return n.Close() }},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := start(t, grapevine.Config{Name: "a", Transport: gossiptest.NewNetwork(nil, nil).Listen("a"),
				Configure: func(cfg *gossip.Config) { cfg.Limits.WriterBytes = 10_000 }})
			for i := range 100 {
				c, _ := counter.New(n.Gossip, fmt.Sprint("hits:", i)) // the name is valid
				c.Add(1)
			}
			if err := tt.stop(n, t.Context()); !errors.Is(err, tt.want) {
				t.Errorf("%s() = %v, want %v", tt.name, err, tt.want)
			}
			select {
			case <-n.Done():
			default:
				t.Errorf("the node still runs after %s", tt.name)
			}
		})
	}
}
