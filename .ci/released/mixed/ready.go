package main

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/transport/grpctransport"
)

// joinReady starts a node with Config.WaitReady in this process, and joins it to a cluster of the release, as
// the first step of an upgrade does. Start must return, and only once the node has all entries. The node then shuts
// down, and the release must confirm and keep its last write.
func (c *cluster) joinReady(released string, step func(string, ...any)) error {
	for id := 1; id <= 2; id++ {
		if err := errors.Join(c.start(id, released), c.write(id, "first", infos)); err != nil {
			return err
		}
	}
	if err := c.agree(); err != nil {
		return err
	}
	t, err := grpctransport.Listen("127.0.0.1:0", nil)
	if err != nil {
		return err
	}
	n, err := grapevine.Start(c.ctx, grapevine.Config{
		Cluster: "released", Name: "new", Transport: t, Seeds: []string{c.nodes[1].addr}, WaitReady: true,
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	defer n.Close()
	for key, want := range c.want {
		if got, err := n.GetInfo(key); string(got) != want {
			return fmt.Errorf("the ready node has %s = %q, %v, want %q", key, got, err, want)
		}
	}
	c.want["app:last"] = "word"
	if err := errors.Join(n.AddInfo("app:last", []byte("word"), 0), n.Shutdown(c.ctx)); err != nil {
		return err
	}
	if err := c.agree(); err != nil {
		return fmt.Errorf("wait for the last write: %w", err)
	}
	step("a new node was ready with all %d entries, and handed over its last write", len(c.want)-1)
	return c.stopAll()
}
