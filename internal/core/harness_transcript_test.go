package core_test

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// A stage runs the world of a transcript and records its output.
type stage struct {
	*world
	t      testing.TB
	at     string // current file and line, for error messages
	out    strings.Builder
	quiet  bool     // whether to print only the results of commands
	hidden []string // names of the frame sections to omit

	dialable     map[[2]int]bool  // pairs of nodes that can connect, or nil if all can
	delays       map[[2]int]int64 // one-way delays that differ from oneWay
	lose         map[[2]int]int   // number of upcoming frames to drop, by sender and receiver
	side         map[int]int      // each node's side of the partition, or nil if there is none
	due          [][2][]int64     // arrival times of the frames in flight, by connection and sending side
	stored       map[int]uint64   // persisted incarnations of crashed nodes
	incarnations map[core.Origin]int
	declared     map[declarationKey]uint64
	noted        []noted // how much of each node's output has been printed or handled

	// State of the scripted peers.
	peers  map[uint64]*peer
	ends   map[int]uint64         // peer IDs by connection index
	pushed map[core.Origin]uint64 // latest sequence number that any peer has pushed, by origin
}

type noted struct{ changes, events, dials, incarnations int }

// A declarationKey identifies the declaration of a node's incarnation by one side of a link.
type declarationKey struct {
	link, side int
	node       uint64
}

// oneWay is the default delay of a frame.
const oneWay = 10 * ms

func newStage(t testing.TB) *stage {
	return &stage{
		t: t, delays: map[[2]int]int64{}, lose: map[[2]int]int{}, stored: map[int]uint64{}, incarnations: map[core.Origin]int{}, declared: map[declarationKey]uint64{},
		peers: map[uint64]*peer{}, ends: map[int]uint64{}, pushed: map[core.Origin]uint64{},
	}
}

// input calls do, prints the resulting outputs, and schedules the frames that were sent.
func (s *stage) input(do func()) {
	do()
	for s.dial() {
	}
	s.note()
	for len(s.due) < len(s.conns) {
		s.due = append(s.due, [2][]int64{})
	}
	for k := range s.conns {
		for side := range 2 {
			e, to := &s.conns[k].ends[side], &s.conns[k].ends[1-side]
			n := len(e.out)
			if e.fin && to.up {
				n++
			}
			due := s.due[k][side]
			for at := s.now + s.delay(e.node, to.node); len(due) < n; {
				if len(due) > 0 {
					at = max(at, due[len(due)-1])
				}
				due = append(due, at)
			}
			s.due[k][side] = due[:n]
		}
	}
}

// dial completes new dials, and reports whether there were any. A dial that the "dials" command rules out stays
// pending forever.
func (s *stage) dial() bool {
	more := false
	for i := 1; i < len(s.nodes); i++ {
		for n := &s.nodes[i]; s.noted[i].dials < len(n.dials); more = true {
			d := n.dials[s.noted[i].dials]
			s.noted[i].dials++
			to := 0
			for j := range s.nodes {
				if s.nodes[j].cfg.Addr == d.Addr {
					to = j
				}
			}
			switch {
			case s.dialable != nil && !s.dialable[pairOf(i, to)] || !n.up:
			case s.partitioned(i, to):
				s.do(i, core.Input{Kind: core.InDialFailed, Dial: d.ID})
			default:
				s.connect(i, d)
				s.drain()
			}
		}
	}
	return more
}

func pairOf(a, b int) [2]int { return [2]int{min(a, b), max(a, b)} }

// partitioned reports whether nodes a and b are on different sides of the partition.
func (s *stage) partitioned(a, b int) bool {
	return s.side != nil && a*b != 0 && s.side[a] != s.side[b]
}

func (s *stage) delay(from, to int) int64 {
	if from*to == 0 { // one side is a scripted peer
		return 0
	}
	if d, ok := s.delays[[2]int{from, to}]; ok {
		return d
	}
	return oneWay
}

