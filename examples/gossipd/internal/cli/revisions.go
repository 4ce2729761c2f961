package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
)

// A missingKeyError reports that the daemon does not have a key.
type missingKeyError struct {
	error
	revision string // the revision of the response, or "" if it has none
}

func (e missingKeyError) Unwrap() error { return e.error }

// addPrintRevision registers the flag --print-revision with cmd.
func addPrintRevision(cmd *cobra.Command, isSet *bool) {
	cmd.Flags().BoolVar(isSet, "print-revision", false, `print a revision for "gossipd get --revision" on another node`)
}

// printRevision prints the revision of a write that has ended with err, and returns the result of the command. A write
// that has failed can still have a revision: the key to delete was missing, or the write had too few peers.
func printRevision(cmd *cobra.Command, revision string, err error) error {
	missing, isMissing := errors.AsType[missingKeyError](err)
	if isMissing {
		revision = missing.revision
	} else if failure, ok := errors.AsType[responseError](err); ok {
		revision = failure.body.Revision
	}

	switch {
	case revision != "":
		if _, err := fmt.Fprintln(cmd.OutOrStdout(), revision); err != nil {
			return err
		}
	case err == nil, isMissing:
		return fmt.Errorf("%w. It accepted the request, but returned no revision", errStopped)
	}
	return err
}
