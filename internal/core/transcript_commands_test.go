package core_test

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
)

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
