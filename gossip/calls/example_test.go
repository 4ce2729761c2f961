package calls_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// start starts a node that joins the given nodes.
func start(name string, join ...*grapevine.Node) *grapevine.Node {
	cfg := grapevine.Config{Cluster: "demo", Name: name, Listen: "127.0.0.1:0"}
	for _, n := range join {
		cfg.Seeds = append(cfg.Seeds, n.Addr())
	}
	node, err := grapevine.Start(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	return node
}

// This example asks all members who has a key in its cache.
func Example() {
	has := calls.NewMethod("cache.has", gossip.JSON[string](), gossip.JSON[bool](), nil)
	serve := func(node *grapevine.Node, cache *sync.Map) error {
		return has.Handle(node, func(_ context.Context, _ calls.Caller, key string) (bool, error) {
			_, found := cache.Load(key)
			return found, nil
		})
	}
	whoHas := func(ctx context.Context, node *grapevine.Node, key string) error {
		q := has.Query(ctx, node, key, nil)
		for member, found := range q.Answers() {
			fmt.Println(member.Name, found)
		}
		return q.Wait() // says who did not answer, and why
	}

	one := start("one")
	defer one.Close()
	two := start("two", one)
	defer two.Close()
	var warm, cold sync.Map
	warm.Store("user:7", "Ada")
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := errors.Join(serve(one, &warm), serve(two, &cold), whoHas(ctx, two, "user:7")); err != nil {
		log.Fatal(err)
	}
	// Unordered output:
	// one true
	// two false
}

func ExampleMethod_Call() {
	one := start("one")
	defer one.Close()
	node := start("two", one)
	defer node.Close()
	ctx, owner := context.Background(), one.GetNodeID()

	reserve := calls.NewMethod("seats.reserve", gossip.JSON[int](), gossip.JSON[string](), nil)
	err := reserve.Handle(one, func(ctx context.Context, from calls.Caller, seats int) (string, error) {
		if err := one.WaitReady(ctx); err != nil {
			return "", err
		}
		return fmt.Sprint(seats, " seats for ", from.Name), nil
	})
	if err != nil {
		log.Fatal(err)
	}

	booking, err := reserve.Call(ctx, node, owner, 2)
	switch {
	case err == nil:
		fmt.Println(booking)
	case calls.MayHaveRun(err):
		fmt.Println("it may have run, or may still run:", err)
	default:
		fmt.Println("safe to try again:", err)
	}
	// Output: 2 seats for two
}

// This example tells all other members to reload their configuration, and lists those that did not confirm it.
func ExampleQuery_Wait() {
	one := start("one") // has no handler
	defer one.Close()
	node := start("two", one)
	defer node.Close()
	ctx := context.Background()

	reload := calls.NewMethod("config.reload", gossip.Bytes(), gossip.Bytes(), nil)
	others := &calls.QueryOptions{Filter: func(m members.Member) bool { return m.NodeID != node.GetNodeID() }}
	err := reload.Query(ctx, node, nil, others).Wait()
	if incomplete, ok := errors.AsType[*calls.QueryError](err); ok {
		for _, missing := range incomplete.Missing {
			fmt.Println(missing.Name, missing.Err)
		}
	}
	// Output: one calls: no such handler
}

// This example raises the size limit of a method, and lowers its concurrency to bound its memory.
func ExampleOptions() {
	snapshot := calls.NewMethod("snapshot", gossip.JSON[string](), gossip.Bytes(),
		&calls.Options{MaxSize: 4 << 20, MaxConcurrent: 8})

	one := start("one")
	defer one.Close()
	err := snapshot.Handle(one, func(ctx context.Context, _ calls.Caller, _ string) ([]byte, error) {
		if err := one.WaitReady(ctx); err != nil {
			return nil, err
		}
		return make([]byte, 3_000_000), nil
	})
	if err != nil {
		log.Fatal(err)
	}
	two := start("two", one)
	defer two.Close()

	data, err := snapshot.Call(context.Background(), two, one.GetNodeID(), "users")
	fmt.Println(len(data), err)
	// Output: 3000000 <nil>
}
