package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

func printTable(w io.Writer, rows [][]string) {
	t := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	for _, cells := range rows {
		fmt.Fprintln(t, strings.Join(cells, "\t"))
	}
	t.Flush()
}

func printKey(w io.Writer, key string) { fmt.Fprintln(w, keyLine(key)) }

// keyLine returns key as a single line of text. If the key contains control characters or line separators, or starts
// with a double quote, the result is a JSON string.
func keyLine(key string) string {
	breaks := func(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp) }
	if strings.HasPrefix(key, `"`) || strings.ContainsFunc(key, breaks) {
		var line strings.Builder
		api.WriteLine(&line, key) // cannot fail for a string
		return strings.TrimSuffix(line.String(), "\n")
	}
	return key
}

func printChange(w io.Writer, i api.Info) {
	if i.Event == "deleted" || i.Event == "expired" {
		fmt.Fprintf(w, "%s %s\n", i.Event, api.Printable(i.Key))
		return
	}
	fmt.Fprintf(w, "%s %s = %s\n", i.Event, api.Printable(i.Key), abbreviate(i.RawBytes))
}

func printExplanation(w io.Writer, e api.Explanation) {
	fmt.Fprintf(w, "%s = %s\n", api.Printable(e.Key), abbreviate(e.RawBytes))
	written := ago(e.Written)
	if e.Written.Equal(api.DefaultVersion) {
		written = "as a default"
	}
	fmt.Fprintf(w, "written by %s, %s\n", nodeLabel(e.NodeID, e.Node), written)
	if e.Peer != "" {
		fmt.Fprintf(w, "received from %s, %s, hops: %d\n", e.Peer, ago(e.Taken), e.Hops)
	}
	fmt.Fprintf(w, "expires: %s\n", expires(e.Info))
}

// printMembers prints a table of the members. The columns ZONE and ROLE come last, and only if some member has a zone
// or a role, because scripts may depend on the other columns. The same goes for the columns DRAINING and META.
func printMembers(w io.Writer, members []api.Member) {
	rows := [][]string{{"NODE", "ADDRESS", "STATE", "SINCE"}}
	extended := slices.ContainsFunc(members, func(m api.Member) bool { return m.Zone != "" || m.DialOnly })
	if extended {
		rows[0] = append(rows[0], "ZONE", "ROLE")
	}
	anyDraining := slices.ContainsFunc(members, func(m api.Member) bool { return m.Draining })
	if anyDraining {
		rows[0] = append(rows[0], "DRAINING")
	}
	anyMeta := slices.ContainsFunc(members, func(m api.Member) bool { return len(m.MetaRawBytes) > 0 })
	if anyMeta {
		rows[0] = append(rows[0], "META")
	}
	for _, m := range members {
		row := []string{nodeLabel(m.NodeID, m.Name), api.Printable(cmp.Or(m.Address, "-")), m.State, ago(m.Since)}
		if extended {
			role := "-"
			if m.DialOnly {
				role = "dial-only"
			}
			row = append(row, api.Printable(cmp.Or(m.Zone, "-")), role)
		}
		if m.Draining {
			row = append(row, "yes")
		} else if anyDraining {
			row = append(row, "-")
		}
		if len(m.MetaRawBytes) > 0 {
			row = append(row, abbreviate(m.MetaRawBytes))
		} else if anyMeta {
			row = append(row, "-")
		}
		rows = append(rows, row)
	}
	printTable(w, rows)
}

func printMemberChange(w io.Writer, m api.Member) {
	fmt.Fprintf(w, "%s %s at %s", m.Event, nodeLabel(m.NodeID, m.Name), api.Printable(cmp.Or(m.Address, "-")))
	if m.Draining && m.Event == "updated" { // scripts may take the rest of the other lines as the address
		fmt.Fprint(w, " (draining)")
	}
	if len(m.MetaRawBytes) > 0 && m.Event == "updated" {
		fmt.Fprint(w, " meta = ", abbreviate(m.MetaRawBytes))
	}
	fmt.Fprintln(w)
}

