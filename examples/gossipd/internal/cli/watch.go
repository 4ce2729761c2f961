package cli

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

func watchCommand(c *client) *cobra.Command {
	var command string
	var reconnect bool
	var events eventWatch
	cmd := &cobra.Command{
		Use:   "watch [PREFIX]",
		Short: "Watch the keys that start with PREFIX, or the events of a topic, and print each change or run a command",
		Long: `Print the keys that start with PREFIX, then each change: added, updated, deleted or expired.

--exec runs a shell command for each event, one at a time. The command gets GOSSIPD_KEY, GOSSIPD_EVENT and
GOSSIPD_TIME in its environment, and the value on standard input (with --json, the event as a JSON object). If
the command fails, watch reports the failure and continues. Changes are queued while the command runs, so it may
see only the latest value of a key that changes often. On a signal, watch waits for the command to finish. If sh
cannot be started, watch exits with status 1.

GOSSIPD_KEY may contain line breaks and escape codes. For logs, use GOSSIPD_KEY_LINE, in which such a key is a JSON
string, and print it with printf, because echo interprets backslashes in some shells. An environment cannot hold
NUL, so for a key with that character, GOSSIPD_KEY is the JSON string too.

If the daemon stops, or closes the watch because its output is not being read (see --stall-timeout of "gossipd
run"), watch exits with status 1. With --reconnect or --exec, watch instead reconnects when the daemon is ready,
and reports whatever changed in between. Keys that expired in between are reported as deleted. A watch of keys begins
only once the daemon is ready.

--topic watches the events that "gossipd event" sends, instead of keys. Each event is reported once, in its
sender's order, and a "gap" is reported in place of events that were missed. The watch starts with new events,
or with --replay with those that the cluster still retains. --position-file records each event after it has been
printed or its command has exited, and makes the next watch continue from there. The file is refreshed every minute
while the topic is quiet. With --exec, the command gets GOSSIPD_EVENT (published), GOSSIPD_TOPIC and
GOSSIPD_NODE (the sender), and the payload on standard input. It does not run for a gap, which is printed to standard
error instead. If the command fails, it is not retried. If sh cannot be started, or is killed together
with the watch, the next watch gets the event again. An empty position file yields a gap.`,
		Example: `  gossipd watch --exec 'printf "%s\n" "$GOSSIPD_TIME $GOSSIPD_EVENT $GOSSIPD_KEY_LINE" >>changes.log' config:
  gossipd watch --exec '[ "$GOSSIPD_KEY" != motd ] || cat >motd' motd   # the argument is a prefix, so check the key
  gossipd watch --topic deploy --position-file deploy.position --exec ./deploy.sh`,
		Args: args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch isTopic := cmd.Flags().Changed("topic"); {
			case isTopic && len(args) > 0:
				return errors.New("specify either a prefix or --topic, not both")
			case isTopic:
				events.command, events.reconnect = command, reconnect || command != ""
				return c.watchEvents(cmd, events)
			case events != eventWatch{}:
				return errors.New("--replay and --position-file require --topic")
			}
			c.explainIdleWatch(cmd, prefixOf(args))
			if command == "" {
				print := func(i api.Info) error { return output(cmd, c, i, printChange) }
				if reconnect {
					return c.resume(cmd, args, print)
				}
				for {
					err := follow(cmd, c, "/v1/watch", url.Values{"prefix": args}, print)
					if !isNotReady(err) {
						return err
					}
					if !c.awaitData(cmd, err) {
						return nil
					}
				}
			}
			return c.resume(cmd, args, func(i api.Info) error {
				if err := c.exec(cmd, command, i); errors.Is(err, errNotHandled) {
					return err
				} else if err != nil {
					cmd.PrintErrf("gossipd: --exec for %s %s: %v\n", i.Event, api.Printable(i.Key), err)
				}
				return cmd.Context().Err()
			})
		},
	}
	cmd.Flags().StringVar(&command, "exec", "", "run `COMMAND` for each existing key and each change")
	cmd.Flags().BoolVar(&reconnect, "reconnect", false, "resume an interrupted watch, and report what changed in between")
	cmd.Flags().StringVar(&events.topic, "topic", "", "watch the events of `TOPIC` instead of keys")
	cmd.Flags().BoolVar(&events.replay, "replay", false, "with --topic, start with the events that are still retained")
	cmd.Flags().StringVar(&events.positionFile, "position-file", "",
		"with --topic, resume from and save the position in `FILE`")
	return cmd
}

// exec runs the --exec command for one change and waits for it to exit.
func (c *client) exec(cmd *cobra.Command, command string, i api.Info) error {
	key, line := i.Key, keyLine(i.Key)
	if strings.Contains(key, "\x00") { // the command could not start with NUL in its environment
		key = line
	}
	return c.shell(cmd, command, i, i.RawBytes, "GOSSIPD_KEY="+key, "GOSSIPD_KEY_LINE="+line,
		"GOSSIPD_EVENT="+i.Event, "GOSSIPD_TIME="+i.Time.Format(time.RFC3339Nano))
}

