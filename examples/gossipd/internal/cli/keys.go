package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
)

func getCommand(c *client) *cobra.Command {
	var revision string
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Print the value of a key",
		Long: `Print the value of a key, byte for byte. If the output is a terminal and the value does not end with a
newline, one is added. The exit status is 3 if the key does not exist, and 1 if this node cannot tell, as before it
is ready.

A write takes a moment to reach other nodes. To read it there, pass the output of "put --print-revision" or
"delete --print-revision" as --revision. The command then waits until this node has that change or a later one. It
fails if the change does not arrive within --timeout.`,
		Example: `  color=$(gossipd get color)
  gossipd get logo >logo.png
  gossipd get color --api unix:b.sock --revision "$(gossipd put color red --print-revision)"`,
		Args:              args(1, 1),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			query := url.Values{"key": args}
			if cmd.Flags().Changed("revision") {
				query.Set("revision", revision)
				query.Set("timeout", timeout.String())
			} else if cmd.Flags().Changed("timeout") {
				return errors.New("--timeout requires --revision")
			}
			return getJSON(cmd.Context(), c, "/v1/info", query, func(i api.Info) error {
				return output(cmd, c, i, func(w io.Writer, i api.Info) {
					w.Write(i.RawBytes)
					if isTerminal(cmd.OutOrStdout()) && !bytes.HasSuffix(i.RawBytes, []byte("\n")) {
						fmt.Fprintln(w)
					}
				})
			})
		},
	}
	cmd.Flags().StringVar(&revision, "revision", "", "first wait for the write or deletion with this `revision`")
	cmd.Flags().Var((*config.Duration)(&timeout), "timeout", "how long to wait for --revision, up to 1m (default 10s)")
	return cmd
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	s, err := f.Stat()
	return err == nil && s.Mode()&os.ModeCharDevice != 0
}

func listCommand(c *client) *cobra.Command {
	var keysOnly bool
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "List the keys that start with PREFIX",
		Long: `List the keys that start with PREFIX.

--keys-only prints one key per line. A key that contains control characters or starts with a double quote is
printed as a JSON string.`,
		Example: `  gossipd list --keys-only job: | while IFS= read -r key; do gossipd explain "$key"; done`,
		Args:    args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			isEmpty, err := c.list(cmd, url.Values{"prefix": args}, keysOnly)
			if err != nil || !isEmpty {
				return err
			}
			explainPattern(cmd, prefixOf(args))
			return nil
		},
	}
	cmd.Flags().BoolVar(&keysOnly, "keys-only", false, "print only the keys, one per line")
	return cmd
}

// list prints the entries that match query, and reports whether the list is empty.
func (c *client) list(cmd *cobra.Command, query url.Values, keysOnly bool) (isEmpty bool, err error) {
	switch {
	case keysOnly:
		err := getJSON(cmd.Context(), c, "/v1/keys", query, func(keys []string) error {
			isEmpty = len(keys) == 0
			return output(cmd, c, keys, printKeys)
		})
		return isEmpty, err
	case c.json:
		resp, err := c.call(cmd.Context(), http.MethodGet, "/v1/infos", query, nil)
		if err != nil {
			return false, err
		}
		return copyBody(cmd, resp, "[]")
	}

	rows := [][]string{{"KEY", "VALUE", "EXPIRES", "WRITTEN BY"}}
	err = c.infos(cmd.Context(), query, func(i api.Info) {
		rows = append(rows, []string{api.Printable(i.Key), abbreviate(i.RawBytes), expires(i), nodeLabel(i.NodeID, i.Node)})
	})
	if err != nil {
		return false, err
	}
	return len(rows) == 1, output(cmd, c, rows, printTable)
}

func printKeys(w io.Writer, keys []string) {
	for _, key := range keys {
		printKey(w, key)
	}
}

