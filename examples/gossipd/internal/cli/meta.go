package cli

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

func metaCommand(c *client) *cobra.Command {
	var value string
	var file valueFile
	cmd := &cobra.Command{
		Use:   "meta [NODE]",
		Short: "Print the metadata of a member, or set that of this node",
		Long: `Print the metadata of a member, given by name or ID, or of this node. The output is the metadata byte for
byte, except on a terminal, where binary data and control characters are quoted. "gossipd members" shows the
metadata of all members.

--set replaces the metadata of this node with up to 4 KiB in any format. The value is literal. To replace
the metadata with the contents of a file or of standard input, use --file instead. An empty value removes the metadata.

A node with a --store keeps the new metadata across restarts, until you change --meta or --meta-file of "gossipd
run". A node without a store returns to those settings when it restarts.`,
		Example: `  gossipd meta --set '{"role": "cache", "port": 9000}'
  gossipd meta web-1 | jq .port`,
		Args: args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !cmd.Flags().Changed("set") && !cmd.Flags().Changed("file") {
				return show(cmd, c, "/v1/meta", url.Values{"node": args}, func(w io.Writer, m api.Meta) {
					if isTerminal(cmd.OutOrStdout()) {
						io.WriteString(w, forTerminal(m.RawBytes))
					} else {
						w.Write(m.RawBytes)
					}
				})
			}
			if len(args) > 0 {
				return errors.New("a node can set only its own metadata: omit NODE, and use --api to choose the node")
			}
			if value == "-" {
				return errDash
			}
			source, err := file.open(cmd, []string{value})
			if err != nil {
				return err
			}
			defer source.Close()
			body, err := bodyOf(source)
			if err != nil {
				return err
			}
			return c.do(cmd.Context(), http.MethodPut, "/v1/meta", nil, body)
		},
	}
	cmd.Flags().StringVar(&value, "set", "", "replace the metadata of this node with `VALUE`")
	file.add(cmd, "new metadata of this node")
	cmd.MarkFlagsMutuallyExclusive("set", "file")
	return cmd
}

// forTerminal returns meta as lines of text, or quoted if it is binary or could control the terminal.
func forTerminal(meta []byte) string {
	text := string(meta)
	isUnsafe := func(r rune) bool { return !unicode.IsPrint(r) && r != '\n' && r != '\t' }
	switch {
	case !utf8.ValidString(text) || strings.ContainsFunc(text, isUnsafe):
		return strconv.Quote(text) + "\n"
	case text == "" || strings.HasSuffix(text, "\n"):
		return text
	}
	return text + "\n"
}
