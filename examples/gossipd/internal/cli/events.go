package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/gossip/events"
)

func eventCommand(c *client) *cobra.Command {
	var want ackFlags
	cmd := &cobra.Command{
		Use:   "event TOPIC [PAYLOAD]",
		Short: "Send an event to the watchers of a topic on all nodes",
		Long: `Send an event to the watchers of a topic on all nodes. Watch a topic with "gossipd watch --topic TOPIC".

TOPIC has up to 64 letters, digits and the characters . _ - and /. PAYLOAD has up to 64 KiB. As with "gossipd put",
- stands for standard input and @FILE for the contents of a file. Without PAYLOAD, the event is empty, and standard
input is not read.

The command returns as soon as this node has the event, and does not wait for watchers. With --replicas, it waits
until that many directly connected peers have the event, so that it survives a crash of this node.`,
		Example: `  gossipd event cache/flush
  git rev-parse HEAD | gossipd event deploy -
  gossipd event deploy v1.4.2 --replicas 2`,
		Args: args(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			payload, err := valueOf(cmd, append(args, "")[1])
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
func (c *client) watchEvents(cmd *cobra.Command, w eventWatch) error {
	query := url.Values{"topic": {w.topic}, "replay": {strconv.FormatBool(w.replay)},
		"positions": {strconv.FormatBool(w.reconnect || w.positionFile != "")}}
	if w.positionFile != "" {
		saved, err := os.ReadFile(w.positionFile)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		query.Set("from", strings.TrimSpace(string(saved)))
		if err := new(events.Position).UnmarshalText([]byte(query.Get("from"))); err != nil {
			return fmt.Errorf("%s: %w: delete the file to start a new watch", w.positionFile, err)
		}
		if err := savePosition(w.positionFile, query.Get("from")); err != nil { // fail before an event is handled
			return err
		}
	}
	each := func(e api.Event) error {
		if err := c.handleEvent(cmd, w.command, e); err != nil {
			return err
		}
		query.Set("from", e.Position)
		if w.positionFile != "" {
			if err := savePosition(w.positionFile, e.Position); err != nil {
				return err
			}
		}
		return cmd.Context().Err()
	}
	if !w.reconnect {
		return withProgress(query, func() error { return follow(cmd, c, "/v1/watch-events", query, each) })
	}
	for first := true; ; first = false {
		err := withProgress(query, func() error { return getJSON(cmd.Context(), c, "/v1/watch-events", query, each) })
		switch {
		case cmd.Context().Err() != nil:
			return nil
		case isFinal(err, first):
			return err
		case !c.awaitDaemon(cmd, err):
			return nil
		}
	}
}

// withProgress calls watch, which must send query. If query asks for positions, withProgress also asks for progress
// lines. An older daemon with --strict rejects that parameter, so a rejected request is repeated without it.
func withProgress(query url.Values, watch func() error) error {
	if query.Get("positions") == "true" {
		query.Set("progress", "true")
		err := watch()
		query.Del("progress")
		if refusal := (responseError{}); !errors.As(err, &refusal) || refusal.status != http.StatusBadRequest {
			return err
		}
	}
	return watch()
}

// handleEvent prints e, or runs the command for it if there is one.
func (c *client) handleEvent(cmd *cobra.Command, command string, e api.Event) error {
	if e.Event == api.Started || e.Event == api.Progress {
		return nil
	}
	if command == "" {
		return output(cmd, c, e, printEvent)
	}
	sender := e.Node
	if e.NodeID != 0 {
		sender = cmp.Or(e.Node, strconv.FormatUint(e.NodeID, 10))
	}
	err := c.shell(cmd, command, e, e.RawBytes, "GOSSIPD_EVENT="+e.Event, "GOSSIPD_TOPIC="+e.Topic,
		"GOSSIPD_NODE="+keyLine(sender), "GOSSIPD_MISSED="+strconv.FormatUint(e.Missed, 10))
	if err != nil {
		cmd.PrintErrf("gossipd: --exec for %s %s from %s, seq %d: %v; it is not retried\n",
			e.Event, e.Topic, api.Printable(cmp.Or(sender, "any node")), e.Seq, err)
	}
	return nil
}

// savePosition replaces the file atomically, so that killing the watch cannot leave a partial position behind.
func savePosition(path, position string) error {
	if err := os.WriteFile(path+".tmp", []byte(position+"\n"), 0o666); err != nil {
		return err
	}
	return os.Rename(path+".tmp", path)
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
