package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/config"
)

func getCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use:   "get KEY",
		Short: "Print the value of a key",
		Long: `Print the value of a key, byte for byte. On a terminal, a line break follows if the value has none at its
end.`,
		Example: `  color=$(gossipd get color)
  gossipd get logo >logo.png`,
		Args:              args(1, 1),
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, args []string) error {
			return show(cmd, c, "/v1/info", url.Values{"key": args}, func(w io.Writer, i api.Info) {
				w.Write(i.RawBytes)
				if isTerminal(cmd.OutOrStdout()) && !bytes.HasSuffix(i.RawBytes, []byte("\n")) {
					fmt.Fprintln(w)
				}
			})
		},
	}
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
		Short: "List the keys that begin with PREFIX",
		Long: `List the keys that begin with PREFIX.

--keys-only prints one key a line. A key that has control characters or begins with " is a JSON string there.`,
		Example: `  gossipd list --keys-only job: | while IFS= read -r key; do gossipd explain "$key"; done`,
		Args:    args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			query := url.Values{"prefix": args}
			switch {
			case keysOnly:
				return show(cmd, c, "/v1/keys", query, func(w io.Writer, keys []string) {
					for _, key := range keys {
						printKey(w, key)
					}
				})
			case c.json:
				return c.copy(cmd, "/v1/infos", query)
			}
			rows := [][]string{{"KEY", "VALUE", "EXPIRES", "WRITTEN BY"}}
			err := c.infos(cmd.Context(), query, func(i api.Info) {
				rows = append(rows, []string{api.Printable(i.Key), abbreviate(i.RawBytes), expires(i), nodeLabel(i.NodeID, i.Node)})
			})
			if err != nil {
				return err
			}
			return output(cmd, c, rows, printTable)
		},
	}
	cmd.Flags().BoolVar(&keysOnly, "keys-only", false, "print only the keys, one a line")
	return cmd
}

func putCommand(c *client) *cobra.Command {
	var ttl time.Duration
	var want ackFlags
	var isDefault bool
	cmd := &cobra.Command{
		Use:   "put KEY VALUE",
		Short: "Set a key on all nodes; the VALUE - is standard input, @FILE a file",
		Long: `Set a key on all nodes. The VALUE - is standard input, and @FILE the content of a file. If there is no such
file, a path such as @/etc/cert or @cert.pem is an error; for other names, the value is that text itself, and
the command says so. Write -- before a value that begins with a dash.

Scripts set defaults with --default. It changes nothing where the key has a value, and loses to every value
that this node has not heard of yet. "gossipd get KEY || gossipd put KEY VALUE" would replace such a value on
all nodes, right after a start. If the key was deleted or expired within the last --tombstone-ttl (a day),
--default fails: only a put without it sets the key again. After that time, the default applies again.

Without --stored, the command returns once this node has the value in memory. The other nodes get it a moment
later. Keys of --keep are on disk within two seconds: if all nodes crash before that, the value is lost.

--replicas waits until that many directly linked peers hold the value in memory, so that it survives the loss
of this node. It fails immediately if too few peers are linked. A failure does not undo the write.`,
		Example: `  gossipd put color red
  gossipd put logo @logo.png
  gossipd put --stored --replicas 2 config:color red
  gossipd put offset -- -5`,
		Args: args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			value, err := valueOf(cmd, args[1])
			if err != nil {
				return err
			}
			path := "/v1/info"
			if isDefault {
				path = "/v1/default"
			}
			query := url.Values{"key": args[:1], "ttl": {ttl.String()}}
			_, err = c.write(cmd.Context(), http.MethodPut, path, query, bytes.NewReader(value), want)
			return err
		},
	}
	cmd.Flags().Var((*config.Duration)(&ttl), "ttl", "lifetime, such as 10m or 7d; 0: until somebody deletes the key")
	cmd.Flags().BoolVar(&isDefault, "default", false, "set the key only if nobody else has, on any node")
	want.add(cmd)
	return cmd
}

// valueOf returns the value that an argument stands for.
func valueOf(cmd *cobra.Command, arg string) ([]byte, error) {
	if arg == "-" {
		return api.ReadValue(cmd.InOrStdin())
	}
	path, isFile := strings.CutPrefix(arg, "@")
	if !isFile {
		return api.ReadValue(strings.NewReader(arg))
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) && isPath(path) {
		return nil, fmt.Errorf("%w: nothing was written. If the value is this text, pipe it to "+
			"\"gossipd put KEY -\"", err)
	}
	if errors.Is(err, fs.ErrNotExist) { // scripts of commit 6246d848 set texts such as @daily
		cmd.PrintErrf("there is no file %s: the value is the text %s\n", api.Printable(path), api.Printable(arg))
		return api.ReadValue(strings.NewReader(arg))
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return api.ReadValue(f)
}

// isPath reports whether text is hardly meant as anything but the path of a file: it is absolute, begins with a
// dot, or has an extension. Others are names, such as platform/team.
func isPath(text string) bool {
	return filepath.IsAbs(text) || strings.HasPrefix(text, ".") || filepath.Ext(text) != "" && !strings.Contains(text, " ")
}

func deleteCommand(c *client) *cobra.Command {
	var prefix string
	var all bool
	var want ackFlags
	cmd := &cobra.Command{
		Use:   "delete KEY",
		Short: "Delete a key, or all with a prefix, on all nodes",
		Long: `Delete a key on all nodes. --prefix deletes all keys that begin with PREFIX, and prints how many.
Keys of the network itself stay. If --stored or --replicas fails, the deletion is not undone.`,
		Example: `  gossipd delete color
  gossipd delete --prefix job:`,
		ValidArgsFunction: c.completeKey,
		RunE: func(cmd *cobra.Command, keys []string) error {
			if !all && !cmd.Flags().Changed("prefix") {
				if err := args(1, 1)(cmd, keys); err != nil {
					return err
				}
				query := url.Values{"key": keys}
				_, err := c.write(cmd.Context(), http.MethodDelete, "/v1/info", query, nil, want)
				return err
			}
			if len(keys) > 0 {
				return errors.New("a key and a prefix: write only one of them")
			}
			query := url.Values{"prefix": {prefix}, "all": {strconv.FormatBool(all)}}
			n, err := c.write(cmd.Context(), http.MethodDelete, "/v1/infos", query, nil, want)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), n)
			return err
		},
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "delete all keys that begin with `PREFIX`")
	cmd.Flags().BoolVar(&all, "all", false, "delete all keys")
	cmd.MarkFlagsMutuallyExclusive("prefix", "all")
	want.add(cmd)
	return cmd
}

func (f *ackFlags) add(cmd *cobra.Command) {
	cmd.Flags().Var(&f.replicas, "replicas", "return once this `number` of linked peers have the change in memory")
	cmd.Flags().Var((*config.Duration)(&f.timeout), "timeout", "how long to wait for --replicas (default 10s)")
	cmd.Flags().Var((*config.Duration)(&f.stored), "stored",
		"return once this node has the change on disk, or fail after a `limit`; for keys of --keep")
	cmd.Flags().Lookup("stored").NoOptDefVal = api.DefaultTimeout.String()
}
