package main

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// topic is the topic on which bridges publish and receive broadcasts.
const topic = "memberlist"

// A nativeService is the same service, rewritten for Grapevine. It needs no queue, and neither rebroadcasts nor deduplicates.
type nativeService struct{ node *grapevine.Node }

func startNativeService(s settings) (service, error) {
	cfg := grapevine.Config{
		Cluster: "memberlist:" + label,
		Name:    s.Name,
		Listen:  fmt.Sprint("127.0.0.1:", s.Port),
		Seeds:   s.Seeds,
		Meta:    []byte(s.Stage),
		Setup:   subscribe,
		Logger:  slog.New(slog.DiscardHandler),
	}
	if s.Key != nil {
		cfg.Keys = [][]byte{s.Key}
	}
	node, err := grapevine.Start(context.Background(), cfg)
	return nativeService{node}, err
}

// subscribe reports broadcasts and departures until the node stops.
func subscribe(node *grapevine.Node) error {
	broadcasts, err := node.Subscribe(context.Background(), topic, nil)
	if err != nil {
		return err
	}
	go func() {
		for e := range broadcasts {
			if data, err := e.Value(); err == nil { // an error is a gap, as after the crash of a sender
				report(event{Received: string(data)})
			}
		}
	}()
	go func() {
		for e := range node.WatchMembers(context.Background()) {
			if e.Kind == members.Failed || e.Kind == members.Left {
				report(event{Gone: e.Member.Name})
			}
		}
	}()
	return nil
}

func (s nativeService) broadcast(msg string) error {
	return s.node.Publish(context.Background(), topic, []byte(msg), nil)
}

func (s nativeService) members() map[string]string {
	meta := make(map[string]string)
	for _, m := range s.node.Members() {
		meta[m.Name] = string(m.Meta())
	}
	return meta
}

func (s nativeService) legacy() []string { return nil }

func (s nativeService) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	return s.node.Shutdown(ctx)
}