func printStatus(w io.Writer, s api.Status) {
	ready := "yes"
	if !s.Ready {
		ready = "no: " + s.Reason
	}
	rows := [][]string{{"node", nodeLabel(s.NodeID, s.Name)}, {"cluster", api.Printable(s.Cluster)},
		{"version", s.Version}, {"ready", ready}}
	if v := s.Verdict; v.Text != "" {
		rows = append(rows, []string{"health", oneLine(v.Level + ": " + v.Text)})
		if v.Level != "ok" {
			for _, detail := range v.Details {
				rows = append(rows, []string{"detail", oneLine(detail)})
			}
		}
	}
	if s.Zone != "" {
		rows = append(rows, []string{"zone", api.Printable(s.Zone)})
	}
	if s.DialOnly {
		rows = append(rows, []string{"role", "dial-only"})
	}
	rows = append(rows, []string{"encryption", s.Encryption})
	if s.AllowPlaintext {
		rows = append(rows, []string{"plaintext", fmt.Sprintf("allowed by --allow-plaintext; links in plaintext: %d", len(s.PlaintextLinks))})
	}
	for _, l := range s.PlaintextLinks {
		rows = append(rows, []string{"plaintext link", l})
	}
	if s.Partitioned && !s.Paused {
		rows = append(rows, []string{"partitioned", "yes: this node cannot reach the rest of the cluster"})
	}
	if s.AddressError != "" && !s.Paused {
		rows = append(rows, []string{"reachable", "no: " + s.AddressError})
	}
	if s.Lag != (api.Lag{}) {
		rows = append(rows, []string{"behind by", s.Lag.String()})
	}
	if s.Withheld > 0 {
		rows = append(rows, []string{"missing keys", fmt.Sprintf("%d with too large a value: raise --max-value here and on the peers", s.Withheld)})
	}
	if s.StoreError != "" {
		why := s.StoreError
		if !strings.Contains(why, "its own --store") { // that advice is for a shared directory, whose disk is healthy
			why += ": check the disk"
		}
		rows = append(rows, []string{"not stored", why})
	}
	if s.BusyPrefix != "" {
		rows = append(rows, []string{"tombstones", "running out of room; those with the prefix " + api.Printable(s.BusyPrefix) +
			" are evicted first: give such keys a --ttl instead of deleting them, or raise --max-tombstones or --max-bytes"})
	}
	if s.RetentionSeconds != nil {
		retention := roundDuration(time.Duration(*s.RetentionSeconds * float64(time.Second)))
		rows = append(rows, []string{"retention", retention.String() + ": a node or a disk that has been absent for longer can bring deleted keys back"})
	}
	if s.WithdrawalRetentionSeconds != nil {
		retention := roundDuration(time.Duration(*s.WithdrawalRetentionSeconds * float64(time.Second)))
		rows = append(rows, []string{"withdrawals", "retained for " + retention.String() +
			": a node that is out of contact for longer can list announced keys that have ended"})
	}
	if s.VersionsBlocked > 0 {
		rows = append(rows, []string{"blocked writes", fmt.Sprintf("%d lost to a timestamp in the future since the daemon started: "+
			"see its log, and \"gossipd put --repair\"", s.VersionsBlocked)})
	}
	if s.Sessions > 0 {
		rows = append(rows, []string{"sessions", strconv.Itoa(s.Sessions)}, []string{"session users", strconv.Itoa(s.SessionUsers)})
	}
	if s.Holds > 0 {
		rows = append(rows, []string{"holds", strconv.Itoa(s.Holds)})
	}
	if s.Usage != nil {
		rows = append(rows, usageRows(*s.Usage)...)
	}
	for _, l := range s.Links {
		rows = append(rows, []string{"link to", l})
	}
	for _, f := range s.Failures {
		rows = append(rows, []string{"no link", f})
	}
	printTable(w, rows)
}

// oneLine replaces the characters of a sentence that a terminal would not print, because it may quote a peer.
func oneLine(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}, text)
}

