package gossipgrpc_test

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/gossippb/gossipgrpc"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// requester is a client that uses only request/response calls. It has to remember its identity, its unacknowledged
// writes, and the last response. Its requests must be sequential, but each may go to any node of the cluster.
type requester struct {
	client      gossipgrpc.GossipClient
	node        uint64 // must be unique in the cluster, like any node ID
	incarnation uint64 // must be greater than in any earlier run of this client
	seq         uint64 // sequence number of the latest write
	arrived     uint64 // sequence number of the latest acknowledged write
	unanswered  map[string]*gossippb.Info
	last        *gossippb.Response
}

func newRequester(conn grpc.ClientConnInterface, node uint64) *requester {
	return &requester{
		client:      gossipgrpc.NewGossipClient(conn),
		node:        node,
		incarnation: uint64(time.Now().UnixNano()),
		unanswered:  make(map[string]*gossippb.Info),
		last:        &gossippb.Response{MaxSeq: -1},
	}
}

// write queues an entry for the next request.
func (r *requester) write(key, value string) {
	r.seq++
	r.unanswered[key] = &gossippb.Info{
		NodeId: r.node, Incarnation: r.incarnation, Seq: r.seq, Ttl: int64(time.Hour),
		Value: &gossippb.Value{
			RawBytes:  []byte(value),
			Checksum:  new(gossippb.Checksum(key, []byte(value))),
			Timestamp: &gossippb.Timestamp{WallTime: time.Now().UnixNano()},
		},
	}
}

// exchange makes one request and returns the entries that have changed. If it fails, the next call resends the same
// writes.
func (r *requester) exchange(ctx context.Context) (map[string]*gossippb.Info, error) {
	req := &gossippb.Request{
		NodeId: r.node, Incarnation: r.incarnation, ClusterId: "demo", Delta: r.unanswered,
		MaxSeq: r.last.GetMaxSeq(), Cursor: r.last.GetCursor(), // valid even if the last response came from another node
	}
	if r.seq > r.arrived {
		req.Ranges = []*gossippb.Range{{NodeId: r.node, Incarnation: r.incarnation, From: r.arrived, To: r.seq}}
	}
	resp, err := r.client.Gossip(ctx, req)
	if err != nil {
		return nil, err
	}
	if bye := resp.GetBye(); bye != nil {
		return nil, fmt.Errorf("%v; nodes to try instead: %v", bye.GetReason(), bye.GetAlternates())
	}
	r.arrived, r.last = r.seq, resp
	clear(r.unanswered)
	return resp.GetDelta(), nil
}

// A program that cannot hold a link open, such as a periodic job, writes one entry and reads others.
func Example_requests() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	listener, err := grpctransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	node, err := gossip.New(gossip.Config{ClusterID: "demo", NodeID: 1, Transport: listener})
	if err != nil {
		fmt.Println(err)
		return
	}
	stop := node.Start(ctx)
	defer stop()
	if err := node.AddInfo("load:1", []byte("0.7"), time.Hour); err != nil {
		fmt.Println(err)
		return
	}

	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer conn.Close()
	job := newRequester(conn, 50)
	job.write("job:backup", "done")
	infos, err := job.exchange(ctx) // the first request returns every entry immediately
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Printf("load:1 is %s\n", infos["load:1"].GetValue().GetRawBytes())
	val, err := node.GetInfo("job:backup")
	fmt.Printf("the node has %s, %v\n", val, err)

	if err := node.AddInfo("load:1", []byte("0.9"), time.Hour); err != nil {
		fmt.Println(err)
		return
	}
	infos, err = job.exchange(ctx) // a later request waits for changes
	fmt.Printf("of %d infos, load:1 is %s, %v\n", len(infos), infos["load:1"].GetValue().GetRawBytes(), err)
	// Output:
	// load:1 is 0.7
	// the node has done, <nil>
	// of 1 infos, load:1 is 0.9, <nil>
}
