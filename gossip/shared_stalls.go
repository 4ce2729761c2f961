package gossip

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/grapevine-go/grapevine/internal/node/hook"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/node/stalls"
	"github.com/grapevine-go/grapevine/internal/node/watches"
)

// This file says which of the application's functions a node is waiting for.

// selfStopHint is for a shutdown that waits for the application. The node cannot tell whether that function has called it.
const selfStopHint = "a handler, callback or plugin that calls Shutdown, Stop or Close waits for itself, " +
	"so make such a call on a new goroutine"

// reportStuck logs the warnings of env.stalls.
func (v *env) reportStuck(what, hint string) {
	v.report(nodelog.Event{
		Level:   slog.LevelWarn,
		Text:    "application code is stuck",
		Variant: what, // each stall is reported only once, so the rate limit must not drop it as a repetition of another
		Args:    []any{"what", what, "hint", hint},
	})
}

// awaitCalls waits until done is closed, which happens when the calls in progress have finished. If that takes long, or ctx
// ends first, it names the handlers that are running.
func (g *Gossip) awaitCalls(ctx context.Context, done <-chan struct{}) error {
	handlers := func() string { return g.goroutines.Names(hook.HandlerPrefix) }
	wait := &stalls.Activity{Name: "shutdown", Tell: func() {
		e := nodelog.Event{Level: slog.LevelWarn, Text: "shutdown is waiting for calls in progress"}
		if running := handlers(); running != "" {
			e.Args = []any{"what", running, "hint", selfStopHint}
		} else {
			e.Args = []any{"what", "calls to other members, or responses in transfer", "hint", "give calls and the shutdown a deadline"}
		}
		g.report(e)
	}}
	g.stalls.Begin(wait)
	defer g.stalls.End(wait)

	err := g.waitUntil(ctx, done, "the calls in progress have finished")
	if running := handlers(); err != nil && running != "" {
		return fmt.Errorf("%w, while waiting for %s; %s", err, running, selfStopHint)
	}
	return err
}

// hintForHung returns the advice to append to the names of the goroutines that have outlasted a shutdown, or "" if none of them
// is likely to have stopped the node.
func hintForHung(names string) string {
	for _, kind := range []string{hook.HandlerPrefix, "callback", "Observer", "Logger"} {
		if strings.Contains(names, kind) {
			return "; " + selfStopHint
		}
	}
	return ""
}

// nameBusyConsumers adds to err the callbacks and watches that Sync is waiting for, if there are any.
func (g *Gossip) nameBusyConsumers(err error) error {
	var names []string
	for w := range g.watches.Range {
		if w := w.(*watches.Watch); w.HoldsUpSync() {
			names = append(names, w.Name())
		}
	}
	if len(names) == 0 {
		return err
	}
	return fmt.Errorf("%w, while waiting for %s", err, stalls.List(names))
}