func putCommand(c *client) *cobra.Command {
	var ttl time.Duration
	var want ackFlags
	var isDefault, repair, wantsRevision bool
	var file valueFile
	cmd := &cobra.Command{
		Use:   "put KEY {VALUE | --file FILE}",
		Short: "Set a key on all nodes",
		Long: `Set a key on all nodes.

VALUE is stored literally. Put -- before a value that starts with a dash. To store the contents of a file instead, use
--file FILE, or --file - for standard input.

Use --default to set default values from scripts. It never replaces a regular value, even one that has not
reached this node yet. ("gossipd get KEY || gossipd put KEY VALUE" is not safe: if get fails for another reason,
it overwrites the value on all nodes.) If the key has been deleted, --default fails, and only a plain put
can set the key. The same holds for --tombstone-ttl (one day by default) after the key has expired, and for good
if the value that expired had replaced a permanent one.

Use --repair if a key has a timestamp in the future by mistake, so that imports skip it. A plain put changes the
value but keeps that timestamp. --repair deletes such a key, waits until all members have the deletion, and
writes VALUE with the current time. Readers find the key absent in the meantime. Any other key is written
immediately. The command succeeds once all members have the value. Otherwise it names those that it waited for,
and says whether the key is unchanged, deleted or repaired. It does not wait for nodes that are down, which
bring the timestamp back when they return.

Without --stored, the command returns as soon as this node has the value in memory. Other nodes receive it
shortly afterward. With --store, keys are written to disk within two seconds. If all nodes crash before
then, the value is lost.

--replicas waits until that many directly connected peers have the value in memory, so that it survives the loss
of this node. It fails immediately if too few peers are connected. A failure does not undo the write.`,
		Example: `  gossipd put color red
  gossipd put logo --file logo.png
  gossipd put --stored --replicas 2 config:color red
  gossipd put offset -- -5`,
		Args: file.args(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if isDefault && repair {
				return errors.New("specify either --default or --repair, not both")
			}
			value, err := file.open(cmd, args[1:])
			if err != nil {
				return err
			}
			defer value.Close()
			body, err := bodyOf(value)
			if err != nil {
				return err
			}
			path := "/v1/info"
			if isDefault {
				path = "/v1/default"
			} else if repair {
				path = "/v1/repair"
			}
			query := url.Values{"key": args[:1], "ttl": {ttl.String()}}
			result, err := c.write(cmd.Context(), http.MethodPut, path, query, body, want)
			if wantsRevision {
				return printRevision(cmd, result.Revision, err)
			}
			return err
		},
	}
	cmd.Flags().Var((*config.Duration)(&ttl), "ttl", "time to live, such as 10m or 7d (default: never expires)")
	cmd.Flags().BoolVar(&isDefault, "default", false, "set the key only if it has no value on any node")
	cmd.Flags().BoolVar(&repair, "repair", false, "also reset the key's timestamp if it is in the future")
	file.add(cmd, "value")
	addPrintRevision(cmd, &wantsRevision)
	want.add(cmd)
	cmd.Flags().Lookup("timeout").Usage = "how long to wait for --replicas (default 10s), or for --repair alone (default 45s)"
	return cmd
}

func deleteCommand(c *client) *cobra.Command {
	var prefix string
	var all, wantsRevision bool
	var want ackFlags
	cmd := &cobra.Command{
		Use:   "delete KEY",
		Short: "Delete a key, or all keys with a prefix, on all nodes",
		Long: `Delete a key on all nodes. --prefix deletes all keys that start with PREFIX and prints how many it deleted.
Reserved keys are never deleted. If --stored or --replicas fails, the deletion is not undone.

If this node does not have KEY, the command fails, but still deletes the key on all nodes, because a write through
another node may be on its way. --prefix and --all delete only the keys that this node has. They fail
afterward if it may be missing keys (see "gossipd check").

Do not poll with delete alone, which can erase a write on its way. Use "gossipd get KEY && gossipd delete KEY".`,
		Example: `  gossipd delete color
  gossipd delete --prefix job:`,
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, keys []string) error {
			if !all && !cmd.Flags().Changed("prefix") {
				if err := args(1, 1)(cmd, keys); err != nil {
					return err
				}
				query := url.Values{"key": keys}
				result, err := c.write(cmd.Context(), http.MethodDelete, "/v1/info", query, nil, want)
				if wantsRevision {
					return printRevision(cmd, result.Revision, err)
				}
				return err
			}
			if len(keys) > 0 {
				return errors.New("specify either a key or a prefix, not both")
			}
			if wantsRevision {
				return errors.New("a revision applies to a single key: omit --print-revision")
			}
			query := url.Values{"prefix": {prefix}, "all": {strconv.FormatBool(all)}}
			result, err := c.write(cmd.Context(), http.MethodDelete, "/v1/infos", query, nil, want)
			if err != nil {
				return err
			}
			if result.Deleted == 0 {
				explainPattern(cmd, prefix)
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), result.Deleted)
			return err
		},
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "delete all keys that start with `PREFIX`")
	cmd.Flags().BoolVar(&all, "all", false, "delete all keys")
	cmd.MarkFlagsMutuallyExclusive("prefix", "all")
	addPrintRevision(cmd, &wantsRevision)
	want.add(cmd)
	return cmd
}

// add registers the acknowledgment flags with cmd.
func (f *ackFlags) add(cmd *cobra.Command) {
	cmd.Flags().Var(&f.replicas, "replicas", "wait until this `number` of connected peers have the change in memory")
	cmd.Flags().Var((*config.Duration)(&f.timeout), "timeout", "how long to wait for --replicas (default 10s)")
	cmd.Flags().Var((*config.Duration)(&f.stored), "stored",
		"wait up to `timeout` until this node has the change on disk; needs --store, and the key must match any --keep")
	cmd.Flags().Lookup("stored").NoOptDefVal = api.DefaultTimeout.String()
}
