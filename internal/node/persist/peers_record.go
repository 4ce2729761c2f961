package persist

import (
	"encoding/json"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/internal/wire"
)

// peersKey is the Store key of the addresses of the most recent peers, which are stored as a peersValue in JSON.
const peersKey = "gossip.peers"

type peersValue struct {
	Version int          `json:"version"` // always peersVersion
	Peers   []storedPeer `json:"peers"`
	Alone   bool         `json:"alone,omitempty"` // the node was the only member
	Seeds   seedHashes   `json:"seeds,omitzero"`  // may be missing from a stored record
}

type storedPeer struct {
	Network string `json:"network"`
	Address string `json:"address"`
}

// MaxStoredPeers is the number of addresses that a node stores. It is more than the number of links of a typical node.
const MaxStoredPeers = 16

const (
	peersVersion   = 1
	maxStoredAddr  = 255     // maximum bytes of network plus address; enough for any DNS name
	maxStoredBytes = 1 << 15 // maximum size of the value, allowing for JSON escaping of every byte
)

// A peerSet is the decoded value of peersKey.
type peerSet struct {
	addrs []wire.Addr // sorted while the node runs
	alone bool        // the node was ready, and all other members had left
	seeds seedHashes  // the seeds of the run that was linked to addrs
}

func (s peerSet) equal(t peerSet) bool {
	return s.alone == t.alone && slices.Equal(s.addrs, t.addrs) && s.seeds.equal(t.seeds)
}

func encodePeers(peers peerSet) []byte {
	record := peersValue{Version: peersVersion, Alone: peers.alone, Seeds: peers.seeds}
	for _, a := range peers.addrs {
		record.Peers = append(record.Peers, storedPeer(a))
	}
	value, err := json.Marshal(record)
	if err != nil {
		panic(err) // cannot happen: the value contains only strings, a number and a boolean
	}
	return value
}

// decodePeers decodes the value stored under peersKey. It rejects any value that encodePeers would not have
// produced.
func decodePeers(value []byte) (peerSet, error) {
	if len(value) > maxStoredBytes {
		return peerSet{}, fmt.Errorf("%d bytes exceed the limit of %d", len(value), maxStoredBytes)
	}
	var record peersValue
	if err := json.Unmarshal(value, &record); err != nil {
		return peerSet{}, err
	}
	if record.Version != peersVersion {
		return peerSet{}, fmt.Errorf("unsupported format version %d, want %d", record.Version, peersVersion)
	}
	if len(record.Peers) > MaxStoredPeers {
		return peerSet{}, fmt.Errorf("%d peers exceed the limit of %d", len(record.Peers), MaxStoredPeers)
	}
	peers := peerSet{alone: record.Alone, seeds: record.Seeds}
	for _, p := range record.Peers {
		a := wire.Addr(p)
		if !storable(a) {
			return peerSet{}, fmt.Errorf("bad address %.50q", p.Address)
		}
		peers.addrs = append(peers.addrs, a)
	}
	return peers, nil
}

// storable reports whether the address is valid and short enough to be persisted. The check is needed because a
// peer can advertise any address.
func storable(a wire.Addr) bool {
	return a.Address != "" && len(a.Network)+len(a.Address) <= maxStoredAddr &&
		utf8.ValidString(a.Network) && utf8.ValidString(a.Address)
}