// note prints all events and changes that have not been printed yet.
func (s *stage) note() {
	for i := 1; i < len(s.nodes); i++ {
		n, seen := &s.nodes[i], &s.noted[i]
		if n.up {
			if o := (core.Origin{Node: uint64(i), Incarnation: n.core.Incarnation()}); o.Incarnation != 0 && s.incarnations[o] == 0 {
				seen.incarnations++
				s.incarnations[o] = seen.incarnations
			}
		}
		for ; seen.events < len(n.events); seen.events++ {
			s.say("  %d: %s", i, s.event(n.events[seen.events]))
		}
		for ; seen.changes < len(n.changes); seen.changes++ {
			if c := n.changes[seen.changes]; c.Kind != core.Moved {
				s.say("  %d: %s %s", i, changeNames[c.Kind], s.record(c.Record))
			}
		}
	}
}

// say prints a line, unless the paragraph is quiet.
func (s *stage) say(format string, args ...any) {
	if !s.quiet {
		s.answer(format, args...)
	}
}

// answer prints a line of a command's result, even if the paragraph is quiet.
func (s *stage) answer(format string, args ...any) { fmt.Fprintf(&s.out, format+"\n", args...) }

// pass advances time by d, delivering frames and firing deadlines in order.
func (s *stage) pass(d int64) {
	for end := s.now + d; ; {
		at, link, side := s.first()
		next := end + 1
		who := 0
		for i := range s.nodes {
			if n := &s.nodes[i]; n.up && n.next != 0 && max(n.next, s.now) < next {
				next, who = max(n.next, s.now), i
			}
		}
		if min(at, next) > end {
			s.now = end
			return
		}
		if t := max(min(at, next), s.now); t > s.now {
			s.now, s.steps = t, 0
		}
		if at <= next {
			s.arrive(link, side)
		} else {
			s.input(func() { s.do(who, core.Input{Kind: core.InDeadline}) })
		}
	}
}

// first returns the arrival time, connection and sending side of the next frame to be delivered.
func (s *stage) first() (at int64, link, side int) {
	at = 1 << 62
	for k := range s.due {
		for e := range 2 {
			from, to := s.conns[k].ends[e].node, s.conns[k].ends[1-e].node
			if due := s.due[k][e]; len(due) > 0 && max(due[0], s.now) < at && !s.partitioned(from, to) {
				at, link, side = max(due[0], s.now), k, e
			}
		}
	}
	return at, link, side
}

// arrive delivers the next frame of a link.
func (s *stage) arrive(link, side int) {
	s.due[link][side] = s.due[link][side][1:]
	from, to := &s.conns[link].ends[side], &s.conns[link].ends[1-side]
	way := fmt.Sprintf("%d->%d ", s.name(link, side), s.name(link, 1-side))
	switch {
	case !to.up:
	case len(from.out) == 0:
		s.say("%send of the link", way)
	default:
		f, err := decode(from.out[0])
		if err != nil {
			s.t.Fatalf("%s: a frame from %d to %d is invalid: %v", s.at, from.node, to.node, err)
		}
		text := s.frame(f, link, side)
		if pair := [2]int{from.node, to.node}; s.lose[pair] > 0 {
			s.lose[pair]--
			from.out = from.out[1:]
			s.say("%slost: %s", way, text)
			return
		}
		if text != "" {
			s.say("%s%s", way, text)
		}
	}
	s.input(func() { s.deliver(link, side) })
}

// crashSilently stops node i without closing its links, so its peers have to time out.
func (s *stage) crashSilently(i int) {
	for k := range s.conns {
		for e := range 2 {
			if end := &s.conns[k].ends[e]; end.node == i {
				end.up, end.out = false, nil
			}
		}
	}
	s.crash(i)
}

// tree prints each node's parents and children in o's broadcast tree.
func (s *stage) tree(o core.Origin) {
	for i := 1; i < len(s.nodes); i++ {
		if !s.nodes[i].up {
			continue
		}
		from, to := "", ""
		c := s.nodes[i].core
		links := slices.SortedFunc(slices.Values(c.Links()), func(a, b core.LinkInfo) int { return cmp.Compare(a.Node, b.Node) })
		for _, l := range links {
			switch {
			case !l.Admitted:
				continue
			case l.Link == c.Parent(o):
				from = fmt.Sprint(" from ", l.Node, from)
			case l.Link == c.SecondParent(o):
				from += fmt.Sprint(" and ", l.Node)
			}
			if c.Mode(l.Link, o) == wire.Eager {
				to += fmt.Sprint(" ", l.Node)
			}
		}
		if to != "" {
			to = " pushes to" + to
		}
		s.answer("%d:%s%s", i, from, to)
	}
}

