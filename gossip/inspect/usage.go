package inspect

import "github.com/grapevine-go/grapevine/gossip"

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

	Writers  []writerUsage `json:"writers"`  // largest first
	Prefixes []prefixUsage `json:"prefixes"` // largest first
}

type writerUsage struct {
	ID    gossip.NodeID `json:"id"`
	Name  string        `json:"name,omitempty"`
	Infos int           `json:"infos"`
	Bytes uint64        `json:"bytes"`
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
	for _, w := range largest.Writers {
		u.Writers = append(u.Writers, writerUsage{w.NodeID, w.Name, w.Infos, uint64(w.Bytes)})
	}
	for _, p := range largest.Prefixes {
		u.Prefixes = append(u.Prefixes, prefixUsage{p.Prefix, p.Infos, uint64(p.Bytes)})
	}
	return u
}
