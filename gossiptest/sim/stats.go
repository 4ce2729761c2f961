package sim

import (
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/sim/simnet"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// Stats are totals since the start of a Swarm. Frames and their contents are counted when they arrive.
type Stats struct {
	Steps   int // inputs processed by all cores
	Dials   int // dial attempts
	Frames  int // frames received
	Bytes   int // bytes of these frames
	Infos   int // copies of infos received
	Control int // of frames: 16, plus the size without keys, values and 24 for each info
	Pings   int // frames that contain only a ping; Frames and Bytes include them
	Quiet   int // control bytes of these
	Lost    int // frames that never arrived
	Resent  int // losses of frames that were then sent again
	Hops    int // maximum number of links that an info crossed
}

const (
	frameCost = 16 // assumed overhead of the transport for each frame
	infoCost  = 24 // allowance for each info, besides its key and value
)

// frame counts a received frame of the given size.
func (t *Stats) frame(f *wire.Frame, size int) {
	t.Frames++
	t.Bytes += size
	t.Infos += len(f.Infos)
	t.Control += controlBytes(f, size)
	if isPing(f) {
		t.Pings++
		t.Quiet += controlBytes(f, size)
	}
}

func isPing(f *wire.Frame) bool {
	return f.Ping != nil && f.Hello == nil && f.Exchange == nil && f.Bye == nil && !f.MarksEnd &&
		len(f.Origins)+len(f.Infos)+len(f.Ranges)+len(f.Standins)+len(f.Adverts)+len(f.Prunes)+len(f.Grafts)+len(f.Marks) == 0
}

// controlBytes returns the control bytes of a frame of the given size, see [Stats].
func controlBytes(f *wire.Frame, size int) int {
	size += frameCost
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

// Links returns the peers with which the node has admitted links, as the node sees it, sorted.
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

// Ring returns all nodes, started or not, in the order of the protocol's ring. Each node should be
// linked to the next running one, and the last to the first.
func (s *Swarm) Ring() []int {
	ring := make([]int, len(s.nodes))
	for i, id := range s.placedBase(0).Members() {
		ring[i] = int(id) - 1
	}
	return ring
}

// Parts is the set of parts that a frame contains.
type Parts uint16

// The parts of a frame.
const (
	Hello   Parts = 1 << iota // the first frame in each direction, or one end's verdict on the other
	Infos                     // infos, or the statement that the peer needs no infos of a certain writer
	Adverts                   // announcements of infos that the peer may request
	Grafts                    // requests for infos, and for those that follow
	Prunes                    // requests to receive adverts instead of infos, or nothing
	Marks                     // how much the sender has of each writer's infos
	Ping                      // a hash of the marks, or the answer to one
	Bye                       // the reason why the link ends
)

var parts = [...]string{"hello", "infos", "adverts", "grafts", "prunes", "marks", "ping", "bye"}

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
		f.Hello != nil, len(f.Infos)+len(f.Ranges)+len(f.Standins) > 0, len(f.Adverts) > 0, len(f.Grafts) > 0, len(f.Prunes) > 0,
		len(f.Marks) > 0 || f.MarksEnd, f.Ping != nil, f.Bye != nil,
	} {
		if there {
			p |= 1 << i
		}
	}
	return p
}