// listLinks prints every link, dialer first, with the reason for the dial.
func (s *stage) listLinks() {
	for i := 1; i < len(s.nodes); i++ {
		if !s.nodes[i].up {
			continue
		}
		for _, l := range s.nodes[i].core.Links() {
			if l.Admitted && l.Dialed {
				s.answer("%d-%d %s", i, l.Node, reasonNames[l.Reason])
			}
		}
	}
}

// show prints node i's entries and tombstones, except descriptors.
func (s *stage) show(i int) {
	for _, k := range s.nodes[i].core.Keys() {
		if r := s.nodes[i].core.Record(k); r.State != wire.Expired && !strings.HasPrefix(k, "node:") {
			s.answer("%d: %s", i, s.record(r))
		}
	}
}

// agree prints whether all running nodes have the same live entries.
func (s *stage) agree() {
	first, who := 0, ""
	for i := 1; i < len(s.nodes); i++ {
		switch {
		case !s.nodes[i].up:
			continue
		case first == 0:
			first = i
		default:
			if d := s.differ(first, i); d != "" {
				s.answer("%s", d)
			}
		}
		who += strconv.Itoa(i) + " "
	}
	s.answer("%sagree", who)
}

// play executes the commands of one paragraph, and returns their output.
func (s *stage) play(file string, line int, commands string) string {
	s.t.Helper()
	s.out.Reset()
	s.quiet = false
	for text := range strings.Lines(commands) {
		s.at = fmt.Sprintf("%s:%d", file, line)
		line++
		if words := strings.Fields(text); len(words) > 0 && !strings.HasPrefix(text, "#") {
			s.command(words[0], words[1:])
		}
	}
	if s.world != nil {
		for _, err := range s.check() {
			s.t.Errorf("%s: %v", s.at, err)
		}
	}
	return s.out.String()
}

// command executes one transcript command, and fails the test if it is unknown. The commands are:
//
//	nodes 4 maxpeers=2 parents=2 sentinel=10s       create the nodes; must be the first command
//	dials 1-2 2-3                                   allow only these pairs to connect; by default, all can
//	start 2 3 seed=1; crash 2; crash 2 silently     start or stop nodes; a started node publishes its descriptor
//	restart 2 empty; restart 2 stored               restart without or with the persisted incarnation
//	write 1 k v ttl=10s; delete 1 k; clock 3 -1h    write, delete, or offset a node's wall clock
//	run 100ms; run 5s -Ping -Advert                 advance time, hiding the named frame sections
//	delay 2 4 200ms; lose 2 4; cut 1 2              set a one-way delay; drop the next frame; break a link
//	partition 1 2 | 3; heal                         hold frames and fail dials between the groups
//	peer 10 dials 1 chord; peer 10 closes           connect or disconnect a scripted peer
//	peer 10 sends Prune 20 lazy, Graft 21 from=6    send one frame, in the notation of the output
//	peer 10 pushes 20#6                             push node 20's writes up to the sixth, 100 ms apart
//	links; tree 1; show 2; agree                    print links, a tree, a node's entries, or whether all agree
//	quiet                                           hide frames and events for the rest of the paragraph
func (s *stage) command(name string, args []string) {
	s.t.Helper()
	if s.world == nil && name != "nodes" {
		s.t.Fatalf("%s: %s: a transcript must begin with the number of nodes", s.at, name)
	}
	if name == "peer" {
		s.peerCommand(args)
		return
	}
	plain, options := []string{}, map[string]string{}
	for _, a := range args {
		if k, v, ok := strings.Cut(a, "="); ok {
			options[k] = v
		} else {
			plain = append(plain, a)
		}
	}
	rest := strings.Join(plain[min(1, len(plain)):], " ")
	switch name {
	case "nodes":
		s.setUp(s.number(args[0]), options)
	case "dials":
		s.dialable = map[[2]int]bool{}
		for _, p := range plain {
			a, b, _ := strings.Cut(p, "-")
			s.dialable[pairOf(s.id(a), s.id(b))] = true
		}
	case "start":
		for _, id := range s.ids(plain) {
			s.begin(id, options["seed"])
		}
	case "write":
		s.input(func() { s.reply(s.add(s.id(plain[0]), plain[1], plain[2], s.duration(options["ttl"]))) })
	case "delete":
		s.input(func() { s.reply(s.remove(s.id(plain[0]), plain[1])) })
	case "quiet":
		s.quiet = true
	case "run":
		for _, h := range plain[1:] {
			s.hidden = append(s.hidden, strings.TrimPrefix(h, "-"))
		}
		s.pass(s.duration(plain[0]))
		s.hidden = nil
	case "lose":
		s.lose[[2]int{s.id(plain[0]), s.id(plain[1])}]++
	case "delay":
		s.delays[[2]int{s.id(plain[0]), s.id(plain[1])}] = s.duration(plain[2])
	case "cut":
		s.input(func() { s.sever(s.id(plain[0]), s.id(plain[1])) })
	case "partition":
		s.side = map[int]int{}
		for i, part := range strings.Split(strings.Join(plain, " "), "|") {
			for _, id := range s.ids(strings.Fields(part)) {
				s.side[id] = i
			}
		}
	case "heal":
		s.side = nil
	case "crash":
		id := s.id(plain[0])
		s.stored[id] = s.nodes[id].stored
		if rest == "silently" {
			s.input(func() { s.crashSilently(id) })
		} else {
			s.input(func() { s.crash(id) })
		}
	case "restart":
		id := s.id(plain[0])
		if s.nodes[id].up || rest != "empty" && rest != "stored" {
			s.t.Fatalf("%s: only a crashed node restarts, with \"empty\" or \"stored\"", s.at)
		}
		if rest == "stored" {
			s.nodes[id].stored = s.stored[id]
		}
		s.begin(id, "")
	case "clock":
		s.nodes[s.id(plain[0])].skew = s.duration(plain[1])
	case "links":
		s.listLinks()
	case "tree":
		s.tree(s.parseOrigin(plain[0]))
	case "show":
		for _, id := range s.ids(plain) {
			s.show(id)
		}
	case "agree":
		s.agree()
	default:
		s.t.Fatalf("%s: %s: there is no such command", s.at, name)
	}
}

