// Package cli implements the gossipd command line. The "run" subcommand starts a daemon, and all other subcommands
// are clients of a running daemon's control API.
package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/advice"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/daemon"
)

// Main runs the command given by os.Args and returns the process exit status.
func Main(version string) int {
	ctx, stderr, root := context.Background(), daemon.NewLogWriter(os.Stderr), NewCommand(version)
	if cmd, _, err := root.Find(os.Args[1:]); err == nil && slices.Contains([]string{"run", "watch", "members", "hold", "room"}, cmd.Name()) {
		// Only these long-running commands shut down gracefully. A signal kills the others immediately.
		ctx = daemon.SignalContext()
	}
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	switch {
	case errors.Is(err, api.ErrNotFound): // the message has the user's key, without quotes
		fmt.Fprintln(stderr, "gossipd:", err)
	case err != nil: // the errors of "gossipd run" may name settings of the library
		fmt.Fprintln(stderr, "gossipd:", advice.Translate(err.Error()))
	}
	stderr.Close()
	if errors.Is(context.Cause(ctx), daemon.ErrHangup) {
		// Follow the shell convention for death by signal. systemd treats this status as a failure and restarts the
		// node, which makes SIGHUP reload the configuration.
		return 128 + int(syscall.SIGHUP)
	}
	return exitStatus(err)
}

// exitStatus returns the exit status for a command's error. Status 78 is EX_CONFIG in sysexits.h.
func exitStatus(err error) int {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, api.ErrNotFound):
		return 3
	case errors.Is(err, errRefused):
		return 4
	case errors.As(err, new(config.Error)):
		return 78
	}
	return 1
}

// NewCommand returns the root command with all its subcommands. version is what --version prints.
func NewCommand(version string) *cobra.Command {
	root := &cobra.Command{
		Use:   "gossipd",
		Short: "Replicate keys and values to every machine in a cluster",
		Long: `gossipd is an eventually consistent key-value store that is replicated to every machine in a cluster.

"gossipd run" starts a node. The other commands talk to a running node through its control API.

Exit status:
  0    success
  3    the key does not exist
  4    "gossipd allow" refused the request
  78   "gossipd run" is misconfigured or the node is banned; restarting will not help
  129  stopped by SIGHUP
  1    any other failure`,
		Args: func(root *cobra.Command, args []string) error {
			if len(args) > 0 {
				return config.CommandError(root, args[0])
			}
			return nil
		},
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		Version:       version,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	address := root.PersistentFlags().String("api", api.DefaultAddress(),
		"control API address, unix:PATH or HOST:PORT; $GOSSIPD_API overrides the default")
	root.SetFlagErrorFunc(config.FlagError)
	root.AddCommand(runCommand(address, version))
	warn := func(text string) { root.PrintErrln("gossipd: warning:", oneLine(text)) }
	isDefault := func() bool { return !root.PersistentFlags().Changed("api") && os.Getenv("GOSSIPD_API") == "" }
	root.AddCommand(clientCommands(&client{address: address, isDefault: isDefault, timeout: time.Minute, warn: warn})...)
	return root
}

func runCommand(address *string, version string) *cobra.Command {
	d := daemon.Daemon{Version: version}
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run a node until SIGTERM or SIGINT",
		Long: `Run a node until SIGTERM or SIGINT.

On either signal, the node reports that it is draining, hands its writes to a member that stays, and leaves
the cluster. Other nodes list it as "left" until it runs again, so use the same signal to restart a node or to
remove it. A second signal kills the process immediately. SIGHUP also stops the node, but with exit status 129,
so that systemd restarts it with the current configuration. If no member has confirmed the node's last writes, the
exit status is 1.

Settings can also come from a config file: "cluster: demo" is equivalent to --cluster demo. Flags override the
file. Relative paths are resolved against the working directory.

A size without a unit is in bytes. All units are binary: 1M, 1MB and 1MiB are each 1,048,576 bytes, whereas 1M is
1,000,000 bytes in Kubernetes.

--seeds takes a comma-separated list of the following. Use the same list on all nodes.
  10.0.0.1:7946              the address of a node
  db.example:7946            all addresses of a DNS name
  srv=_gossip._tcp.example   the hosts and ports in DNS SRV records
  file=/etc/gossipd.seeds    a file with one HOST:PORT per line
  lb=lb.example:7946         a TCP load balancer in front of the nodes
  http-lb=lb.example/peers   an HTTP endpoint that lists nodes`,
		Example: `  gossipd run --cluster demo --name a
  gossipd run --cluster demo --name b --listen 127.0.0.1:7947 --seeds 127.0.0.1:7946 --api unix:b.sock`,
		Args: func(_ *cobra.Command, more []string) error {
			if len(more) > 0 {
				return config.Error{Err: fmt.Errorf(
					"unexpected argument %q: gossipd run takes only flags; separate multiple values with commas", more[0])}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			d.ReadFile(cmd.Flags())
			if d.CheckOnly {
				return d.Check(cmd.Context(), *address, cmd.OutOrStdout(), cmd.ErrOrStderr())
			}
			// Handle SIGPIPE so that the node keeps running if the process that reads its log exits.
			signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
			err := d.Run(cmd.Context(), *address, cmd.ErrOrStderr())
			// A malformed address will not become valid on a retry, so report a configuration error.
			if _, ok := errors.AsType[*net.AddrError](err); ok {
				err = config.Error{Err: err}
			}
			return err
		},
	}
	d.AddFlags(cmd)
	return cmd
}

func clientCommands(c *client) []*cobra.Command {
	readers := []*cobra.Command{
		getCommand(c),
		listCommand(c),
		watchCommand(c),
		holdCommand(c),
		roomCommand(c),
		{
			Use: "explain KEY", Short: "Show which node wrote a key and how it reached this node",
			Args: args(1, 1), ValidArgsFunction: c.completeKey,
			RunE: func(cmd *cobra.Command, args []string) error {
				return show(cmd, c, "/v1/explain", url.Values{"key": args}, printExplanation)
			},
		},
		membersCommand(c),
		metaCommand(c),
		{
			Use: "status", Short: "Show the status of this node and its connections", Args: args(0, 0),
			RunE: func(cmd *cobra.Command, _ []string) error {
				return getJSON(cmd.Context(), c, "/v1/status", nil, func(s api.Status) error {
					c.addVerdict(cmd.Context(), &s)
					return output(cmd, c, s, printStatus)
				})
			},
		},
		allowCommand(c),
		checkCommand(c),
		joinCommand(c),
	}
	for _, cmd := range readers {
		cmd.Flags().BoolVar(&c.json, "json", false, "print the output as JSON")
	}
	return append(readers,
		putCommand(c), deleteCommand(c), eventCommand(c), exportCommand(c), importCommand(c),
		bootstrapCommand(c), leaveCommand(c), forgetCommand(c), barCommand(c), unbarCommand(c),
	)
}

// args returns a validator that requires between min and max positional arguments.
func args(min, max int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if f := cmd.Flags().Lookup("stored"); f != nil && f.Changed && len(args) > max {
			return fmt.Errorf("usage: %s; to give --stored a timeout, use --stored=1m", cmd.UseLine())
		}
		if len(args) < min || len(args) > max {
			return errors.New("usage: " + cmd.UseLine())
		}
		return nil
	}
}

