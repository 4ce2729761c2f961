package measure

import (
	"bufio"
	"encoding/json"
	"io"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/sim"
)

// group classifies a measured update, which determines the Result fields that it contributes to.
type group uint8

const (
	unmeasured group = iota
	measured         // an ordinary update, counted for delivery time, copies and hops
	split            // written during a partition
	first            // first entry written by a node that has joined
	joining          // descriptor of a joining node
)

// update is a measured write.
type update struct {
	group  group
	node   int // the writer
	key    string
	at     time.Duration
	got    []time.Duration // arrival time at each node, or 0 if the node does not have the update
	copies []int32         // number of copies that each node received
	wan    int             // number of copies received from another zone
	hops   int
}

// recorder collects measurements from the events of a Swarm.
type recorder struct {
	nodes   int
	zone    func(node int) int
	group   group  // group assigned to new writes; may be unmeasured
	prefix  string // only writes with this key prefix are measured
	updates []*update
	byWrite []*update // indexed by sim.Event.Write; nil for writes that are not measured
	newest  map[string]*update

	ups, downs    [][]time.Duration // times at which each node started and stopped
	sent          []int             // frames sent by each node since the last reset
	received      []int             // bytes received by each node, including frameCost per frame
	healing       bool
	healCopies    int // copies of updates written during the partition that arrived after it healed
	clockWarnings int
	firstLink     []int // first peer that each node linked to since it last started, or -1

	willCrash   []bool // nodes that will crash during the cold start
	descriptors []bool // whether each write is the descriptor of a node that survives the cold start
	coldCopies  int    // copies of survivors' descriptors that survivors received

	frames     int   // number of frames sent by all nodes
	parent     []int // union-find forest of the nodes connected by links
	components int   // number of connected components
	connected  int   // number of frames sent before the cluster first became connected, or 0 until then
}

func newRecorder(nodes, all int, zone func(int) int) *recorder {
	r := &recorder{
		nodes: nodes, zone: zone, newest: map[string]*update{},
		byWrite: make([]*update, 1), descriptors: make([]bool, 1), willCrash: make([]bool, all),
		ups: make([][]time.Duration, all), downs: make([][]time.Duration, all), sent: make([]int, all), received: make([]int, all),
		firstLink: make([]int, all), parent: make([]int, all), components: nodes,
	}
	for i := range r.parent {
		r.parent[i] = i
	}
	return r
}

// Key prefixes of the measured updates.
const (
	updateKey     = "update/"
	splitKey      = "split/"
	firstKey      = "first/"
	descriptorKey = "node:"
)

func (r *recorder) record(e sim.Event) {
	switch e.Kind {
	case sim.NodeUp:
		r.ups[e.Node] = append(r.ups[e.Node], e.At)
		r.firstLink[e.Node] = -1
	case sim.NodeDown:
		r.downs[e.Node] = append(r.downs[e.Node], e.At)
		for _, u := range r.updates {
			u.got[e.Node] = 0
		}
	case sim.LinkUp:
		if r.firstLink[e.Node] < 0 {
			r.firstLink[e.Node] = e.Peer
		}
		r.connect(e.Node, e.Peer)
	case sim.FrameSent:
		r.frames++
		r.sent[e.Node]++
	case sim.FrameReceived:
		r.received[e.Node] += e.Bytes + frameCost
		for _, w := range e.Writes {
			if r.descriptors[w] && !r.willCrash[e.Node] {
				r.coldCopies++
			}
			u := r.byWrite[w]
			if u == nil {
				continue
			}
			u.copies[e.Node]++
			if r.zone(e.Node) != r.zone(e.Peer) {
				u.wan++
			}
			if r.healing && u.group == split {
				r.healCopies++
			}
		}
	case sim.InfoWritten:
		r.recordWrite(e)
	case sim.InfoLearned:
		if u := r.byWrite[e.Write]; u != nil {
			u.got[e.Node] = e.At
			u.hops = max(u.hops, e.Hops)
		}
	case sim.Remark:
		if strings.Contains(e.Text, "clock") {
			r.clockWarnings++
		}
	}
}

// frameCost is the assumed transport overhead per frame, and infoCost is the allowance for an entry's metadata.
// Both are in bytes and match the constants in package sim.
const (
	frameCost = 16
	infoCost  = 24
)

// recordWrite starts measuring a write, if its key has the current prefix.
func (r *recorder) recordWrite(e sim.Event) {
	for len(r.byWrite) <= e.Write {
		r.byWrite, r.descriptors = append(r.byWrite, nil), append(r.descriptors, false)
	}
	r.descriptors[e.Write] = strings.HasPrefix(e.Key, descriptorKey) && !r.willCrash[e.Node]
	if r.group == unmeasured || !strings.HasPrefix(e.Key, r.prefix) {
		return
	}
	u := &update{group: r.group, node: e.Node, key: e.Key, at: e.At,
		got: make([]time.Duration, len(r.ups)), copies: make([]int32, len(r.ups))}
	r.updates = append(r.updates, u)
	r.byWrite[e.Write] = u
	r.newest[e.Key] = u
}