// setUp resets the stage to a new world of n nodes that have not been started.
func (s *stage) setUp(n int, options map[string]string) {
	t, at, quiet := s.t, s.at, s.quiet
	*s = *newStage(t)
	s.at, s.quiet = at, quiet
	s.world = newWorld(n, func(c *core.Config) {
		if v := options["maxpeers"]; v != "" {
			c.MaxPeers = s.number(v)
		}
		if v := options["parents"]; v != "" {
			c.Parents = s.number(v)
		}
		if c.Sentinel = s.duration(options["sentinel"]); c.Sentinel != 0 {
			c.ClusterLife, c.Resolvers = 24*hour, 1
		}
	})
	s.manualDials = true
	s.noted = make([]noted, n+1)
}

// begin starts a node and publishes its descriptor.
func (s *stage) begin(id int, seeds string) {
	if seeds != "" {
		s.nodes[id].seeds = nil
		for _, seed := range s.ids(strings.Split(seeds, ",")) {
			s.nodes[id].seeds = append(s.nodes[id].seeds, addrOf(uint64(seed)))
		}
	}
	s.input(func() { s.world.start(id) })
	s.input(func() { s.reply(s.describe(id)) })
}

// reply prints the error of a failed command.
func (s *stage) reply(p core.Problem) {
	if p != core.OK {
		s.say("problem %d", p)
	}
}

func (s *stage) number(text string) int {
	s.t.Helper()
	n, err := strconv.Atoi(text)
	if err != nil {
		s.t.Fatalf("%s: %v", s.at, err)
	}
	return n
}

// id parses a node ID.
func (s *stage) id(text string) int {
	s.t.Helper()
	n := s.number(text)
	if n < 1 || n >= len(s.nodes) {
		s.t.Fatalf("%s: there is no node %d", s.at, n)
	}
	return n
}

func (s *stage) ids(texts []string) []int {
	s.t.Helper()
	var ids []int
	for _, text := range texts {
		ids = append(ids, s.id(text))
	}
	return ids
}

// duration parses a duration. It returns 0 for empty text.
func (s *stage) duration(text string) int64 {
	s.t.Helper()
	if text == "" {
		return 0
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		s.t.Fatalf("%s: %v", s.at, err)
	}
	return int64(d)
}
