package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
		Use:   "bar NODE WHY",
		Short: "Shut a node out for good, by its name or ID",
		Long: `Shut a node out for good, by its name or ID, for example because its machine was stolen.
Its gossipd stops and logs WHY. All others refuse it until "gossipd unbar NODE", also after a restart of all nodes
if these have a --store. "gossipd list barred:" shows who is barred, by ID, and why.`,
		Args: args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := c.do(cmd.Context(), http.MethodPut, "/v1/bar", url.Values{"node": args[:1]}, strings.NewReader(args[1]))
			if err != nil {
				return err
			}
			err = getJSON(cmd.Context(), c, "/v1/members", nil, func(all []api.Member) error {
				if !slices.ContainsFunc(all, func(m api.Member) bool { return m.Name == args[0] || strconv.FormatUint(m.NodeID, 10) == args[0] }) {
					cmd.PrintErrf("%s is barred, but is no member now. If you meant another node, see \"gossipd members\"\n", api.Printable(args[0]))
				}
				return nil
			})
			if errors.Is(err, errNoResponse) || errors.Is(err, errStopped) {
				cmd.PrintErrln("This gossipd has stopped: it was the barred node")
				return nil
			}
			return err
		},
	}
}

func unbarCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "unbar NODE", Short: "Let a barred node in again", Args: args(1, 1),
		Long: "Let a barred node in again. Its gossipd has stopped: start it afterwards.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.do(cmd.Context(), http.MethodDelete, "/v1/bar", url.Values{"node": args}, nil)
		},
	}
}

func membersCommand(c *client) *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "members",
		Short: "List the nodes: alive, suspect, failed, left or barred",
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
	cmd.Flags().BoolVar(&watch, "watch", false, "print the nodes, then each change")
	return cmd
}

func checkCommand(c *client) *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Succeed if this node is ready, for probes and rolling restarts",
		Long: `Succeed if this node is ready: it holds what its network held when it joined.
Otherwise, print the reason in a line and exit with status 1.`,
		Args: args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := c.ready(cmd.Context(), wait)
			if err != nil {
				return err
			}
			if err := output(cmd, c, s, func(w io.Writer, s api.Status) {
				if s.Ready {
					fmt.Fprintln(w, "ready")
				}
			}); err != nil {
				return err
			}
			if !s.Ready {
				return errors.New("not ready: " + s.Reason)
			}
			return nil
		},
	}
	cmd.Flags().Var((*config.Duration)(&wait), "wait", "how long to wait until it is ready, such as 30s")
	return cmd
}

func leaveCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "leave", Short: "Stop this node for good", Args: args(0, 0),
		Long: `Stop this node for good. Its gossipd ends with exit status 0, so that systemd does not start it again
until the next boot: write "systemctl disable gossipd", too. Kubernetes and Docker may start it at once:
there, remove the pod or the container instead.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return c.do(cmd.Context(), http.MethodPost, "/v1/leave", nil, nil)
		},
	}
}

func forgetCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "forget NODE", Short: "Take a failed node off the list, by its name or ID", Args: args(1, 1),
		Long: `Take a failed node off the list that all nodes have, by its name or ID, if it will not come back.
If it does, it is a member again. To shut it out, write gossipd bar.`,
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
				cmd.PrintErrf("%s has %s, and goes from the list within %v\n",
					api.Printable(args[0]), f.State, time.Until(f.ListedUntil).Round(time.Minute))
			}
			return nil
		},
	}
}
