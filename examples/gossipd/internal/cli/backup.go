package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

func exportCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use:   "export [PREFIX]",
		Short: "Write the keys that begin with PREFIX, with values and times, as a backup",
		Long: `Write the keys that begin with PREFIX, with values and times, as a backup for "gossipd import".
Keys of the network itself are not in it, and neither is who is barred.

Each line is a JSON object: key, text (or raw_bytes in base64, if the value is large or not UTF-8), written,
and expires if it does. The last line has only their number: without it, the backup was cut. If this node has not
caught up with its network, export writes what there is, and fails.`,
		Example: `  gossipd export >backup.jsonl`,
		Args:    args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			before, err := c.ready(cmd.Context(), 0)
			if err != nil {
				return err
			}
			if err := c.copy(cmd, "/v1/backup", url.Values{"prefix": args}); err != nil {
				return err
			}
			if !before.Ready {
				return errors.New("keys may be missing: this node was not ready: " + before.Reason)
			}
			return nil
		},
	}
}

func importCommand(c *client) *cobra.Command {
	var overwrite, undelete bool
	var prefix string
	cmd := &cobra.Command{
		Use:   "import [FILE]",
		Short: "Write the keys of a backup, from a file or standard input",
		Long: `Write the keys of a backup from "gossipd export" into a new or running cluster.

Each key counts as written when it was, and expires when it would have. So a newer value stays, and a key that
was deleted since stays deleted, unless the deletion is older than --tombstone-ttl of "gossipd run" (a day by
default). --undelete also restores keys that were deleted more recently. --overwrite does that, too, and replaces
newer values. In a line that you change by hand, delete "written": the value then counts as new.

If lines are damaged or missing, import names them and exits with status 1. The others count. You may import a
backup again, or some of its lines without the last one, which counts them. So a backup that was cut before its
last line is no error: import only warns.`,
		Example: `  gossipd import backup.jsonl
  gossipd import --undelete --prefix config: backup.jsonl
  ssh node-1 gossipd export config: | gossipd import`,
		Args: args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := cmd.InOrStdin()
			if len(args) > 0 && args[0] != "-" {
				f, err := os.Open(args[0])
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			}
			query := url.Values{"prefix": {prefix}, "overwrite": {strconv.FormatBool(overwrite)}, "undelete": {strconv.FormatBool(undelete)}}
			resp, err := c.call(cmd.Context(), http.MethodPut, "/v1/backup", query, in)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			var done api.Imported
			if err := json.NewDecoder(resp.Body).Decode(&done); err != nil {
				return fmt.Errorf("%w: %w", errStopped, err)
			}
			if done.NoEnd {
				cmd.PrintErrln("The last line of a backup is missing: unless you left it out, the file was cut, and keys are missing, too")
			}
			if done.Deleted > 0 {
				cmd.PrintErrln("Deleted keys stay deleted: add --undelete to bring them back")
			}
			if done.Forgotten > 0 {
				cmd.PrintErrf("%d old keys were not here: any that were deleted more than --tombstone-ttl "+
					"(a day by default) ago are back\n", done.Forgotten)
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), done)
			return err
		},
	}
	cmd.Flags().BoolVar(&undelete, "undelete", false, "bring back deleted keys")
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "replace newer values, and bring back deleted keys")
	cmd.Flags().StringVar(&prefix, "prefix", "", "import only the keys that begin with it")
	return cmd
}
