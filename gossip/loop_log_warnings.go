package gossip

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/nodelog"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// warnings logs persistent problems, and remembers what it has logged to avoid repeating itself. It is owned by the
// loop.
type warnings struct {
	loopEnv
	core         *coreRef
	numInfos     func() int
	usage        *core.Usage // as of the latest step
	warningLevel func(limit int64) int64
	topWriters   func() string
	scanUsage    func() Usage

	isFull       bool                   // whether the capacity warning was logged and still applies
	isLarge      bool                   // the same for the warning about Limits.Bytes
	isNearQuota  bool                   // the same for the warning about Limits.WriterBytes
	isCrowded    bool                   // the same for the warning about Limits.Origins
	clockAt      int64                  // monotonic time of the last clock skew warning, or 0
	limitedPeers map[NodeID]wire.Limits // for each peer whose limits are lower than ours, the limits last warned about
}

// Thresholds for the capacity warning, in percent of the limit. The node warns when usage reaches nearlyFull,
// and does not warn again until usage has dropped below warnAgainBelow.
const (
	nearlyFull     = 80
	warnAgainBelow = 70
)

// checkCapacity warns when the number of entries approaches Limits.Infos, and names the nodes that wrote the most.
func (w *warnings) checkCapacity() {
	infos := int64(w.numInfos())
	limit := int64(w.cfg.Limits.Infos)
	switch {
	case infos*100 < limit*warnAgainBelow:
		w.isFull = false
	case infos*100 >= limit*nearlyFull && !w.isFull:
		w.isFull = true
		if !w.log.HasLogger() {
			return
		}

		var writers string
		w.jobs.Background("count the entries", func() error { // a scan of a million entries would stall the loop
			writers = w.topWriters()
			return nil
		}, func(error) {
			w.log.Report(nodelog.Event{
				Level: slog.LevelWarn,
				Text:  "entry count is approaching Limits.Infos",
				Args:  []any{"infos", infos, "limit", limit, "writers", writers},
			})
		})
	}
}

// checkOrigins warns when the number of origins approaches Limits.Origins.
func (w *warnings) checkOrigins() {
	origins := w.core.KnownOrigins()
	limit := w.cfg.Limits.Origins
	if crossed(&w.isCrowded, int64(origins), int64(limit-limit/5)) {
		w.log.Report(nodelog.Event{
			Level: slog.LevelWarn,
			Text:  "origin count is approaching Limits.Origins, at which nodes cannot join",
			Args:  []any{"origins", origins, "limit", limit},
		})
	}
}

// checkBytes warns when the live entries approach Limits.Bytes, or this node's approach Limits.WriterBytes.
func (w *warnings) checkBytes() {
	u := *w.usage
	if crossed(&w.isLarge, u.Bytes, w.warningLevel(u.Limit)) {
		var writers, prefixes string
		w.jobs.Background("scan the entries", func() error { // a scan of a million entries would stall the loop
			writers, prefixes = w.scanUsage().summary()
			return nil
		}, func(error) {
			w.log.Report(nodelog.Event{
				Level: slog.LevelWarn,
				Text:  "size of the entries is approaching Limits.Bytes",
				Args: []any{
					"bytes", u.Bytes,
					"limit", u.Limit,
					"limit_node", cmp.Or(NodeID(u.LimitNode), w.self()),
					"writers", writers,
					"prefixes", prefixes,
				},
			})
		})
	}

	if u.Quota > 0 && crossed(&w.isNearQuota, u.Own, u.Quota-u.Quota/5) {
		w.log.Report(nodelog.Event{
			Level: slog.LevelWarn,
			Text:  "size of this node's entries is approaching Limits.WriterBytes",
			Args:  []any{"bytes", u.Own, "limit", u.Quota},
		})
	}
}

// crossed reports whether n has newly reached level. *above records the state, and is reset only when n falls well
// below level, so that a value that hovers around the level is reported once.
func crossed(above *bool, n, level int64) bool {
	was := *above
	*above = n >= level || was && n >= level/nearlyFull*warnAgainBelow
	return *above && !was
}

// clockAhead warns that an entry has a timestamp far in the future. It logs at most once a minute.
func (w *warnings) clockAhead(peer Peer, e core.Event) {
	now := w.clock.LastStep()
	if w.clockAt != 0 && now-w.clockAt < int64(time.Minute) {
		return
	}
	w.clockAt = now
	text := "clock skew: another node's clock is ahead"
	if e.Link == 0 { // no link, so the entry is a local write whose timestamp the application supplied
		text = "local write has a version in the future"
	}
	w.log.Report(nodelog.Event{Level: slog.LevelWarn, Text: text, Peer: peer.logged(), AboutSelf: e.Link == 0, Key: e.Text, Unlimited: true})
}

// maxLimitedPeers is the maximum size of warnings.limitedPeers. The map is cleared when it is full.
const maxLimitedPeers = 1024

// compareLimits warns, once per peer, if the peer's size limits would make it refuse entries that this node can
// write. The argument theirs holds the limits from the peer's handshake. It is zero if the peer runs an earlier
// release that does not send them.
func (w *warnings) compareLimits(peer Peer, theirs wire.Limits) {
	own := &w.cfg.Limits
	maxInfo := w.limits.info
	what := "Limits.Value"
	ownLimit := min(own.Value, maxInfo)
	peerLimit := theirs.Value
	if peerLimit == 0 || peerLimit >= ownLimit {
		what = "Limits.Key"
		ownLimit = min(own.Key, maxInfo)
		peerLimit = theirs.Key
	}
	if peerLimit == 0 || peerLimit >= ownLimit {
		what = "Limits.Frame"
		ownLimit = maxInfo + frameOverhead
		peerLimit = theirs.Frame
	}

	switch {
	case peerLimit == 0 || peerLimit >= ownLimit:
		delete(w.limitedPeers, peer.NodeID)
		return
	case w.limitedPeers[peer.NodeID] == theirs:
		return
	case w.limitedPeers == nil || len(w.limitedPeers) >= maxLimitedPeers:
		w.limitedPeers = make(map[NodeID]wire.Limits)
	}

	w.limitedPeers[peer.NodeID] = theirs
	w.log.Report(nodelog.Event{
		Level:     slog.LevelWarn,
		Text:      "peer has lower size limits than this node; configure the same limits on all nodes",
		Unlimited: true,
		Peer:      peer.logged(),
		Args:      []any{"what", what, "own", ownLimit, "peer", peerLimit},
	})
}
