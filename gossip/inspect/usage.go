package inspect

import (
	"fmt"
	"strings"

	"github.com/grapevine-go/grapevine/gossip"
)

// usage describes the bytes that the entries take, as counted for Limits.Bytes.
type usage struct {
	Bytes      uint64 `json:"bytes"`
	Limit      uint64 `json:"limit_bytes"`
	LimitNode  string `json:"limit_node"` // the live member with the lowest limit
	Warning    uint64 `json:"warning_bytes"`
	Own        uint64 `json:"writer_bytes"`
	Quota      uint64 `json:"writer_limit_bytes"` // 0 if the node has no quota
	Deletions  uint64 `json:"deletions_bytes"`
	Incomplete bool   `json:"incomplete"` // entries are missing because the node had no room

	// These fields describe the announced entries of failed members, which reads omit but all sizes include.
	Hidden      int    `json:"hidden_infos"`
	HiddenBytes uint64 `json:"hidden_bytes"`

	Writers  []writerUsage `json:"writers"`  // largest first
	Prefixes []prefixUsage `json:"prefixes"` // largest first
}

type writerUsage struct {
	ID     gossip.NodeID `json:"id"`
	Name   string        `json:"name,omitempty"`
	Infos  int           `json:"infos"`
	Bytes  uint64        `json:"bytes"`
	Hidden int           `json:"hidden_infos"` // the part of Infos that is hidden
}

type prefixUsage struct {
	Prefix string `json:"prefix"` // empty for the prefixes that are not counted separately
	Infos  int    `json:"infos"`
	Bytes  uint64 `json:"bytes"`
}

func (h *handler) usage(s gossip.Status) usage {
	u := usage{
		Bytes: uint64(s.Bytes), Limit: uint64(s.BytesLimit), Warning: uint64(s.BytesWarning),
		LimitNode: label(s.BytesLimitNode, h.g.NodeName(s.BytesLimitNode)),
		Own:       uint64(s.WriterBytes), Quota: uint64(s.WriterBytesLimit),
		Deletions: uint64(s.DeletionBytes), Incomplete: s.Incomplete,
		Writers: []writerUsage{}, Prefixes: []prefixUsage{},
	}
	largest := h.g.Usage()
	u.Hidden, u.HiddenBytes = largest.Hidden, uint64(largest.HiddenBytes)
	for _, w := range largest.Writers {
		u.Writers = append(u.Writers, writerUsage{w.NodeID, w.Name, w.Infos, uint64(w.Bytes), w.Hidden})
	}
	for _, p := range largest.Prefixes {
		u.Prefixes = append(u.Prefixes, prefixUsage{h.private(p.Prefix), p.Infos, uint64(p.Bytes)})
	}
	return u
}

// HiddenSummary says how many entries are hidden, whose they are and how to free them. It returns "" if no entry is hidden.
func (u usage) HiddenSummary() string {
	if u.Hidden == 0 {
		return ""
	}
	const most = 4
	var owners []string
	rest := u.Hidden
	for _, w := range u.Writers {
		if w.Hidden > 0 && len(owners) < most {
			owners = append(owners, fmt.Sprintf("%s of %s", count(w.Hidden), label(w.ID, w.Name)))
			rest -= w.Hidden
		}
	}
	whose := ""
	if len(owners) > 0 { // Writers has only the largest writers
		if rest > 0 {
			owners = append(owners, count(rest)+" of others")
		}
		whose = ": " + strings.Join(owners, ", ")
	}
	return fmt.Sprintf("Failed members have left %s (%s)%s. Such announced entries count toward the limits for up to an hour. "+
		"To free them earlier, use Forget on a member that will not return.",
		plural(u.Hidden, "hidden entry", "hidden entries"), size(u.HiddenBytes), whose)
}
