package sim

import (
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Stats holds totals since the start of a Swarm. Frames and their contents are counted on arrival. A large frame
// may travel in fragments. Each fragment counts as a frame, and the contents are counted with the last one.
type Stats struct {
	Steps  int // inputs processed by all nodes
	Dials  int // dial attempts
	Frames int // frames received
	Bytes  int // total size of the frames received
	Infos  int // copies of entries received, including duplicates
	// Control is the protocol overhead in bytes. Each frame contributes its size plus 16 bytes of transport
	// overhead, minus the key, the value and a 24-byte allowance for each entry in it.
	Control int
	Pings   int // frames that contain only a ping; Frames and Bytes include them
	Quiet   int // the part of Control that comes from ping-only frames
	Lost    int // frames that never arrived
	Resent  int // retransmissions of lost frames
	Hops    int // maximum number of links that any entry traveled over
}

const (
	frameCost = 16 // assumed transport overhead per frame, in bytes
	infoCost  = 24 // bytes of metadata per entry that count as payload rather than overhead
)

// frame counts a received frame of the given size and protocol overhead, both in bytes.
func (t *Stats) frame(f *wire.Frame, size, control int) {
	t.Frames++
	t.Bytes += size
	t.Infos += len(f.Infos)
	t.Control += control
	if isPing(f) {
		t.Pings++
		t.Quiet += control
	}
}

func isPing(f *wire.Frame) bool {
	return f.Ping != nil && f.Hello == nil && f.Exchange == nil && f.Bye == nil && !f.MarksEnd &&
		len(f.Origins)+len(f.Infos)+len(f.Ranges)+len(f.Standins)+len(f.Withheld)+len(f.Adverts)+len(f.Prunes)+len(f.Grafts)+len(f.Marks) == 0
}

// controlBytes returns the protocol overhead of the received bytes raw, which were decoded as f. See
// [Stats.Control]. The data in a fragment is not counted until the frame is complete, because only then is it known
// how much of it is payload.
func controlBytes(f *wire.Frame, raw []byte) int {
	size := len(raw) + frameCost
	switch {
	case f.Fragment != nil:
		return size - len(f.Fragment.Data)
	case f.Reassembled:
		last, _ := wire.Decode(raw, limits()) // cannot fail, because f was assembled from raw
		size += last.Fragment.Offset
	}
	for i := range f.Infos {
		size -= infoCost + len(f.Infos[i].Key()) + len(f.Infos[i].Value())
	}
	return size
}

// Stats returns the totals so far.
func (s *Swarm) Stats() Stats {
	t, c := s.stats, s.net.Counts()
	t.Dials, t.Lost, t.Resent = c.Dials, c.Lost, c.Resent
	return t
}

// Links returns the sorted list of peers to which the node believes it has an open link with a completed handshake.
func (s *Swarm) Links(node int) []int {
	n := &s.nodes[node]
	if !n.running() {
		return nil
	}
	var peers []int
	for _, l := range n.core.Links() {
		if w, ok := s.net.Direction(node, simnet.ID(l.Link)); ok && l.Admitted {
			peers = append(peers, w.To)
		}
	}
	slices.Sort(peers)
	return peers
}

// Parts returns the connected components of the running nodes, each as a sorted list of nodes.
func (s *Swarm) Parts() [][]int {
	var parts [][]int
	seen := make([]bool, len(s.nodes))
	for i := range s.nodes {
		if seen[i] || !s.nodes[i].running() {
			continue
		}
		seen[i] = true
		part := []int{i}
		for k := 0; k < len(part); k++ {
			for _, peer := range s.Links(part[k]) {
				if !seen[peer] && s.nodes[peer].running() {
					seen[peer] = true
					part = append(part, peer)
				}
			}
		}
		slices.Sort(part)
		parts = append(parts, part)
	}
	return parts
}

// Ring returns all nodes, whether started or not, ordered by hashed node ID. The protocol links the nodes into a
// ring in this order, so each node should have a link to the next running node in the list, wrapping around at the
// end.
// Dial-only nodes are not part of the ring.
func (s *Swarm) Ring() []int {
	ring := make([]int, 0, len(s.nodes))
	for _, id := range s.placedBase(0).Members() {
		ring = append(ring, int(id)-1)
	}
	return ring
}

// Parts is a bit set of the message types in a frame.
type Parts uint16

// The message types that a frame can contain.
const (
	Hello    Parts = 1 << iota // the handshake, or the decision to admit or refuse the peer
	Infos                      // entries, or markers that account for writes that the sender omits
	Adverts                    // offers of entries that the peer may request
	Grafts                     // requests to send a writer's missing and future entries
	Prunes                     // requests to stop sending a writer's entries, and at most advertise them
	Marks                      // the sender's high-water mark for each writer; see [Origin.Covered]
	Ping                       // a heartbeat with a digest of the high-water marks, or the response to one
	Bye                        // the reason for closing the link
	Fragment                   // a piece of a large frame; the last piece also has the parts of the whole frame
)

var parts = [...]string{"hello", "infos", "adverts", "grafts", "prunes", "marks", "ping", "bye", "fragment"}

// String returns the names of the parts in lower case, separated by spaces.
func (p Parts) String() string {
	var names []string
	for i, name := range parts {
		if p&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

func partsOf(f *wire.Frame) (p Parts) {
	for i, there := range [...]bool{
		f.Hello != nil, len(f.Infos)+len(f.Ranges)+len(f.Standins)+len(f.Withheld) > 0, len(f.Adverts) > 0, len(f.Grafts) > 0, len(f.Prunes) > 0,
		len(f.Marks) > 0 || f.MarksEnd, f.Ping != nil, f.Bye != nil, f.Fragment != nil || f.Reassembled,
	} {
		if there {
			p |= 1 << i
		}
	}
	return p
}
