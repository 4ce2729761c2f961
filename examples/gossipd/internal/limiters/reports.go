package limiters

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
)

// reportPrefix begins the keys under which limiters report to each other.
const reportPrefix = "ratelimit:"

// reportKey matches those keys, and captures the ID of their writer.
var reportKey = regexp.MustCompile(`^ratelimit:.+:(\d+)(?::stopping)?$`)

// IsReport reports whether a rate limiter on any node has written an entry, which it does up to four times a second.
//
// The prefix cannot be reserved, because clients may keep their own data in keys such as "ratelimit:user:7". A report
// differs from those in that it expires, that its key has the ID of its writer, and that its value begins with a version
// byte, which is no text.
func IsReport(key string, info gossip.Info) bool {
	if !strings.HasPrefix(key, reportPrefix) || info.TTL == 0 || len(info.Value) == 0 || info.Value[0] >= '\t' {
		return false
	}
	match := reportKey.FindStringSubmatch(key)
	return match != nil && match[1] == strconv.FormatUint(uint64(info.NodeID), 10)
}

// HidesReport reports whether a listing or a watch of prefix omits an entry because it is a limiter's report.
func HidesReport(prefix, key string, info gossip.Info) bool {
	return !strings.HasPrefix(prefix, reportPrefix) && IsReport(key, info)
}

// A ReportFilter has the keys of the current reports that a watch has omitted. The end of an entry has no value and no TTL,
// so only this set tells the end of a report from that of a client's key.
type ReportFilter map[string]bool

// Hides reports whether a watch of prefix omits e. It must be called for each event of the watch.
func (f ReportFilter) Hides(prefix string, e gossip.Event) bool {
	wasHidden := f[e.Key]
	delete(f, e.Key)
	if e.Kind != gossip.Added && e.Kind != gossip.Updated {
		return wasHidden
	}
	if !HidesReport(prefix, e.Key, e.Info) {
		return false
	}
	f[strings.Clone(e.Key)] = true // the original shares its memory with the value
	return true
}
