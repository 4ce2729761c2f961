package cli

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"

	"github.com/spf13/cobra"
)

// This file explains to the user why a prefix matches no key.

// prefixOf returns the optional argument PREFIX.
func prefixOf(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

// pattern matches a prefix that was probably meant as a glob, a regular expression or a pattern of SQL, or that has
// the quotes that a shell would have removed.
var pattern = regexp.MustCompile(`[*?]|\[.+\]|\{.+,.+\}|^[\^'"]|[$%]$`)

// patternAdvice returns the end of a sentence about a prefix that matches no key, or "" if the prefix is plain.
func patternAdvice(prefix string) string {
	if !pattern.MatchString(prefix) {
		return ""
	}
	return `: a prefix is matched literally and is not a pattern, so write "user:" instead of "user:*"`
}

// explainPattern warns about a prefix that matches no key, if it looks like a pattern. Scripts routinely use a plain
// prefix that matches nothing, so that deserves no warning.
func explainPattern(cmd *cobra.Command, prefix string) {
	if advice := patternAdvice(prefix); advice != "" {
		cmd.PrintErrf("No key starts with %q%s\n", prefix, advice)
	}
}

// explainIdleWatch calls explainPattern unless some key starts with prefix. The watch itself reports any error.
func (c *client) explainIdleWatch(cmd *cobra.Command, prefix string) {
	if !pattern.MatchString(prefix) {
		return
	}
	_ = getJSON(cmd.Context(), c, "/v1/keys", url.Values{"prefix": {prefix}}, func(keys []string) error {
		if len(keys) == 0 {
			explainPattern(cmd, prefix)
		}
		return nil
	})
}

// emptyBackupError returns the error for an export with the given prefix that has found no key.
func emptyBackupError(prefix string) error {
	advice := patternAdvice(prefix)
	switch {
	case prefix == "":
		return errors.New("the backup is empty, because this node has no keys to back up")
	case advice == "":
		advice = `: the argument is a prefix and not a file, so to write a file, run "gossipd export >FILE"`
	}
	return fmt.Errorf("the backup is empty, because no key starts with %q%s", prefix, advice)
}
