// Package advice rewrites the library's messages for the users of gossipd, who have flags and commands instead of
// the fields and methods of a Go API.
package advice

import (
	"log/slog"
	"regexp"
	"strings"
)

// phrases lists the library's words and their replacements. If several match at one position, the first applies, so a
// phrase must precede the names that it begins with.
var phrases = []string{
	// Advice that has another form in gossipd.
	"pass names from outside through url.QueryEscape",
	"use only letters, digits and . _ - / % + ~, or percent-encode the name, as in cache%3Ausers (in a URL, cache%253Ausers)",
	"use Announce for a key that moves between nodes", "give each client that holds a key its own key",
	"node refreshes many ephemeral entries; Announce needs far less traffic",
	"node refreshes many ephemeral entries; hold fewer keys, or give them a longer --ttl",
	"Use Put or AddInfos, which wait for room, or give", "Make fewer concurrent writes, or give",
	"Put the key with WriteOptions.Repair (for gossipd, put --repair)", `set the key with "gossipd put --repair"`,
	"write it with WriteOptions.Repair (put --repair in gossipd)", `set it with "gossipd put --repair"`,
	"use Forget", `use "gossipd forget"`,
	"call Leave instead", `run "gossipd leave" instead`,
	"use Bar or Unbar", `use "gossipd bar" or "gossipd unbar"`,
	"use members.View.Forget", `use "gossipd forget"`,
	"bootstrap one of its nodes", `run "gossipd bootstrap" on one of its nodes`,
	"it is in bytes, so write 50 << 20 for 50 MiB", "add a unit, as in 50MiB",
	"it is in nanoseconds, so write 5 * time.Second for 5 s", "check its unit, as in 5s",
	"raise its MaxFrame", "raise --max-value",
	"raise that limit or lower Limits.Frame", "use the same --max-value on all nodes",
	"or the error returned by Run", "of gossipd",
	"The application has not called Run, or the Store is not responding", "It is starting, or its --store is not responding",
	"the callback is stuck; otherwise it is slow. A goroutine profile shows where it is blocked. The node and other callbacks",
	"the client of that watch is stuck; otherwise it is slow. The node and other watches",
	"start with that ID or name, or set KeepNodeID", "start with that --name, or set --keep-id",
	"start with that ClusterID", "start with that --cluster",
	", or set SharedStore on all nodes and give them an empty one", "",
	"nodes with SharedStore use it", "several nodes share it",
	"set SharedStore on this node too, or give it a store of its own", "use another --store",
	"each node its own store", "each node its own --store",
	"Store.Get returns stale values, although it must see every Put that has returned", "its file system returns stale data",

	// Advice about limits that have no flag.
	"Limits.Key, Limits.Value or Limits.Frame (for gossipd, --max-value)", "--max-value",
	"raise Limits.Tombstones, or Limits.Origins if that limit was reached", "raise --max-tombstones",
	"raise Limits.Origins", "delete the keys that stopped nodes wrote",
	"start this node with a higher limit, or delete the entries", "delete the entries",
	"Limits.Infos, Bytes or Origins", "--max-keys, --max-bytes or the limit on origins",

	// Advice that addresses both kinds of user.
	"Config.Advertise, or set Config.DialOnly if the node cannot accept connections (for gossipd, --advertise or --dial-only)",
	"--advertise, or set --dial-only if the node cannot accept connections",
	"Config.DialOnly (for gossipd, --dial-only)", "--dial-only",
	"Config.MaxDialOnlyPeers (for gossipd, --max-dial-only-peers)", "--max-dial-only-peers",
	"ClusterID (--cluster in gossipd)", "--cluster",
	"--trusted-origins for gossipd, or inspect.Options.TrustedOrigins", "--trusted-origins",

	// Settings.
	"Admission.Names", "--tls-names",
	"AllowPlaintext", "--allow-plaintext",
	"Config.Advertise", "--advertise",
	"Limits.Bytes", "--max-bytes",
	"Limits.Infos", "--max-keys",
	"Limits.Tombstones", "--max-tombstones",
	"Limits.Value", "--max-value",
	"Limits.WriteRate", "--max-write-rate",
	"Limits.WriterBytes", "--max-writer-bytes",
	"Timers.Quiet", "--max-silence",
	"Timers.TombstoneTTL", "--tombstone-ttl",
	"its Store", "its --store",
	"the Store", "the --store",

	// Names that have no flag.
	"needs a Limits.Key of", "needs a key limit of",
	"needs a MaxFrame of", "needs a --max-value of",
	" in the Transport", "",
	"the Transport", "the transport",
	"Limits.CommandBytes", "the limit on queued bytes",
	"Limits.Commands", "the limit on queued writes",
	"Limits.Frame", "the frame limit",
	"Limits.Key", "the key limit",
	"Limits.Origins", "the limit on origins",
	"Timers.Ping", "the ping interval",
	"different Limits", "different limits",
	"the Logger or Observer", "the log",
	"MaxPayload", "the payload limit",
	"MaxRetention", "the longest retention",
	"MaxSenders", "the maximum number of",
	"MaxTopicName", "the limit",
	"MaxTopics", "the limit on topics",
}

var (
	replacer = strings.NewReplacer(phrases...)

	// userData matches a string that a message quotes, such as a key or the name of a node. It also matches what other
	// packages report without quotes: a word of a path, and a flag that is spelled like a field.
	userData = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[^\s"]*[/\\][^\s"]*|--[A-Z][^\s"]*`)
)

// Translate returns text in the terms of gossipd. It leaves quoted strings and paths unchanged, because they are the
// user's data.
func Translate(text string) string {
	var out strings.Builder
	done := 0
	for _, at := range userData.FindAllStringIndex(text, -1) {
		out.WriteString(replacer.Replace(text[done:at[0]]))
		out.WriteString(text[at[0]:at[1]])
		done = at[1]
	}
	return out.String() + replacer.Replace(text[done:])
}

// subjects maps the values of the log attributes "setting" and "what" that are too common as words to be phrases.
var subjects = map[string]string{
	"ClusterID": "--cluster", "Name": "--name", "Zone": "--zone", "Infos": "list", "WatchOptions.Prefix": "watch",
}

// TranslateAttr is a [slog.HandlerOptions.ReplaceAttr] that translates the attributes in which the library writes its
// own words. The other attributes may hold the user's data.
func TranslateAttr(_ []string, a slog.Attr) slog.Attr {
	switch a.Key {
	case "setting", "what":
		if name, ok := subjects[a.Value.String()]; ok {
			return slog.String(a.Key, name)
		}
	case slog.MessageKey, "err", "hint":
	default:
		return a
	}
	if text := Translate(a.Value.String()); text != a.Value.String() {
		return slog.String(a.Key, text)
	}
	return a
}
