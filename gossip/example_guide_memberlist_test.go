package gossip_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport/streamtransport"
)

// This server does what many programs use memberlist for: it publishes its own load, follows the load of the other
// servers, and leaves the cluster on shutdown.
func Example_fromMemberlist() {
	serve := func(ctx context.Context, show gossip.Callback, id gossip.NodeID, listen string, seeds ...resolver.Resolver) error {
		t, err := streamtransport.Listen(listen, nil)
		if err != nil {
			return err
		}
		g, err := gossip.New(gossip.Config{ClusterID: "example", NodeID: id, Transport: t, Resolvers: seeds})
		if err != nil {
			return errors.Join(err, t.Close())
		}
		// The node must outlive ctx, so that it can still leave the cluster after ctx is canceled.
		stop := g.Start(context.WithoutCancel(ctx))
		if _, err := g.RegisterCallback(gossip.MakePrefixPattern("load"), show); err != nil {
			return errors.Join(err, stop())
		}
		key := gossip.MakeKey("load", strconv.FormatUint(uint64(id), 10))
		// A real server would refresh this entry before it expires.
		if err := g.AddInfo(key, []byte("0.7"), time.Minute); err != nil {
			return errors.Join(err, stop())
		}

		select { // A real server would do its work here.
		case <-ctx.Done():
		case <-g.Done(): // The node has failed.
			return stop() // This returns the reason, such as ErrDuplicateNodeID.
		}

		leaving, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		err = g.DeleteInfo(key)
		_, left := g.Leave(leaving)
		return errors.Join(err, left, stop())
	}

	ctx, cancel := context.WithCancel(context.Background())
	show := func(key string, load []byte) {
		fmt.Printf("%s is %s\n", key, load)
		cancel()
	}
	fmt.Println(serve(ctx, show, 1, "127.0.0.1:0"))
	// Output:
	// load:1 is 0.7
	// <nil>
}
