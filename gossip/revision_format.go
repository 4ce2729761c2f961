package gossip

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A revision token describes a record without its key and value. Clients carry tokens between nodes of different
// releases, so every later release must read this format. A token is the following bytes in base64url, without padding:
//
//	version      one byte, which is 1
//	cluster      uvarint: the first two bytes of the SHA-256 of the cluster ID, big-endian, plus 1; or 0 if it is unknown
//	state        uvarint: 0 for a live entry, 1 for a tombstone, 2 for an expired entry
//	adopted      uvarint: 1 if the writer has only republished the entry of another node, otherwise 0
//	wall         uvarint: the timestamp in Unix nanoseconds, as two's complement
//	logical      uvarint: the timestamp's logical counter, as 32-bit two's complement
//	node         uvarint: the writer's ID, or 0 for a record from disk that has not been republished yet
//	incarnation  uvarint: the writer's incarnation
//	seq          uvarint: the sequence number of the write
//	ttl          uvarint: in nanoseconds, or 0
//	horizon      uvarint: in Unix nanoseconds as two's complement, or 0; see [wire.Body]
//	check        the first 8 bytes of the SHA-256 of all bytes above, followed by the key
//
// The check detects accidents, such as truncation or a token for another key. It does not authenticate the token.
const (
	revisionVersion   = 1
	revisionFields    = 10 // the number of uvarints
	revisionCheckSize = 8

	maxRevisionText = 128 // characters; the longest token of version 1 has 103
	maxRevisionSize = maxRevisionText / 4 * 3
)

var errRevisionMalformed = errors.New("the revision is malformed; pass the result of Revision unchanged")

// formatRevision returns the token for rec, the record of key in the given cluster.
func formatRevision(rec *core.Record, key, cluster string) string {
	var adopted uint64
	if rec.IsAdopted() {
		adopted = 1
	}
	b := append(make([]byte, 0, maxRevisionSize), revisionVersion)
	for _, n := range [revisionFields]uint64{
		clusterTag(cluster), uint64(rec.State), adopted, uint64(rec.Stamp().Wall), uint64(uint32(rec.Stamp().Logical)),
		rec.Node, rec.Incarnation, rec.Seq, uint64(rec.TTL()), uint64(rec.Horizon()),
	} {
		b = binary.AppendUvarint(b, n)
	}
	check := revisionCheck(b, key)
	return base64.RawURLEncoding.EncodeToString(append(b, check[:]...))
}

// parseRevision returns the record that token describes, which has neither a key nor a value. It fails unless the token
// was made for key. It also fails if the token was made in another cluster, provided that both cluster IDs are known.
//
// The errors do not quote the token, which comes from a client and may end up in a log.
func parseRevision(token, key, cluster string) (*core.Record, error) {
	switch {
	case token == "":
		return nil, errors.New("the revision is empty")
	case len(token) > maxRevisionText:
		return nil, fmt.Errorf("the revision has %d bytes, but a valid one has at most %d", len(token), maxRevisionText)
	}
	var buf [maxRevisionSize]byte
	size, err := base64.RawURLEncoding.Strict().Decode(buf[:], []byte(token))
	switch {
	// The decoder skips line breaks, so compare the lengths too.
	case err != nil, base64.RawURLEncoding.EncodedLen(size) != len(token), size <= revisionCheckSize:
		return nil, errRevisionMalformed
	case buf[0] != revisionVersion:
		return nil, fmt.Errorf("the revision has the unknown format %d; it is malformed, or from a later release", buf[0])
	}
	body, check := buf[:size-revisionCheckSize], buf[size-revisionCheckSize:size]

	var f [revisionFields]uint64
	rest := body[1:]
	for i := range f {
		var n int
		if f[i], n = binary.Uvarint(rest); n <= 0 {
			return nil, errRevisionMalformed
		}
		rest = rest[n:]
	}
	tag, state, adopted, wall, logical := f[0], f[1], f[2], f[3], f[4]
	node, incarnation, seq, ttl, horizon := f[5], f[6], f[7], f[8], f[9]
	switch {
	case len(rest) > 0, state > uint64(wire.Expired), adopted > 1, logical > math.MaxUint32, ttl > math.MaxInt64:
		return nil, errRevisionMalformed
	case revisionCheck(body, key) != [revisionCheckSize]byte(check):
		return nil, errors.New("the revision was made for another key, or is corrupt")
	case tag != 0 && cluster != "" && tag != clusterTag(cluster):
		return nil, errors.New("the revision was made in another cluster")
	}
	rec := core.NewRecord(wire.Body{
		State: wire.State(state), Adopted: adopted == 1, Stamp: wire.Stamp{Wall: int64(wall), Logical: int32(logical)},
		Node: node, Seq: seq, TTL: int64(ttl), Horizon: int64(horizon),
	})
	rec.Incarnation = incarnation
	return rec, nil
}

// revisionCheck returns the last field of a token for key whose other fields are body.
func revisionCheck(body []byte, key string) [revisionCheckSize]byte {
	const usualSize = 256 // keeps the buffer on the stack for all but long keys
	sum := sha256.Sum256(append(append(make([]byte, 0, usualSize), body...), key...))
	return [revisionCheckSize]byte(sum[:])
}

// clusterTag returns the field of a token that stands for the given cluster ID.
func clusterTag(cluster string) uint64 {
	if cluster == "" {
		return 0
	}
	sum := sha256.Sum256([]byte(cluster))
	return uint64(binary.BigEndian.Uint16(sum[:])) + 1
}
