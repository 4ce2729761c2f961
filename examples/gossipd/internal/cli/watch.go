package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

func watchCommand(c *client) *cobra.Command {
	var command string
	cmd := &cobra.Command{
		Use:   "watch [PREFIX]",
		Short: "Print the keys that begin with PREFIX, then each change, or run a command for each",
		Long: `Print the keys that begin with PREFIX, then each change: added, updated, deleted or expired.

--exec runs a command with sh for each of them, one after the other. It finds GOSSIPD_KEY, GOSSIPD_EVENT and
GOSSIPD_TIME in its environment, and the value on standard input; with --json, the object that watch --json
prints. If the command fails, watch says so and goes on with the next change. While it runs, changes wait, and
of a key that changes often, it may see only the last value. At a signal, watch lets it finish.

When gossipd stops, watch exits with status 1. The next one begins with all keys again, as "added", and does not
tell which were deleted meanwhile. With --exec, it waits for gossipd instead, and then runs the command for
what has changed; keys that have expired count as deleted.`,
		Example: `  gossipd watch --exec 'echo "$GOSSIPD_TIME $GOSSIPD_EVENT $GOSSIPD_KEY" >>changes.log' config:
  gossipd watch --exec 'cat >motd' motd`,
		Args: args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if command == "" {
				return follow(cmd, c, "/v1/watch", url.Values{"prefix": args}, func(i api.Info) error {
					return output(cmd, c, i, printChange)
				})
			}
			return c.resume(cmd, args, func(i api.Info) error {
				if err := c.exec(cmd, command, i); err != nil {
					cmd.PrintErrf("gossipd: --exec for %s %s: %v\n", i.Event, api.Printable(i.Key), err)
				}
				return cmd.Context().Err()
			})
		},
	}
	cmd.Flags().StringVar(&command, "exec", "", "run `COMMAND` for each key and change")
	return cmd
}

// exec runs a command for a change, and waits for it.
func (c *client) exec(cmd *cobra.Command, command string, i api.Info) error {
	in := i.RawBytes
	if c.json {
		var err error
		if in, err = json.Marshal(i); err != nil {
			return err
		}
	}
	// A terminal sends Ctrl-C to the command, too.
	p := exec.Command("sh", "-c", `trap "" INT HUP; `+command)
	changed := cmp.Or(i.Time, i.Written) // older nodes do not say Time
	p.Env = append(os.Environ(),
		"GOSSIPD_KEY="+i.Key, "GOSSIPD_EVENT="+i.Event, "GOSSIPD_TIME="+changed.Format(time.RFC3339Nano))
	p.Stdin, p.Stdout, p.Stderr = bytes.NewReader(in), cmd.OutOrStdout(), os.Stderr
	return p.Run()
}

// settle is how long a node that was restarted may lack keys that others have. One without --seeds counts as
// ready before they have found it again.
const resyncDelay = 5 * time.Second

// resume calls each for every key with a prefix and every change, as a watch does, and goes on when gossipd
// was restarted. It then passes only what has changed meanwhile.
func (c *client) resume(cmd *cobra.Command, prefixes []string, each func(api.Info) error) error {
	values := make(map[string][sha256.Size]byte) // that each has got, by key
	query := url.Values{"prefix": prefixes, "mark": {"true"}}
	for first, settled := true, false; ; first = false {
		ctx, again := context.WithCancel(cmd.Context())
		missing := maps.Clone(values) // those that gossipd has not shown since this watch began
		err := getJSON(ctx, c, "/v1/watch", query, func(i api.Info) error {
			switch i.Event {
			case "replayed":
				if len(missing) > 0 && !settled {
					time.AfterFunc(resyncDelay, again)
					return nil
				}
				for _, key := range slices.Sorted(maps.Keys(missing)) {
					delete(missing, key)
					delete(values, key)
					if err := each(api.Info{Event: "deleted", Time: time.Now(), Key: key}); err != nil {
						return err
					}
				}
				return nil
			case "deleted", "expired":
				delete(missing, i.Key)
				delete(values, i.Key)
				return each(i)
			}
			before, known := missing[i.Key]
			delete(missing, i.Key)
			values[i.Key] = sha256.Sum256(i.RawBytes)
			if known && before == values[i.Key] {
				return nil
			}
			if known {
				i.Event = "updated"
			}
			return each(i)
		})
		settled = ctx.Err() != nil
		again()
		switch {
		case cmd.Context().Err() != nil:
			return nil
		case settled:
			continue
		case err != nil && !errors.Is(err, errStopped) && (first || !errors.Is(err, errNoResponse)):
			return err
		}
		cmd.PrintErrln("gossipd: gossipd has stopped: the watch goes on once it is back and ready")
		for s := (api.Status{}); !s.Ready; s, _ = c.ready(cmd.Context(), 0) { // before that, it may lack keys
			select {
			case <-cmd.Context().Done():
				return nil
			case <-time.After(200 * time.Millisecond):
			}
		}
	}
}
