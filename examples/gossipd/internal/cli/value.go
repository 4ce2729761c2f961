package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// This file reads the value that a command writes, which is either a literal argument or the contents of a file.

// A valueFile is the flag --file.
type valueFile struct{ path string }

// add registers the flag with cmd. The noun says what the command calls its value.
func (f *valueFile) add(cmd *cobra.Command, noun string) {
	cmd.Flags().StringVar(&f.path, "file", "", "read the "+noun+" from `FILE`, or from standard input if FILE is -")
}

// args returns the validator of a command whose second argument is the value. Without --file, the command needs at least
// the given number of arguments.
func (f *valueFile) args(least int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, given []string) error {
		hasFile, dash := cmd.Flags().Changed("file"), cmd.ArgsLenAtDash()
		switch {
		case hasFile && len(given) == 2:
			return errors.New("specify either a value or --file, not both")
		case hasFile:
			return args(1, 1)(cmd, given)
		case len(given) == 2 && given[1] == "-" && (dash < 0 || dash > 1):
			return fmt.Errorf("%w, and to use a dash as the value, put -- before it", errDash)
		}
		return args(least, 2)(cmd, given)
	}
}

// errDash refuses a lone dash, by which many programs mean standard input. Either reading of it would store the wrong value for some users.
var errDash = errors.New("the value - is ambiguous: to read standard input, use --file -")

// open returns the value: the contents of the file if the flag is set, and otherwise the literal argument, if there is one.
func (f *valueFile) open(cmd *cobra.Command, literal []string) (io.ReadCloser, error) {
	switch {
	case !cmd.Flags().Changed("file"):
		return io.NopCloser(strings.NewReader(strings.Join(literal, ""))), nil
	case f.path == "-":
		return io.NopCloser(cmd.InOrStdin()), nil
	}
	file, err := os.Open(f.path)
	if err != nil {
		return nil, fmt.Errorf("--file: %w", err)
	}
	return file, nil
}

// bodyOf returns the request body for a value. A value within the default limit is read first, so that a slow source
// does not tie up the daemon's memory. The rest of a larger one is streamed, because the daemon may refuse it.
func bodyOf(value io.Reader) (io.Reader, error) {
	first, err := io.ReadAll(io.LimitReader(value, api.DefaultMaxValue+1))
	if len(first) <= api.DefaultMaxValue {
		return bytes.NewReader(first), err
	}
	return io.MultiReader(bytes.NewReader(first), value), err
}
