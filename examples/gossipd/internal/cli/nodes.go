package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
)

func barCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use:   "bar NODE REASON",
		Short: "Ban a node from the cluster, by name or ID",
		Long: `Ban a node from the cluster, by name or ID, for example because its machine was stolen. Run the command on
another node.

The banned daemon logs REASON and exits. Other nodes reject it until you run "gossipd unbar NODE". The ban
survives a restart of the whole cluster if the nodes have a --store. "gossipd list barred:" shows the IDs of
banned nodes and the reasons.`,
		Args: args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := c.do(cmd.Context(), http.MethodPut, "/v1/bar", url.Values{"node": args[:1]}, strings.NewReader(args[1]))
			if err != nil {
				return err
			}
			// The ban has succeeded, so a failure to give this hint is no error.
			_ = getJSON(cmd.Context(), c, "/v1/members", nil, func(all []api.Member) error {
				if !slices.ContainsFunc(all, func(m api.Member) bool { return m.Name == args[0] || strconv.FormatUint(m.NodeID, 10) == args[0] }) {
					cmd.PrintErrf("%s is now banned, but is not a current member. "+
						"If you meant another node, see \"gossipd members\"\n", api.Printable(args[0]))
				}
				return nil
			})
			return nil
		},
	}
}

func unbarCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "unbar NODE", Short: "Lift the ban on a node", Args: args(1, 1),
		Long: "Lift the ban on a node. Its daemon exited when it was banned, so start it again afterward.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.do(cmd.Context(), http.MethodDelete, "/v1/bar", url.Values{"node": args}, nil)
		},
	}
}

func membersCommand(c *client) *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "members",
		Short: "List the members and their states: alive, suspect, failed, left or barred (banned)",
		Args:  args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if watch {
				return follow(cmd, c, "/v1/watch-members", nil, func(m api.Member) error {
					return output(cmd, c, m, printMemberChange)
				})
			}
			return show(cmd, c, "/v1/members", nil, printMembers)
		},
	}
	cmd.Flags().BoolVar(&watch, "watch", false, "print the members, then each membership change")
	return cmd
}

func checkCommand(c *client) *cobra.Command {
	var wait, maxLag time.Duration
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Check whether this node is ready, for probes and rolling restarts",
		Long: `Check whether this node is ready, and print "ready". If it is not, print the reason and exit with status 1.

A node is ready once it has the data that the cluster held when it joined, so that the previous node may stop. It
answers no reads before that. The check never passes merely because no other node has answered. For a new cluster
whose seeds do not all answer, see "gossipd bootstrap".

A node stays ready if it falls behind later. With --max-lag, the check also fails if the node has been behind
its peers for longer than that, or is missing keys because their values exceed --max-value or --max-bytes. A node reports lag
after five to ten seconds, so shorter lag never fails the check. Only a node that has not caught up yet shows its
missing writes at once, as progress in "gossipd status". Use --max-lag for monitoring rather than for a load
balancer, because a burst of writes can put all nodes behind at the same time.`,
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if maxLag < 0 {
				return errors.New("--max-lag must not be negative")
			}
			s, err := c.ready(cmd.Context(), wait)
			if err != nil {
				return err
			}
			var problem error
			switch {
			case !s.Safe:
				problem = errors.New("not ready: " + s.SafeReason)
			case !cmd.Flags().Changed("max-lag"):
			case s.Lag.Seconds > maxLag.Seconds():
				problem = fmt.Errorf("behind by %v", s.Lag)
			case s.Withheld > 0:
				problem = errors.New(describeWithheld(s.Withheld))
			case isIncomplete(s):
				problem = errors.New(noRoom)
			}
			if err := output(cmd, c, s, func(w io.Writer, _ api.Status) {
				if problem == nil {
					fmt.Fprintln(w, "ready")
				}
			}); err != nil {
				return err
			}
			return problem
		},
	}
	cmd.Flags().Bool("safe", false, "has no effect, because the check always passes only if the previous node may stop")
	cmd.Flags().Var((*config.Duration)(&wait), "wait", "how long to wait for the node to become ready, such as 30s")
	cmd.Flags().Var((*config.Duration)(&maxLag), "max-lag",
		"also fail if the node has been behind for longer than this, such as 1m, or is missing oversized keys; --wait does not apply")
	return cmd
}

func bootstrapCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "bootstrap", Short: "Create a cluster although some of its seeds do not answer", Args: args(0, 0),
		Long: `Declare that the cluster is new, so that this node becomes ready although some of its seeds
do not answer. The other nodes then become ready by joining it. The command does not wait for that, changes
no data, and has no effect on a node that reaches a running cluster or on later runs of the daemon.

A cluster needs this command only if some address in --seeds is not the advertised address of a running node,
such as a machine that is not up yet or a load balancer. Run it on one node, when you create the cluster or
after all of its nodes were down.

"gossipd run --bootstrap" does this at every start, so that no outage needs an operator. Use that only if the
clients can write the keys again: a node whose network is late then becomes ready alone and empty, and a
rolling restart can lose all data.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.do(cmd.Context(), http.MethodPost, "/v1/bootstrap", nil, nil)
		},
	}
}

func joinCommand(c *client) *cobra.Command {
	timeout := api.DefaultTimeout
	cmd := &cobra.Command{
		Use:   "join HOST:PORT...",
		Short: "Connect to the node at an address now, and merge the two clusters",
		Long: `Connect to the node at an address now, and print its name or the reason for the failure.

Both nodes must have the same --cluster. If each has other members, all of them become one cluster. The addresses
of a DNS name are tried in turn. It is not an error if the node is already a member.

With several addresses, the command joins each, and succeeds if at least one join does. With --json, it prints one
object for each address, which has the fields "error" and "reason" if that join failed.

The address does not become a seed. A node without a --store forgets it when it stops, so add it to --seeds too.`,
		Args: args(1, math.MaxInt),
		RunE: func(cmd *cobra.Command, addresses []string) error {
			var failures []error
			for _, address := range addresses {
				peer, err := c.join(cmd.Context(), address, timeout)
				var failed responseError
				switch {
				case err == nil:
					err = output(cmd, c, peer, printJoined)
				case errors.As(err, &failed):
					failures = append(failures, err)
					err = output(cmd, c, failed.body, func(io.Writer, api.Failure) {}) // as text, it goes to stderr below
				}
				if err != nil {
					return err
				}
			}
			if len(failures) == len(addresses) {
				return errors.Join(failures...)
			}
			for _, err := range failures {
				cmd.PrintErrln("gossipd:", err)
			}
			return nil
		},
	}
	cmd.Flags().Var((*config.Duration)(&timeout), "timeout", "how long to wait for each address")
	return cmd
}

func (c *client) join(ctx context.Context, address string, timeout time.Duration) (peer api.Peer, err error) {
	resp, err := c.call(ctx, http.MethodPost, "/v1/join", url.Values{"address": {address}, "timeout": {timeout.String()}}, nil)
	if err != nil {
		return peer, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(&peer); err != nil {
		return peer, fmt.Errorf("%w: %w", errStopped, err)
	}
	return peer, nil
}

func printJoined(w io.Writer, p api.Peer) {
	fmt.Fprintf(w, "joined %s at %s\n", nodeLabel(p.NodeID, p.Name), api.Printable(p.Address))
}

func leaveCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "leave", Short: "Leave the cluster and stop the daemon", Args: args(0, 0),
		Long: `Leave the cluster and stop the daemon. The node first hands its writes to a member that stays, and if they
may be lost, both the command and the daemon exit with status 1.

Otherwise the daemon exits with status 0, so systemd does not restart it until the next boot. To remove the node
permanently, also run "systemctl disable gossipd". Kubernetes and Docker may restart the daemon immediately,
so remove the pod or container instead.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.do(cmd.Context(), http.MethodPost, "/v1/leave", nil, nil)
		},
	}
}

func forgetCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "forget NODE", Short: "Remove a failed node from the member list, by name or ID", Args: args(1, 1),
		Long: `Remove a failed node from the member list on all nodes, by name or ID. Use this for a node that will not
come back. If it does come back, it rejoins the cluster; to prevent that, use "gossipd bar".
Forgetting a node also frees the keys that it has announced, which "gossipd status" counts as hidden.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			resp, err := c.call(cmd.Context(), http.MethodPost, "/v1/forget", url.Values{"node": args}, nil)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			var f api.Forgotten
			if err := json.NewDecoder(resp.Body).Decode(&f); err != nil {
				return fmt.Errorf("%w: %w", errStopped, err)
			}
			if f.State != "" {
				cmd.PrintErrf("%s has %s and will be removed from the member list within %v\n",
					api.Printable(args[0]), f.State, time.Until(f.ListedUntil).Round(time.Minute))
			}
			return nil
		},
	}
}
