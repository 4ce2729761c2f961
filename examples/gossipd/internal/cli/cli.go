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

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/daemon"
)

func Main(version string) int {
	ctx, stderr, root := context.Background(), daemon.NewLogWriter(os.Stderr), NewCommand(version)
	if cmd, _, err := root.Find(os.Args[1:]); err == nil && slices.Contains([]string{"run", "watch", "members"}, cmd.Name()) {
		ctx = daemon.SignalContext() // which ends all others at once
	}
	root.SetErr(stderr)
	err := root.ExecuteContext(ctx)
	if err != nil {
		fmt.Fprintln(stderr, "gossipd:", err)
	}
	stderr.Close()
	if errors.Is(context.Cause(ctx), daemon.ErrHangup) {
		return 128 + int(syscall.SIGHUP) // as a shell has it; systemd starts a node again that ends with it
	}
	return exitStatus(err)
}

// exitStatus returns what a command ends with. 78 is EX_CONFIG of sysexits.h, which systemd shows as CONFIG.
func exitStatus(err error) int {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, api.ErrNotFound):
		return 3
	case errors.As(err, new(config.Error)):
		return 78
	}
	return 1
}

func NewCommand(version string) *cobra.Command {
	root := &cobra.Command{
		Use:   "gossipd",
		Short: "Keep keys and values the same on every machine of a cluster",
		Long: `gossipd keeps keys and values the same on every machine of a cluster.

"gossipd run" is a node. The other commands talk to a running one over its control API.
Exit status: 0 for success, 3 if there is no such key, 78 if "gossipd run" has a wrong setting or its node is
barred, so that another start would fail, too, 129 after SIGHUP, and 1 for any other failure.`,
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
	address := root.PersistentFlags().String("api", api.DefaultAddress(), "address of the control API: unix:PATH or HOST:PORT; default from $GOSSIPD_API")
	root.SetFlagErrorFunc(config.FlagError)
	root.AddCommand(runCommand(address, version))
	root.AddCommand(clientCommands(&client{address: address, timeout: time.Minute})...)
	return root
}

func runCommand(address *string, version string) *cobra.Command {
	d := daemon.Daemon{Version: version}
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run a node until SIGTERM or SIGINT",
		Long: `Run a node until SIGTERM or SIGINT. It then hands its last writes to the others. These list it as "left",
and as alive once it runs again, so the signal does for a restart and for a goodbye. A second one ends it at
once. SIGHUP does the same with exit status 129: systemd then starts it again, with its new settings.

A config file has the same settings as the flags: "cluster: demo" for --cluster demo. Flags win. Relative
paths count from the folder in which gossipd starts.

--seeds takes these, with commas between them. Give all nodes the same ones:
  10.0.0.1:7946              a node
  db.example:7946            all addresses of a DNS name
  srv=_gossip._tcp.example   the hosts and ports of SRV records
  file=/etc/gossipd.seeds    a file with one of the first two in each line
  lb=lb.example:7946         a TCP load balancer in front of the nodes
  http-lb=lb.example/peers   an HTTP server that names nodes`,
		Example: `  gossipd run --cluster demo --name a
  gossipd run --cluster demo --name b --listen 127.0.0.1:7947 --seeds 127.0.0.1:7946 --api unix:b.sock`,
		Args: func(_ *cobra.Command, more []string) error {
			if len(more) > 0 {
				return config.Error{Err: fmt.Errorf("write gossipd run [flags], without %q: commas separate the values of a flag", more[0])}
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			d.ReadFile(cmd.Flags())
			if d.CheckOnly {
				return d.Check(*address, cmd.OutOrStdout(), cmd.ErrOrStderr())
			}
			signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // the node goes on without the reader of its log
			err := d.Run(cmd.Context(), *address, cmd.ErrOrStderr())
			if errors.As(err, new(*net.AddrError)) { // no address, whatever the network is like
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
		{
			Use: "explain KEY", Short: "Say who wrote a key, and how it came to this node",
			Args: args(1, 1), ValidArgsFunction: c.completeKey,
			RunE: func(cmd *cobra.Command, args []string) error {
				return show(cmd, c, "/v1/explain", url.Values{"key": args}, printExplanation)
			},
		},
		membersCommand(c),
		{
			Use: "status", Short: "Show the state of this node and its links", Args: args(0, 0),
			RunE: func(cmd *cobra.Command, _ []string) error {
				return show(cmd, c, "/v1/status", nil, printStatus)
			},
		},
		checkCommand(c),
	}
	for _, cmd := range readers {
		cmd.Flags().BoolVar(&c.json, "json", false, "print JSON, for scripts")
	}
	return append(readers,
		putCommand(c), deleteCommand(c), exportCommand(c), importCommand(c),
		leaveCommand(c), forgetCommand(c), barCommand(c), unbarCommand(c),
	)
}

func args(min, max int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if f := cmd.Flags().Lookup("stored"); f != nil && f.Changed && len(args) > max {
			return fmt.Errorf("write %s, and a limit as in --stored=1m", cmd.UseLine())
		}
		if len(args) < min || len(args) > max {
			return errors.New("write " + cmd.UseLine())
		}
		return nil
	}
}

func show[T any](cmd *cobra.Command, c *client, path string, query url.Values, print func(io.Writer, T)) error {
	return getJSON(cmd.Context(), c, path, query, func(v T) error { return output(cmd, c, v, print) })
}

// follow calls each with every value of the response to a GET until the user or gossipd ends it.
func follow[T any](cmd *cobra.Command, c *client, path string, query url.Values, each func(T) error) error {
	err := getJSON(cmd.Context(), c, path, query, each)
	switch {
	case cmd.Context().Err() != nil:
		return nil
	case err == nil:
		return errStopped
	}
	return err
}

// copy prints the response to a GET as it is.
func (c *client) copy(cmd *cobra.Command, path string, query url.Values) error {
	resp, err := c.call(cmd.Context(), http.MethodGet, path, query, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(cmd.OutOrStdout(), resp.Body); err != nil {
		return fmt.Errorf("the output is not complete: %w", err)
	}
	return nil
}

func output[T any](cmd *cobra.Command, c *client, v T, print func(io.Writer, T)) error {
	if c.json {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(v)
	}
	var text bytes.Buffer
	print(&text, v)
	_, err := text.WriteTo(cmd.OutOrStdout()) // may be a file on a full disk
	return err
}
