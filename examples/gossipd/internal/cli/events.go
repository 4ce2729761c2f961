package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
)

func eventCommand(c *client) *cobra.Command {
	var want ackFlags
	var file valueFile
	cmd := &cobra.Command{
		Use:   "event TOPIC [PAYLOAD | --file FILE]",
		Short: "Send an event to the watchers of a topic on all nodes",
		Long: `Send an event to the watchers of a topic on all nodes. Watch a topic with "gossipd watch --topic TOPIC".

TOPIC has up to 1,024 letters, digits and the characters . _ - / % + and ~. The payload has up to 64 KiB. As with
"gossipd put", PAYLOAD is literal, and --file reads the payload from a file or from standard input. Without either, the
event is empty.

The command returns as soon as this node has the event, and does not wait for watchers. With --replicas, it waits
until that many directly connected peers have the event, so that it survives a crash of this node.`,
		Example: `  gossipd event cache/flush
  git rev-parse HEAD | gossipd event deploy --file -
  gossipd event deploy v1.4.2 --replicas 2`,
		Args: file.args(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			payload, err := file.open(cmd, args[1:])
			if err != nil {
				return err
			}
			defer payload.Close()
			body, err := bodyOf(payload)
			if err != nil {
				return err
			}
			_, err = c.write(cmd.Context(), http.MethodPost, "/v1/event", url.Values{"topic": args[:1]}, body, want)
			return err
		},
	}
	file.add(cmd, "payload")
	cmd.Flags().Var(&want.replicas, "replicas", "wait until this `number` of connected peers have the event")
	cmd.Flags().Var((*config.Duration)(&want.timeout), "timeout", "how long to wait (default 10s)")
	return cmd
}

// An eventWatch holds the flags of "gossipd watch --topic".
type eventWatch struct {
	topic        string
	positionFile string
	replay       bool
	command      string // --exec
	reconnect    bool   // also set by --exec
}

// watchEvents prints the events of a topic, or runs a command for each.
func (c *client) watchEvents(cmd *cobra.Command, w eventWatch) (err error) {
	query := url.Values{"topic": {w.topic}, "replay": {strconv.FormatBool(w.replay)},
		"positions": {strconv.FormatBool(w.reconnect || w.positionFile != "")}}
	position, isLost, save := "", false, func(string) error { return nil }
	if w.positionFile != "" {
		file, openErr := openPositionFile(w.positionFile)
		if openErr != nil {
			return openErr
		}
		defer func() { err = cmp.Or(file.close(), err) }()
		position, isLost, save = file.position, file.isLost, file.saveLater
		if w.command != "" {
			save = file.save // a crash must repeat at most one command
		}
	}
	each := func(e api.Event) error {
		if isLost {
			isLost = false
			cmd.PrintErrf("gossipd: %s is empty, so the watch may have missed events\n", w.positionFile)
			if err := c.handleEvent(cmd, w.command, api.Event{Event: api.Gap, Topic: w.topic, Reason: "untracked"}); err != nil {
				return err
			}
		}
		if err := c.handleEvent(cmd, w.command, e); err != nil {
			return err
		}
		position = e.Position
		return cmp.Or(save(position), cmd.Context().Err())
	}
	if query.Get("positions") == "true" {
		query.Set("progress", "true") // keeps the position fresh while the topic is quiet
	}
	for first := true; ; first = false {
		resp, err := c.subscribe(cmd.Context(), query, position)
		if err == nil {
			err = decodeAll(resp, each)
		}
		switch {
		case !w.reconnect:
			return endOfStream(cmd, err)
		case cmd.Context().Err() != nil:
			return nil
		case isFinal(err, first):
			return err
		case !c.awaitDaemon(cmd, err):
			return nil
		}
	}
}

// maxQueryPosition is the size in bytes up to which a position is sent in the URL. Proxies limit the URL to as little
// as 2 KiB.
const maxQueryPosition = 1 << 10

// subscribe starts a watch of events after position, which may be empty. It sends a long position as the body of the
// request, unless a proxy refuses that. The caller must close the response body.
func (c *client) subscribe(ctx context.Context, query url.Values, position string) (*http.Response, error) {
	get := func() (*http.Response, error) {
		query := maps.Clone(query)
		if position != "" {
			query.Set("from", position)
		}
		return c.call(ctx, http.MethodGet, "/v1/watch-events", query, nil)
	}
	if len(position) <= maxQueryPosition {
		return get()
	}
	resp, err := c.call(ctx, http.MethodPost, "/v1/watch-events", query, strings.NewReader(position))
	refusal, isRefused := errors.AsType[responseError](err)
	if errors.Is(err, errNoRoute) || isRefused && refusal.isProxy { // a proxy may allow only GET
		return get()
	}
	return resp, err
}

// handleEvent prints e, or runs the command for it if there is one and e is no gap. If it returns an error, e has not been handled.
func (c *client) handleEvent(cmd *cobra.Command, command string, e api.Event) error {
	if e.Event == api.Started || e.Event == api.Progress {
		return nil
	}
	if command == "" {
		return output(cmd, c, e, printEvent)
	}
	if e.Event == api.Gap { // a command such as a deploy must not run for an event that may never have been sent
		var text strings.Builder
		printEvent(&text, e)
		cmd.PrintErr("gossipd: ", text.String())
		return nil
	}
	sender := nodeLabel(e.NodeID, e.Node)
	err := c.shell(cmd, command, e, e.RawBytes, "GOSSIPD_EVENT="+e.Event, "GOSSIPD_TOPIC="+e.Topic, "GOSSIPD_NODE="+keyLine(sender))
	if errors.Is(err, errNotHandled) {
		return err
	}
	if err != nil {
		cmd.PrintErrf("gossipd: --exec for %s %s from %s, seq %d: %v; it is not retried\n",
			e.Event, e.Topic, api.Printable(sender), e.Seq, err)
	}
	return nil
}

func printEvent(w io.Writer, e api.Event) {
	sender := "any node"
	if e.NodeID != 0 {
		sender = nodeLabel(e.NodeID, e.Node)
	}
	switch {
	case e.Event != api.Gap:
		fmt.Fprintf(w, "%s %s from %s = %s\n", e.Event, e.Topic, sender, abbreviate(e.RawBytes))
	case e.Missed > 0:
		fmt.Fprintf(w, "gap %s from %s: missed %d\n", e.Topic, sender, e.Missed)
	default:
		fmt.Fprintf(w, "gap %s from %s: may have missed events (%s)\n", e.Topic, sender, e.Reason)
	}
}
