package events_test

import (
	"context"
	"fmt"
	"log"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
)

func startNode() *grapevine.Node {
	node, err := grapevine.Start(context.Background(), grapevine.Config{Cluster: "demo", Listen: "127.0.0.1:0"})
	if err != nil {
		log.Fatal(err)
	}
	return node
}

// Continue after the last event that was handled, as a program does after a restart.
func ExamplePosition() {
	node := startNode()
	defer node.Close()
	jobs := events.NewTopic("jobs", gossip.JSON[string](), nil)
	var saved []byte // a real program keeps this on disk

	// Each call to work stands for one run of the program, which stops after one job.
	work := func() {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		handle := func(job string, gap error) {
			fmt.Println(job, gap)
			cancel()
		}
		opts := events.SubscribeOptions{Replay: true} // without a position, start with the retained events
		if err := opts.From.UnmarshalText(saved); err != nil {
			log.Fatal(err)
		}
		save := func(p events.Position) { saved, _ = p.MarshalText() }
		opts.Progress = save // called while the topic is quiet
		all, err := jobs.Subscribe(ctx, node, &opts)
		if err != nil {
			log.Fatal(err)
		}
		for e := range all {
			handle(e.Value())
			save(e.Position)
		}
	}
	for _, job := range []string{"build", "deploy"} {
		if err := jobs.Publish(context.Background(), node, job); err != nil {
			log.Fatal(err)
		}
	}
	work()
	work()
	// Output:
	// build <nil>
	// deploy <nil>
}
