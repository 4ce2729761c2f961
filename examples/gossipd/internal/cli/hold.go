package cli

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
)

// holdRetryInterval is the time between two attempts of "gossipd hold --reconnect".
const holdRetryInterval = 200 * time.Millisecond

func holdCommand(c *client) *cobra.Command {
	ttl := api.DefaultHoldTTL
	var reconnect bool
	var file valueFile
	cmd := &cobra.Command{
		Use:   "hold KEY {VALUE | --file FILE}",
		Short: "Set an ephemeral key, which exists for as long as this command runs",
		Long: `Set an ephemeral key on all nodes, and keep it until this command exits or is killed. Use it to register a
service or a worker. The value has up to 64 KiB. As with "gossipd put", VALUE is literal, and --file reads the value
from a file or from standard input.

The command prints "held KEY" once this node has the key. If someone deletes or overwrites the key, it prints
that, and "held KEY" again when the daemon has restored the value. A held key is not a lock: if several clients of
one daemon hold it, it has the value of the newest one, and exists until the last one ends. If clients of different
daemons hold it, its value alternates.

If the daemon stops, it deletes the key. If it crashes or is cut off, the key expires on the other nodes within
--ttl. The command exits with status 1 when it loses the daemon. With --reconnect, it instead sets the key again as
soon as the daemon is back. The first attempt must succeed in either case; "gossipd check --wait" waits for a daemon
that is starting.`,
		Example: `  gossipd hold --reconnect service:shop:10.0.0.5:9000 up &
  trap "kill $!" EXIT
  ./shop`,
		Args: file.args(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			value, err := readHeldValue(cmd, &file, args[1:])
			if err != nil || cmd.Context().Err() != nil {
				return err
			}
			return c.hold(cmd, url.Values{"key": args[:1], "ttl": {ttl.String()}}, value, reconnect)
		},
	}
	cmd.Flags().Var((*config.Duration)(&ttl), "ttl", "how long the key may outlive a crash of the daemon or its machine")
	cmd.Flags().BoolVar(&reconnect, "reconnect", false, "set the key again after the daemon has restarted")
	file.add(cmd, "value")
	return cmd
}

// readHeldValue returns the value for hold, or nil if the user interrupts the command first.
func readHeldValue(cmd *cobra.Command, file *valueFile, literal []string) ([]byte, error) {
	// The command handles signals itself, and a signal does not interrupt a read from a terminal or a pipe. The
	// goroutine is then left to end with the process.
	var value []byte
	done := make(chan error, 1)
	go func() {
		source, err := file.open(cmd, literal)
		if err == nil {
			value, err = io.ReadAll(io.LimitReader(source, api.MaxHeldValue+1))
			source.Close()
		}
		if len(value) > api.MaxHeldValue {
			err = fmt.Errorf("the value exceeds %v, the limit for a held key: use a smaller value", api.Size(api.MaxHeldValue))
		}
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-cmd.Context().Done():
		return nil, nil
	}
}

// hold holds a key and prints its events. It returns nil if the user interrupts the command.
func (c *client) hold(cmd *cobra.Command, query url.Values, value []byte, reconnect bool) error {
	ctx := cmd.Context()
	wasHeld, reported := false, ""
	for {
		resp, err := c.call(ctx, http.MethodPut, "/v1/hold", query, bytes.NewReader(value))
		if err == nil {
			wasHeld, reported = true, ""
			err = cmp.Or(decodeAll(resp, func(h api.Hold) error { return output(cmd, c, h, printHold) }), errStopped)
		}
		refusal, isRefused := errors.AsType[responseError](err)
		isTemporary := errors.Is(err, errStopped) || errors.Is(err, errNoResponse) ||
			isRefused && refusal.status == http.StatusServiceUnavailable
		switch {
		case ctx.Err() != nil:
			return nil
		case !wasHeld || !isTemporary:
			return err
		case !reconnect:
			return fmt.Errorf("the key is no longer held: %w", err)
		case err.Error() != reported:
			reported = err.Error()
			cmd.PrintErrln("gossipd: the key is not held, and will be set again:", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(holdRetryInterval):
		}
	}
}

func printHold(w io.Writer, h api.Hold) {
	fmt.Fprintf(w, "%s %s", h.Event, api.Printable(h.Key))
	if h.Event == api.Overwritten || h.Event == "deleted" {
		fmt.Fprintf(w, " by %s", nodeLabel(h.NodeID, h.Node))
	}
	fmt.Fprintln(w)
}
