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
	var allowPartitioned bool
	cmd := &cobra.Command{
		Use:   "export [PREFIX]",
		Short: "Write a backup of the keys that start with PREFIX to standard output",
		Long: `Write a backup of the keys that start with PREFIX to standard output, for use with "gossipd import".
The backup includes the bans, but neither other reserved keys nor keys that programs have announced, such as those of
online users.

Each line is a JSON object with the fields "key", "text" (or "raw_bytes" in base64, if the value is large or not
UTF-8), "written" and, if the key has a TTL, "expires". The last line is a trailer with the number of entries;
if it is missing, the backup is truncated.

The exit status is 0 only if the backup is fit to replace an earlier one. If this node is not ready, is cut off
from other nodes, is behind its peers, or is missing keys because of --max-value or --max-bytes, export writes the keys
that the node has, without the trailer, and fails. It also fails if there is no key other than bans, as on a node that
has restarted without its data. To back up the last survivor of a cluster, add --allow-partitioned.`,
		Example: `  gossipd export >backup.new && mv backup.new backup.jsonl`,
		Args:    args(0, 1),
		RunE: func(cmd *cobra.Command, prefixes []string) error {
			return c.export(cmd, prefixes, allowPartitioned)
		},
	}
	cmd.Flags().BoolVar(&allowPartitioned, "allow-partitioned", false,
		"succeed even if this node is cut off from other nodes, which may have newer keys")
	return cmd
}

// export implements "gossipd export".
func (c *client) export(cmd *cobra.Command, prefixes []string, allowPartitioned bool) error {
	query := url.Values{"prefix": prefixes}
	if allowPartitioned {
		query.Set("allow_partitioned", "true")
	}
	resp, err := c.call(cmd.Context(), http.MethodGet, "/v1/backup", query, nil)
	if err != nil {
		return err
	}
	isEmpty, err := copyBody(cmd, resp, `{"infos":0}`)
	switch why := resp.Header.Get(api.HeaderWarning); {
	case why != "":
		return errors.New("the backup is incomplete: " + oneLine(why))
	case isEmpty:
		return emptyBackupError(prefixOf(prefixes))
	}
	return err
}

func importCommand(c *client) *cobra.Command {
	var overwrite, undelete bool
	var prefix string
	cmd := &cobra.Command{
		Use:   "import [FILE]",
		Short: "Restore a backup from a file or standard input",
		Long: `Restore a backup made by "gossipd export" into a new or running cluster.

Each line is a JSON object, such as {"key":"color","text":"blue"}, with these fields:

  key        the key (required)
  text       the value as text
  raw_bytes  the value in base64; exactly one of "text" and "raw_bytes" is required
  written    the write time with its zone, such as 2026-01-31T13:45:00Z; without it, the line is a new write
  expires    the expiration time, in the same format; without it, the key does not expire

The last line is a trailer with the number of entries, such as {"infos":1}.

Each key keeps its original write time and expiration time. An import therefore does not replace newer values,
and does not restore keys that were deleted after the backup. --undelete restores deleted keys. It is refused
unless this node has all of the data (see "gossipd check"), because any missing key would count as deleted.
--overwrite restores deleted keys and also replaces newer values. If you edit a line by hand, remove its "written"
field, so that the value is treated as a new write.

An import restores the bans in the backup, except a ban of this node. No flag restores a ban that this cluster has lifted.

A write time in the future causes a warning. If it is less than a day ahead, the key ignores imports with correct times
until then, unless you reset it with "gossipd put --repair". If it is further ahead, the key loses that time, and is
restored only if the cluster has neither a value nor a deletion of it.

If lines are invalid, or lines or the trailer are missing, import restores all other lines, reports the problems and
exits with status 1. It is safe to import a backup twice. To import lines that you wrote or selected, add a trailer.`,
		Example: `  gossipd import backup.jsonl
  gossipd import --undelete --prefix config: backup.jsonl
  jq -sc 'map(select(.key == "color")) | .[], {infos: length}' backup.jsonl | gossipd import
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
			if prefix != "" && done.Written+done.Newer+done.Deleted+done.Expired == 0 {
				cmd.PrintErrf("Nothing was imported, because no key in the backup starts with %q%s\n", prefix, patternAdvice(prefix))
			}
			if done.Deleted > 0 {
				cmd.PrintErrln("Some keys were skipped because they have been deleted: add --undelete to restore them")
			}
			if done.Future > 0 {
				cmd.PrintErrf("Found %s with a \"written\" time in the future: check the backup and this node's clock, "+
					"and see \"gossipd import --help\" for the effect\n", countKeys(done.Future))
			}
			if done.Blocked > 0 {
				cmd.PrintErrf("Skipped %s whose timestamp in the cluster is in the future: if that is a mistake, "+
					"set each with \"gossipd put --repair\" (see the daemon's log for the keys)\n", countKeys(done.Blocked))
			}
			if done.Forgotten > 0 {
				cmd.PrintErrf("Restored %d old keys that were missing. They may have been deleted on purpose, "+
					"if the cluster has since lost or evicted their tombstones\n", done.Forgotten)
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), done)
			return err
		},
	}
	cmd.Flags().BoolVar(&undelete, "undelete", false, "restore deleted keys")
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "replace newer values and restore deleted keys")
	cmd.Flags().StringVar(&prefix, "prefix", "", "import only the keys that start with this prefix")
	return cmd
}
