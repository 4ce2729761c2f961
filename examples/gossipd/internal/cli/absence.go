package cli

import (
	"net/url"
	"regexp"

	"github.com/spf13/cobra"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// This file decides what it means that a node does not have a key, and explains it to the user.

// whyNotSafe returns the reason why the node with the status s may not have received the cluster's data, or "" if it
// has.
func whyNotSafe(s api.Status) string {
	switch {
	case !s.Safe:
		return "this node is not safe: " + s.SafeReason
	case !s.Ready:
		return "this node is not ready: " + s.Reason
	}
	return ""
}

// isLeaving reports whether the node fails the safe check because it is stopping, which takes no data from it.
func isLeaving(s api.Status) bool {
	return s.SafeReason == api.ReasonLeaving || s.SafeReason == api.ReasonDraining
}

// whyLimited returns the limit because of which the node is missing keys, or "" if it is not.
func whyLimited(s api.Status) string {
	switch {
	case s.Withheld > 0:
		return describeWithheld(s.Withheld)
	case isIncomplete(s), s.SafeReason == api.ReasonNoRoom:
		return noRoom
	}
	return ""
}

// whyIncomplete returns the reason why other nodes may have keys that the node is missing, or "" if it has all.
func whyIncomplete(s api.Status) string {
	if why := whyLimited(s); why != "" || s.Ready && isLeaving(s) {
		return why
	}
	return whyNotSafe(s)
}

// warnIfIncomplete prints the consequence and its reason if other nodes may have keys that the node is missing.
func (c *client) warnIfIncomplete(cmd *cobra.Command, consequence string) {
	if s, err := c.ready(cmd.Context(), 0); err == nil && whyIncomplete(s) != "" {
		cmd.PrintErrln(consequence + ": " + whyIncomplete(s))
	}
}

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

// explainEmptyBackup warns that an export with the given prefix has found no key.
func explainEmptyBackup(cmd *cobra.Command, prefix string) {
	advice := patternAdvice(prefix)
	switch {
	case prefix == "":
		cmd.PrintErrln("The backup is empty, because this node has no keys to back up")
		return
	case advice == "":
		advice = `: the argument is a prefix and not a file, so to write a file, run "gossipd export >FILE"`
	}
	cmd.PrintErrf("The backup is empty, because no key starts with %q%s\n", prefix, advice)
}
