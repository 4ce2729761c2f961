package mistaketest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/transport"
)

// A victim is a node that calls every method of the table.
type victim struct {
	*grapevine.Node
	addr   transport.Addr
	key    gossip.Key[string]
	view   *gossip.View[string]
	roster *presence.Roster[string]
	seen   atomic.Value // the last value that the callback has received
}

// maxValue is the victim's Limits.Value.
const maxValue = 4 << 10

var typed = calls.NewMethod("typed", gossip.Bytes(), gossip.Bytes(), nil)

func echo(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) { return request, nil }

// startVictim returns nil if Start fails.
func (x *trial) startVictim() *victim {
	x.starts++
	v := &victim{addr: transport.MakeAddr("mem", "v")}
	cfg := grapevine.Config{
		Cluster: "cluster", Name: "v", Persist: []string{"k:"},
		Transport: transportWrapper{faultyTransport{x.net.Listen("v"), x.fault}, x.fault},
		Resolvers: []resolver.Resolver{resolverWrapper{faultyResolver{resolver.Static(transport.MakeAddr("mem", "a")), x.fault}, x.fault}},
		Clock:     faultyClock{x.fault},
		Store:     faultyStore{&x.store, x.fault},
		Logger:    slog.New(faultyHandler{x.log.Logger(slog.LevelInfo).Handler(), x.fault}),
		Configure: x.configure,
		Setup:     func(n *grapevine.Node) error { return v.setUp(n, x.fault) },
	}
	if x.name == "clock.Manual.Advance" {
		cfg.Clock = manualClock{faultyClock{x.fault}}
	}
	var started atomic.Pointer[grapevine.Node]
	if x.call("Start", closeTimeout, func(ctx context.Context) error {
		n, err := grapevine.Start(ctx, cfg)
		started.Store(n)
		return err
	}) != nil {
		if x.isOnCaller && x.kind == blocks {
			x.net.Crash(v.addr) // Start has not returned, and so still holds the address
		}
		x.node.Store(nil)
		return nil
	}
	v.Node = started.Load()
	time.Sleep(3 * time.Second) // with a manual clock, Start does not wait for the node to join
	return v
}

func (f *fault) configure(c *gossip.Config) {
	_ = f.at("grapevine.Config.Configure")
	c.Seed, c.Limits.Value = 1, maxValue
	c.Admission.NodeID = func(name string) gossip.NodeID {
		_ = f.at("gossip.Admission.NodeID")
		return gossip.MakeNodeID(name)
	}
	c.Observer = &gossip.Observer{
		LinkUp:      func(gossip.Peer) { _ = f.at("gossip.Observer.LinkUp") },
		LinkDown:    func(gossip.Peer) { _ = f.at("gossip.Observer.LinkDown") },
		Refused:     func(*gossip.RefusedError) { _ = f.at("gossip.Observer.Refused") },
		InfoRefused: func(string, error) { _ = f.at("gossip.Observer.InfoRefused") },
	}
}

func (v *victim) setUp(n *grapevine.Node, f *fault) error {
	f.node.Store(n)
	codec := gossip.Codec[string]{
		Encode: func(s string) ([]byte, error) { return []byte(s), f.at("gossip.Codec.Encode") },
		Decode: func(b []byte) (string, error) { return string(b), f.at("gossip.Codec.Decode") },
	}
	v.key = gossip.NewKey("k", codec, nil)
	var errs [6]error
	v.view, errs[0] = v.key.View(n.Gossip, &gossip.ViewOptions[string]{Version: func(string) time.Time {
		_ = f.at("gossip.ViewOptions.Version")
		return time.Now()
	}})
	v.roster, errs[1] = presence.New(n.Gossip, "room", codec, nil)
	_, errs[2] = n.RegisterCallback("^k:a$", func(_ string, value []byte) {
		_ = f.at("gossip.Callback")
		v.seen.Store(string(value))
	})
	_, errs[3] = n.RegisterSystemConfigCallback(func(*gossip.SystemConfig) { _ = f.at("gossip.Gossip.RegisterSystemConfigCallback") })
	errs[4] = n.Handle("echo", func(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) {
		return request, f.at("calls.Handler")
	}, nil)
	errs[5] = typed.Handle(n, func(_ context.Context, _ calls.Caller, request []byte) ([]byte, error) {
		return request, f.at("calls.Method.Handle")
	})
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	return f.at("grapevine.Config.Setup")
}

