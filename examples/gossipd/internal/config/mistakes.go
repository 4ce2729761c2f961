package config

import (
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/platform/memlimit"
)

// Below these limits, no write can succeed. The sizes count the eighth by which a held key may exceed a limit.
const (
	// ownKeys is the number of reserved keys in a cluster of one node: its descriptor, the sentinel and the cluster ID.
	ownKeys = 3

	// leastBytes is the size of those keys and one more.
	leastBytes = ((ownKeys+1)*gossip.EntryOverhead + 64) * 8 / 9

	// leastWriterBytes is the size of the node's descriptor and one more key.
	leastWriterBytes = (2*gossip.EntryOverhead + 32) * 8 / 9

	// leastValue is the size in bytes of the smallest descriptor, without which the node does not start.
	leastValue = 32
)

// A mistake is a setting that is valid, but almost certainly not what the user meant. It is a warning, because
// the daemon can run with it.
type mistake struct {
	setting, problem string // see doubt
	stopsWrites      bool   // no write can succeed, so --strict makes this mistake an error
}

// mistakes returns the mistakes in the limits and timeouts. s.memory must be set.
func (s *Settings) mistakes() (all []mistake) {
	// Each setting reports only its first mistake, so the calls below begin with the worst ones.
	add := func(is, stopsWrites bool, setting, format string, args ...any) {
		if is && !slices.ContainsFunc(all, func(m mistake) bool { return m.setting == setting }) {
			all = append(all, mistake{setting, fmt.Sprintf(format, args...), stopsWrites})
		}
	}
	for _, f := range []struct {
		name         string
		value, least size
		plain        size // below this value, a number without a unit is unlikely to mean bytes
		example      string
	}{
		{"max-bytes", s.maxBytes, leastBytes, 1 << 20, "50MiB"},
		{"max-writer-bytes", s.maxWriterBytes, leastWriterBytes, 8 << 10, "10MiB"},
		{"max-value", s.maxValue, leastValue, 1 << 10, "4MiB"},
		{"memory", s.memoryFlag, 0, 0, "256MiB"}, // NodeConfig rejects a value below minMemory
	} {
		setting, written := "--"+f.name, s.writtenSizes[f.name]
		advice := "include the unit, as in " + f.example
		if written.unit != 0 {
			advice = "raise it"
		}
		add(0 < f.value && f.value < f.least, true, setting, "is only %d bytes, so no write can succeed: %s", f.value, advice)
		add(f.value == 0 && written.number > 0, false, setting, "is less than one byte, which selects the default: %s", advice)
		add(0 < f.value && f.value < f.plain && written.unit == 0, false, setting, "is only %d bytes: %s", f.value, advice)
	}
	add(0 < s.maxBytes && s.maxBytes < 1<<20, false, "--max-bytes",
		"is only %v, and the lowest limit applies to all nodes: check the unit", api.Size(s.maxBytes))
	if s.maxBytes > 0 {
		const exceeds = "exceeds --max-bytes (%v), so it can never be reached: check the units of both"
		add(s.maxWriterBytes > s.maxBytes, false, "--max-writer-bytes", exceeds, api.Size(s.maxBytes))
		add(s.maxValue > s.maxBytes, false, "--max-value", exceeds, api.Size(s.maxBytes))
	}
	add(s.ignoresGOMEMLIMIT, false, "GOMEMLIMIT", "is below %v, so it is ignored: include the unit, as in 200MiB", api.Size(memlimit.Least))
	add(0 < s.maxKeys && s.maxKeys <= ownKeys, true, "--max-keys",
		"is %d, and the node itself needs %d keys, so no write can succeed: raise it", s.maxKeys, ownKeys)
	add(0 < s.maxKeys && s.maxKeys < 100, false, "--max-keys",
		"is only %d, which includes the keys that describe the members: raise it", s.maxKeys)
	add(0 < s.maxTombstones && s.maxTombstones < 100, false, "--max-tombstones",
		"is only %d, so deleted keys can come back: raise it", s.maxTombstones)
	add(0 < s.tombstoneTTL && s.tombstoneTTL < time.Minute, false, "--tombstone-ttl",
		"is only %v, so a plain import restores old values of keys that have just expired: check the unit", s.tombstoneTTL)
	add(0 < s.stallTimeout && s.stallTimeout < time.Second, false, "--stall-timeout",
		"is only %v, so watches may be closed although they are being read: check the unit", s.stallTimeout)
	add(s.DNSServer.IsValid() && s.DNSServer.Port() == 0, false, "--dns-server", "has port 0: use the server's port, usually 53")
	return all
}