func (r *recorder) connect(a, b int) {
	a, b = r.root(a), r.root(b)
	if a == b || r.components == 1 {
		return
	}
	r.parent[a] = b
	r.components--
	if r.components == 1 {
		r.connected = r.frames
	}
}

func (r *recorder) root(i int) int {
	for r.parent[i] != i {
		r.parent[i] = r.parent[r.parent[i]]
		i = r.parent[i]
	}
	return i
}

// minUptime is how long a node must have been running before a write to be included in that write's statistics.
const minUptime = 500 * time.Millisecond

// isExpected reports whether node is expected to receive u, which requires that it has been running continuously since
// minUptime before the write.
func (r *recorder) isExpected(u *update, node int) bool {
	if node == u.node {
		return false
	}
	ups, downs := r.ups[node], r.downs[node]
	return len(ups) > len(downs) && ups[len(ups)-1]+minUptime <= u.at
}

// copies returns how many copies of u the expected recipients received, and the number of expected recipients.
func (r *recorder) copies(u *update) (copies, nodes float64) {
	for node, n := range u.copies {
		if r.isExpected(u, node) {
			copies += float64(n)
			nodes++
		}
	}
	return copies, nodes
}

// missing returns the number of outstanding deliveries: for each update, it counts the running nodes that have not
// received it. If the key has been written again since, a node counts only if it was expected to receive the update
// (see isExpected) and is also missing the latest update to that key.
func (r *recorder) missing() int {
	n := 0
	for _, u := range r.updates {
		newest := r.newest[u.key] == u
		for node, at := range u.got {
			if at == 0 && node != u.node && len(r.ups[node]) > len(r.downs[node]) &&
				(newest || r.isExpected(u, node) && !r.newer(u, node)) {
				n++
			}
		}
	}
	return n
}

// newer reports whether node has the latest update to u's key.
func (r *recorder) newer(u *update, node int) bool {
	return r.newest[u.key].node == node || r.newest[u.key].got[node] != 0
}

func (r *recorder) reset() {
	clear(r.byWrite)
	clear(r.newest)
	clear(r.sent)
	clear(r.received)
	r.updates, r.healCopies, r.healing = nil, 0, false
}

// eventLog writes events as lines of JSON.
type eventLog struct {
	w     *bufio.Writer
	lines *json.Encoder
	err   error // first write error
}

func newEventLog(w io.Writer) *eventLog {
	b := bufio.NewWriterSize(w, 1<<16)
	return &eventLog{w: b, lines: json.NewEncoder(b)}
}

func (l *eventLog) write(v any) {
	if err := l.lines.Encode(v); err != nil && l.err == nil {
		l.err = err
	}
}

// begin logs the start of a simulation (kind "network") or of a phase (kind "phase").
func (l *eventLog) begin(at time.Duration, kind, text string) {
	l.write(struct {
		At   time.Duration `json:"at"`
		Kind string        `json:"kind"`
		Text string        `json:"text"`
	}{at, kind, text})
}

func (l *eventLog) close() error {
	err := l.w.Flush()
	if l.err == nil {
		l.err = err
	}
	return l.err
}

// eventLine is the JSON form of an event.
type eventLine struct {
	At      time.Duration `json:"at"`
	Kind    string        `json:"kind"`
	Node    int           `json:"node"`
	Peer    *int          `json:"peer,omitempty"`
	Link    int           `json:"link,omitempty"`
	Bytes   int           `json:"bytes,omitempty"`
	Control int           `json:"control,omitempty"`
	Write   int           `json:"write,omitempty"`
	Hops    int           `json:"hops,omitempty"`
	Parts   string        `json:"parts,omitempty"`
	Writes  []int         `json:"writes,omitempty"`
	Key     string        `json:"key,omitempty"`
	Text    string        `json:"text,omitempty"`
}

func newEventLine(e sim.Event) eventLine {
	line := eventLine{
		e.At, e.Kind.String(), e.Node, &e.Peer, e.Link, e.Bytes, e.Control, e.Write, e.Hops, e.Parts.String(), e.Writes, e.Key, e.Text,
	}
	if e.Peer < 0 {
		line.Peer = nil
	}
	return line
}

// AppendEvent appends the JSON encoding of e to b, without a trailing newline, and returns the extended buffer. The
// keys are the field names of [sim.Event] in lower case. The keys "at" (in nanoseconds), "kind" and "node" are
// always present, and the others are omitted if unset. The value of "parts" is a string.
func AppendEvent(b []byte, e sim.Event) []byte {
	line, _ := json.Marshal(newEventLine(e)) // cannot fail for numbers and strings
	return append(b, line...)
}