func (v *victim) hasStopped() bool {
	select {
	case <-v.Done():
		return true
	default:
		return false
	}
}

// work uses every feature of v that leads to a method of the table, and returns the errors.
func (v *victim) work(x *trial) error {
	a, value := x.healthy, time.Now().String()
	var errs []error
	step := func(what string, f func(context.Context) error) { errs = append(errs, x.call(what, 0, f)) }

	step("the healthy node's writes", func(ctx context.Context) error {
		config := &gossip.SystemConfig{Values: []*gossippb.KeyValue{{Key: []byte(value)}}}
		return errors.Join(a.Put(ctx, "k:a", []byte(value), nil), a.AddInfoProto(gossip.KeySystemConfig, config, 0))
	})
	step("Put with Stored", func(ctx context.Context) (err error) {
		for i := 0; i < 5 && err == nil; i++ { // leads to a compaction
			err = v.Put(ctx, "k:large", bytes.Repeat([]byte{'a' + byte(i)}, maxValue), &gossip.WriteOptions{Stored: true})
		}
		return err
	})
	step("a write that the victim refuses", func(ctx context.Context) error {
		return a.Put(ctx, "oversized", make([]byte, 2*maxValue), &gossip.WriteOptions{TTL: time.Second})
	})
	step("Call", func(ctx context.Context) error {
		_, err := v.Call(ctx, a.GetNodeID(), "echo", nil)
		return err
	})
	for _, method := range []string{"echo", "typed"} {
		step("a call of the victim", func(ctx context.Context) error {
			_, err := a.Call(ctx, v.GetNodeID(), method, nil)
			return err
		})
	}
	step("Query", func(ctx context.Context) error {
		filter := func(m members.Member) bool { return x.at("calls.QueryOptions.Filter") == nil && m.Name == "v" }
		return typed.Query(ctx, v, nil, &calls.QueryOptions{Filter: filter}).Wait()
	})
	step("Key.WaitFor", func(ctx context.Context) error {
		_, err := v.key.For("a").WaitFor(ctx, v.Gossip, func(got string) bool { return x.at("gossip.Key.WaitFor") == nil && got == value })
		return err
	})
	step("WaitFor", func(ctx context.Context) error {
		_, err := v.WaitFor(ctx, "k:a", func(got gossip.Info) bool { return x.at("gossip.Gossip.WaitFor") == nil && string(got.Value) == value })
		return err
	})
	step("Update", func(ctx context.Context) error {
		return v.view.Update(ctx, "v", func(string, bool) (string, error) { return value, x.at("gossip.View.Update") })
	})
	step("Enter", func(ctx context.Context) error {
		_, err := v.roster.Enter(ctx, "room", "user", value)
		v.roster.List("room")
		return err
	})
	step("Subscribe", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		all, err := v.Subscribe(ctx, "topic", &events.SubscribeOptions{Progress: func(events.Position) { _ = x.at("events.SubscribeOptions.Progress") }})
		if err == nil {
			for range all {
			}
		}
		return err
	})
	step("reads", func(context.Context) error {
		fromView, _ := v.view.Get("a")
		replicated, _ := a.GetInfo("k:v")
		if seen := v.seen.Load(); fromView != value || string(replicated) != value || seen != value {
			return fmt.Errorf("the View has %q, the healthy node %q and the callback %q; want %q", fromView, replicated, seen, value)
		}
		return nil
	})
	return errors.Join(errs...)
}