// errNotHandled means that the --exec command did not get the chance to handle an event, as opposed to failing.
var errNotHandled = errors.New("--exec has not handled the event")

// shell runs a command with additional environment variables, and waits for it to exit. Its standard input is the
// JSON encoding of v if --json is set, and otherwise in. The error wraps errNotHandled if the shell cannot start, or is
// killed together with the watch.
func (c *client) shell(cmd *cobra.Command, command string, v any, in []byte, env ...string) error {
	if c.json {
		var err error
		if in, err = api.Marshal(v); err != nil {
			return err
		}
	}
	// The terminal sends Ctrl-C and hangups to the child process too. Make the child ignore them, so that the
	// command can finish.
	p := exec.Command("sh", "-c", `trap "" INT HUP; `+command)
	p.Env = append(os.Environ(), env...)
	p.Stdin, p.Stdout, p.Stderr = bytes.NewReader(in), cmd.OutOrStdout(), os.Stderr
	if err := p.Start(); err != nil {
		return fmt.Errorf("%w: %w: check that sh is in $PATH and can be started", errNotHandled, err)
	}
	err := p.Wait()
	if err != nil && p.ProcessState.ExitCode() < 0 {
		// A supervisor such as systemd sends SIGTERM to all processes of a service, in any order.
		select {
		case <-cmd.Context().Done():
			return fmt.Errorf("%w: %w", errNotHandled, err)
		case <-time.After(100 * time.Millisecond):
		}
	}
	return err
}

// resyncDelay is how long to wait after a daemon restart before reporting missing keys as deleted. The delay is
// needed because a node without --seeds reports that it is ready before its peers have reconnected and sent it
// their keys.
const resyncDelay = 5 * time.Second

// resume watches the keys with the given prefix, and passes every existing key and every change to the callback
// "each". If the daemon restarts, resume reconnects and reports only what changed in the meantime.
func (c *client) resume(cmd *cobra.Command, prefixes []string, each func(api.Info) error) error {
	values := make(map[string][sha256.Size]byte) // hash of the last reported value of each key
	query := url.Values{"prefix": prefixes, "mark": {"true"}}
	for first, resyncing := true, false; ; first = false {
		ctx, reconnect := context.WithCancel(cmd.Context())
		var resync *time.Timer
		// missing holds the previously reported keys that the daemon has not yet sent on this connection.
		missing := maps.Clone(values)
		err := getJSON(ctx, c, "/v1/watch", query, func(i api.Info) error {
			switch i.Event {
			case "replayed":
				if len(missing) > 0 && !resyncing {
					resync = time.AfterFunc(resyncDelay, reconnect)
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
		resyncing = ctx.Err() != nil
		reconnect()
		if resync != nil {
			resync.Stop()
		}
		switch {
		case cmd.Context().Err() != nil:
			return nil
		case resyncing && !errors.Is(err, errNotHandled):
			continue
		case isNotReady(err):
			if !c.awaitData(cmd, err) {
				return nil
			}
		case isFinal(err, first):
			return err
		case !c.awaitDaemon(cmd, err):
			return nil
		}
	}
}

// isNotReady reports whether the daemon has refused a request because it may be missing keys.
func isNotReady(err error) bool {
	refusal, ok := errors.AsType[responseError](err)
	return ok && strings.HasPrefix(refusal.body.Error, api.MissingKeys)
}

// awaitData tells the user that the daemon has refused a watch with err, and waits until it is ready. It returns false if the
// user interrupts the command first.
func (c *client) awaitData(cmd *cobra.Command, err error) bool {
	cmd.PrintErrln("gossipd: the watch is waiting:", err)
	return c.awaitReady(cmd.Context())
}

// isFinal reports whether a watch that has ended with err must not reconnect. The argument first says whether it was
// the first connection, which has to find the daemon running.
func isFinal(err error, first bool) bool {
	return err != nil && !errors.Is(err, errStopped) && (first || !errors.Is(err, errNoResponse))
}

// awaitDaemon tells the user that a watch has ended with err, which may be nil, and waits until it can resume. It
// returns false if the user interrupts the command first.
func (c *client) awaitDaemon(cmd *cobra.Command, err error) bool {
	if _, gone := c.ready(cmd.Context(), 0); err != nil && gone == nil {
		cmd.PrintErrln("gossipd: the watch was interrupted, and will now resume")
	} else {
		cmd.PrintErrln("gossipd: the daemon has stopped; the watch will resume when it is ready again")
	}
	return c.awaitReady(cmd.Context())
}

// awaitReady waits until the daemon is ready. It returns false if ctx is done first.
func (c *client) awaitReady(ctx context.Context) bool {
	for s := (api.Status{}); !s.Ready; s, _ = c.ready(ctx, 0) {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(200 * time.Millisecond):
		}
	}
	return true
}