// show sends a GET request and prints each JSON value in the response: as JSON if --json is set, and otherwise by
// calling the function print.
func show[T any](cmd *cobra.Command, c *client, path string, query url.Values, print func(io.Writer, T)) error {
	return getJSON(cmd.Context(), c, path, query, func(v T) error { return output(cmd, c, v, print) })
}

// follow sends a GET request and passes every value in the streamed response to the callback "each". It returns nil
// if the user interrupts the command, and an error if the daemon ends the stream.
func follow[T any](cmd *cobra.Command, c *client, path string, query url.Values, each func(T) error) error {
	return endOfStream(cmd, getJSON(cmd.Context(), c, path, query, each))
}

// endOfStream returns the result of a command whose stream has ended with err, which may be nil.
func endOfStream(cmd *cobra.Command, err error) error {
	switch {
	case cmd.Context().Err() != nil:
		return nil
	case err == nil:
		return errStopped
	case errors.Is(err, errStopped): // the stream was cut off
		return fmt.Errorf("%w, or it closed the watch because the output was not read in time: see its log. "+
			"Behind a proxy, also check that the proxy does not limit the duration of a response", errStopped)
	}
	return err
}

// copyBody copies the body of resp to standard output, and closes it. It reports whether the body begins with none, the
// response for a prefix that matches no key.
func copyBody(cmd *cobra.Command, resp *http.Response, none string) (isEmpty bool, err error) {
	defer resp.Body.Close()
	var head bytes.Buffer
	if _, err = io.CopyN(io.MultiWriter(cmd.OutOrStdout(), &head), resp.Body, int64(len(none))); err == nil {
		_, err = io.Copy(cmd.OutOrStdout(), resp.Body)
	}
	if err != nil && err != io.EOF {
		return false, fmt.Errorf("output is incomplete: %w", err)
	}
	return head.String() == none, nil
}

// output writes v to standard output: as JSON if --json is set, and otherwise formatted by the function print.
func output[T any](cmd *cobra.Command, c *client, v T, print func(io.Writer, T)) error {
	if c.json {
		return json.NewEncoder(api.ControlEscaper{W: cmd.OutOrStdout()}).Encode(v)
	}
	var text bytes.Buffer
	print(&text, v)
	// Printing to a buffer first lets us report write errors, such as a full disk, in one place.
	_, err := text.WriteTo(cmd.OutOrStdout())
	return err
}
