package measure_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"testing"
)

// line is a line of an event log.
type line struct {
	At      int64  `json:"at"`
	Kind    string `json:"kind"`
	Node    int    `json:"node"`
	Peer    int    `json:"peer"`
	Link    int    `json:"link"`
	Bytes   int    `json:"bytes"`
	Control int    `json:"control"`
	Write   int    `json:"write"`
	Hops    int    `json:"hops"`
	Writes  []int  `json:"writes"`
	Key     string `json:"key"`
	Text    string `json:"text"`
}

// read returns the lines of a log for each network.
func read(t *testing.T, log []byte) (networks [][]line) {
	t.Helper()
	scan := bufio.NewScanner(bytes.NewReader(log))
	scan.Buffer(nil, 1<<20)
	for scan.Scan() {
		var e line
		if err := json.Unmarshal(scan.Bytes(), &e); err != nil {
			t.Fatalf("%s: %v", scan.Bytes(), err)
		}
		if e.Kind == "network" {
			networks = append(networks, nil)
		}
		n := len(networks) - 1
		networks[n] = append(networks[n], e)
	}
	return networks
}

// phase is the part of a network's lines that belongs to one phase.
type phase struct {
	name     string
	at       int64
	from, to int
}

func phases(lines []line) (all []phase) {
	for i, e := range lines {
		if e.Kind == "phase" {
			all = append(all, phase{e.Text, e.At, i, len(lines)})
			if n := len(all); n > 1 {
				all[n-2].to = i
			}
		}
	}
	return all
}

// state is the state of a network after some lines of its log.
type state struct {
	since map[int]int64          // start time of each running node
	links map[[2]int]int         // peer, by node and link
	holds map[int]map[string]int // by node and key, the number of the write
	size  map[int]int            // size of each write, or 0 for a deletion
}

func after(lines []line) *state {
	s := &state{since: map[int]int64{}, links: map[[2]int]int{}, holds: map[int]map[string]int{}, size: map[int]int{}}
	for _, e := range lines {
		switch e.Kind {
		case "node up":
			s.since[e.Node], s.holds[e.Node] = e.At, map[string]int{}
		case "node down":
			delete(s.since, e.Node)
			delete(s.holds, e.Node)
			for end := range s.links {
				if end[0] == e.Node {
					delete(s.links, end)
				}
			}
		case "link up":
			s.links[[2]int{e.Node, e.Link}] = e.Peer
		case "link down":
			delete(s.links, [2]int{e.Node, e.Link})
		case "written", "learned":
			if e.Kind == "written" && e.Text != "delete" {
				s.size[e.Write] = e.Bytes
			}
			if s.size[e.Write] > 0 {
				s.holds[e.Node][e.Key] = e.Write
			} else {
				delete(s.holds[e.Node], e.Key)
			}
		case "expired":
			delete(s.holds[e.Node], e.Key)
		}
	}
	return s
}

// neighbors returns the peers of each node over links that both ends have.
func (s *state) neighbors() map[int]map[int]bool {
	g := map[int]map[int]bool{}
	for end, peer := range s.links {
		if back, ok := s.links[[2]int{peer, end[1]}]; ok && back == end[0] {
			if g[end[0]] == nil {
				g[end[0]] = map[int]bool{}
			}
			g[end[0]][peer] = true
		}
	}
	return g
}

func (s *state) degree() int {
	most := 0
	for _, peers := range s.neighbors() {
		most = max(most, len(peers))
	}
	return most
}

// parts returns the number of connected parts without one node, and the size of the largest.
func (s *state) parts(without int) (n, largest int) {
	g, seen := s.neighbors(), map[int]bool{without: true}
	for start := range s.since {
		size := 0
		for queue := []int{start}; len(queue) > 0; queue = queue[1:] {
			if i := queue[0]; !seen[i] {
				seen[i] = true
				size++
				for p := range g[i] {
					queue = append(queue, p)
				}
			}
		}
		if size > 0 {
			n, largest = n+1, max(largest, size)
		}
	}
	return n, largest
}

// write describes how a write has spread.
type write struct {
	line
	copies map[int]int
	wan    int
	got    map[int]int64
	hops   int
}

// follow returns how each write in the first list of lines propagated, over both lists. It considers only keys with
// the given prefix.
func follow(first, rest []line, prefix string, zones int) (all []*write) {
	by := map[int]*write{}
	for i, e := range slices.Concat(first, rest) {
		switch e.Kind {
		case "written":
			if i < len(first) && strings.HasPrefix(e.Key, prefix) {
				by[e.Write] = &write{line: e, copies: map[int]int{}, got: map[int]int64{}}
				all = append(all, by[e.Write])
			}
		case "node down":
			for _, w := range all {
				delete(w.got, e.Node)
			}
		case "learned":
			if w := by[e.Write]; w != nil {
				w.got[e.Node], w.hops = e.At, max(w.hops, e.Hops)
			}
		case "received":
			for _, n := range e.Writes {
				if w := by[n]; w != nil {
					w.copies[e.Node]++
					if e.Node%zones != e.Peer%zones {
						w.wan++
					}
				}
			}
		}
	}
	return all
}

// missing counts the (node, write) pairs in which the node does not have the write. A superseded write counts only
// if the node should have received it and is also missing the latest write to that key.
func (s *state) missing(all []*write) int {
	newest, n := map[string]*write{}, 0
	for _, w := range all {
		newest[w.Key] = w
	}
	has := func(w *write, node int) bool { return w.got[node] != 0 || w.Node == node }
	for _, w := range all {
		for node := range s.since {
			if last := newest[w.Key]; !has(w, node) && (last == w || s.counts(w, node) && !has(last, node)) {
				n++
			}
		}
	}
	return n
}

// counts reports whether a node is expected to receive a write, which requires that it has been running since half
// a second before the write.
func (s *state) counts(w *write, node int) bool {
	since, runs := s.since[node]
	return runs && node != w.Node && since+5e8 <= w.At
}

// mean accumulates a mean.
type mean struct{ sum, of float64 }

func (m *mean) add(sum, of int) { m.sum, m.of = m.sum+float64(sum), m.of+float64(of) }

func (m mean) value() float64 {
	if m.of == 0 {
		return 0
	}
	return m.sum / m.of
}

// copies adds the copies of writes received by the nodes that should have them.
func (m *mean) copies(all []*write, s *state) {
	for _, w := range all {
		for node := range s.since {
			if s.counts(w, node) {
				m.add(w.copies[node], 1)
			}
		}
	}
}

// quantile returns the q-quantile of the times by the nearest-rank method, or 0 if there are no times.
func quantile(times []float64, q float64) float64 {
	if len(times) == 0 {
		return 0
	}
	slices.Sort(times)
	return times[max(int(math.Ceil(q*float64(len(times))))-1, 0)]
}

// until returns the lines up to a time.
func until(lines []line, at int64) []line {
	i := slices.IndexFunc(lines, func(e line) bool { return e.At > at })
	if i < 0 {
		return lines
	}
	return lines[:i]
}
