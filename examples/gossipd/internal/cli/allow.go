package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
)

var errRefused = errors.New("too many requests")

func allowCommand(c *client) *cobra.Command {
	cost := config.Count(1)
	cmd := &cobra.Command{
		Use:   "allow LIMITER TENANT",
		Short: "Charge a request to a tenant's rate limit, and fail if the limit is used up",
		Long: `Charge a request to a tenant's rate limit, which all nodes share. The exit status is 0 if the request may
proceed, 4 if the limit is used up, and 1 if there is no decision, as when the daemon is down.

Declare the limiter with --rate-limits of "gossipd run". A tenant is any name, such as a user or an address.
To give one its own limit, put a rate such as 100/1h in the key limit:LIMITER:TENANT.`,
		Example: `  gossipd allow mail ann && ./send-mail ann
  gossipd allow mail ann --cost 0 --json | jq .remaining`,
		Args: args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			query := url.Values{"limiter": {args[0]}, "tenant": {args[1]}, "cost": {cost.String()}}
			resp, err := c.call(cmd.Context(), http.MethodPost, api.AllowPath, query, nil)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			var d api.Decision
			if json.NewDecoder(resp.Body).Decode(&d) != nil || d.Limit == 0 {
				return fmt.Errorf("%w: status %d has no decision: check --api, and any proxy", errNoResponse, resp.StatusCode)
			}

			if err := output(cmd, c, d, printDecision); err != nil || d.Allowed {
				return err
			}
			return fmt.Errorf("%w: retry in %.0fs", errRefused, math.Ceil(d.RetryAfter))
		},
	}
	cmd.Flags().Var(&cost, "cost", "`number` of requests to charge; 0 only shows what remains")
	return cmd
}

func printDecision(w io.Writer, d api.Decision) {
	if d.Allowed {
		fmt.Fprintf(w, "allowed, %d of %d left\n", d.Remaining, d.Limit)
	}
}