// shownShares is the number of writers and of prefixes that "gossipd status" lists without --json.
const shownShares = 5

// usageRows returns the rows of "gossipd status" that describe the node's data.
func usageRows(u api.Usage) [][]string {
	fraction := func(used, limit int64, flag string) string {
		return fmt.Sprintf("%v of %v (%d%% of %s)", api.Size(used), api.Size(limit), 100*used/max(limit, 1), flag)
	}
	flag := "--max-bytes"
	if u.LimitedBy != "" {
		flag += " on " + api.Printable(u.LimitedBy)
	}
	rows := [][]string{{"data", fraction(u.Bytes, u.MaxBytes, flag) + " in " + countKeys(u.Keys)}}
	if u.MaxBytes > 0 && u.Bytes >= u.MaxBytes-u.MaxBytes/5 {
		rows = append(rows, []string{"nearly full", "writes that do not fit are refused: delete keys, or give all nodes more memory"})
	}
	if u.HiddenKeys > 0 {
		rows = append(rows, []string{"hidden", fmt.Sprintf("%v in %s that failed members have announced: "+
			"they expire within an hour, or with \"gossipd forget NODE\"", api.Size(u.HiddenBytes), countKeys(u.HiddenKeys))})
	}
	if u.Incomplete {
		rows = append(rows, []string{"missing keys", noRoom})
	}
	if u.MaxWriterBytes > 0 {
		rows = append(rows, []string{"quota", fraction(u.WriterBytes, u.MaxWriterBytes, "--max-writer-bytes")})
	}
	list := func(title string, shares []api.Share) {
		for _, s := range shares[:min(len(shares), shownShares)] {
			name := api.Printable(cmp.Or(s.Name, "(others)"))
			text := fmt.Sprintf("%s has %v in %s", name, api.Size(s.Bytes), countKeys(s.Keys))
			if s.HiddenKeys > 0 {
				text += fmt.Sprintf(" (%d hidden)", s.HiddenKeys)
			}
			rows = append(rows, []string{title, text})
		}
	}
	list("writer", u.Writers)
	list("prefix", u.Prefixes)
	return rows
}

func countKeys(n int) string {
	if n == 1 {
		return "1 key"
	}
	return fmt.Sprintf("%d keys", n)
}

const noRoom = "this node has no room for some keys: delete keys, or give it more memory or a larger --max-bytes"

// isIncomplete reports whether the node is missing keys because it has reached --max-bytes.
func isIncomplete(s api.Status) bool { return s.Usage != nil && s.Usage.Incomplete }

// describeWithheld explains that the node is missing n keys because of size limits, and what to do about it.
func describeWithheld(n int) string {
	return "this node is missing " + countKeys(n) + " because of size limits: see its log, and raise --max-value here and on its peers"
}

// nodeLabel returns the node's name, or its ID if it has no name.
func nodeLabel(id uint64, name string) string {
	if name != "" {
		return name
	}
	return strconv.FormatUint(id, 10)
}

// abbreviate formats a value for a table: the first 60 characters of text, or the size of binary data.
func abbreviate(value []byte) string {
	if !utf8.Valid(value) {
		return fmt.Sprintf("(%d bytes)", len(value))
	}
	text := string(value)
	if first := fmt.Sprintf("%.60s", text); first != text {
		return api.Printable(first) + "…"
	}
	return api.Printable(text)
}

func expires(i api.Info) string {
	if i.Announced {
		return "when withdrawn"
	}
	if i.Expires.IsZero() {
		return "never"
	}
	return "in " + roundDuration(time.Until(i.Expires)).String()
}

func ago(t time.Time) string { return roundDuration(time.Since(t)).String() + " ago" }

// roundDuration rounds d for display: to minutes if it is an hour or more, and to seconds otherwise.
func roundDuration(d time.Duration) time.Duration {
	if minutes := d.Round(time.Minute); minutes >= time.Hour {
		return minutes
	}
	return d.Round(time.Second)
}