// Warn logs a warning for each setting that is valid but probably a mistake. It must be called after
// [Settings.NodeConfig].
func (s *Settings) Warn(log *slog.Logger) {
	for _, d := range s.doubts {
		log.Warn("setting is empty or has an unexpanded variable; --strict makes this an error",
			"setting", d.setting, "problem", d.problem)
	}
	for _, m := range s.mistakes() {
		log.Warn("setting is probably a mistake", "setting", m.setting, "problem", m.problem)
	}
	s.warnAboutNames(log)
	s.warnAboutMemory(log)
	s.warnAboutConnections(log)
	own, err := netip.ParseAddrPort(s.Listen)
	isRemote := func(seed string) bool {
		a, err := netip.ParseAddrPort(seed)
		return err == nil && !a.Addr().IsLoopback()
	}
	isLocal := err == nil && own.Addr().IsLoopback() && s.Advertise == "" && !s.DialOnly
	if isLocal && slices.ContainsFunc(s.seeds, isRemote) {
		log.Warn("other machines cannot reach this node on a loopback address; use --listen :PORT", "listen", s.Listen)
	}
}

// quotes lists the quotation marks that remain in a value if no shell or parser has removed them.
const quotes = "'\"`“”„‘’"

// checkPrefixes returns an error if a key prefix of the given flag has kept its quotes, or is really several prefixes. It would
// match no key, and nothing would show that until the keys are lost.
func checkPrefixes(flag string, prefixes []string) error {
	for _, prefix := range prefixes {
		if strings.ContainsAny(prefix, " ;") || strings.Trim(prefix, quotes) != prefix {
			return fmt.Errorf("%s has the prefix %.80q, which is quoted or contains a space or semicolon: "+
				"separate multiple prefixes with commas, or write * for such a character of a key", flag, prefix)
		}
	}
	return nil
}

// warnAboutNames warns about the names that are compared exactly, and that look like a slightly
// different one.
func (s *Settings) warnAboutNames(log *slog.Logger) {
	for _, n := range [][2]string{{"cluster", s.Cluster}, {"name", s.Name}, {"zone", s.zone}} {
		what, name := n[0], n[1]
		if strings.Trim(name, ".,;:- \t\r\n"+quotes) != name {
			log.Warn("name starts or ends with punctuation or whitespace; if this is a typo, "+
				"fix it (a cluster name must change on all nodes together)", what, name)
		}
		if strings.ContainsFunc(name, isTypographicDash) {
			log.Warn("name contains a typographic dash instead of a hyphen; if this is a typo, "+
				"fix it (a cluster name must change on all nodes together)", what, name)
		}
	}
	for _, pattern := range s.tlsNames {
		if strings.ContainsAny(pattern, " ;"+quotes) || strings.ContainsFunc(pattern, isTypographicDash) {
			log.Warn("--tls-names pattern contains a space, semicolon, quote or typographic dash; "+
				"separate multiple patterns with commas", "pattern", pattern)
		}
	}
}

// isTypographicDash reports whether r is a character that word processors and web pages substitute for a hyphen.
func isTypographicDash(r rune) bool { return r != '-' && unicode.Is(unicode.Pd, r) || r == '\u2212' }
