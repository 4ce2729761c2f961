// Service runs one node that uses calls, events and a counter, for the compatibility tests.
//
//	service <number> <address> <store directory> <seed address>...
//
// Like .ci/released/node, it executes commands from standard input, and prints its state as lines of the form
// "is <key> <value>":
//
//	count          the value of the counter
//	events:<name>  the events that this process has received from that member, separated by commas
//	<label>:<name> the same for the other topics, whose labels are in the table topics
//	member:<name>  the kind of the member's latest event; "failed" is final, so that a test cannot miss it
//	answers        the names of the members that responded to the last query, separated by commas
//	calls          "running" once a call of the command "call" has succeeded, and then its outcome
//	asked:<name>   the outcome of the latest call of the command "ask": "ok" or "failed"
//
// The node is dial-only if the variable DIAL_ONLY is set.
// It shuts down when standard input is closed. Any gap in the events is fatal.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/members"
)

// A note is an event. It names its sender, which may no longer be a member when the event is delivered.
type note struct{ From, Text string }

// topics has the names of the topics by their labels.
var topics = map[string]string{
	"events":   "notes",
	"plain":    "tenant/7/sales",
	"escaped":  "user/ann%40example.com",
	"long":     strings.Repeat("long", 20),
	"shaped":   "tenant/7/engineering-planning", // looks like an alias
	"room":     "board+meeting",
	"impostor": "board_meeting/szRTYhHFlHR3SpHcdpML", // the alias of "room"
}

// topic returns the topic with the given label.
func topic(label string) events.Topic[note] {
	return events.NewTopic(topics[label], gossip.JSON[note](), nil)
}

type service struct {
	*grapevine.Node
	name, dir string
	hits      *counter.Counter
	who       calls.Method[string, string] // responds with the request followed by the member's name

	unsubscribe func() // ends the subscriptions, and waits until their positions are saved
}

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: service number address directory [seed address ...]")
	}
	ctx := context.Background()
	s := &service{
		name: "s" + os.Args[1], dir: os.Args[3],
		who: calls.NewMethod("who", gossip.JSON[string](), gossip.JSON[string](), nil),
	}
	var err error
	s.Node, err = grapevine.Start(ctx, grapevine.Config{
		Cluster: "released", Name: s.name, Listen: os.Args[2], Seeds: os.Args[4:],
		Dir: filepath.Join(s.dir, "store"), Persist: []string{"hits:", "~event:"},
		DialOnly: os.Getenv("DIAL_ONLY") != "", Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	check(err)
	s.hits, err = counter.New(s.Gossip, "hits")
	check(err)
	check(s.who.Handle(calls.For(s.Gossip), func(_ context.Context, _ calls.Caller, prefix string) (string, error) {
		time.Sleep(20 * time.Millisecond) // so that some calls are running when the node stops
		return prefix + s.name, nil
	}))
	fmt.Println("at", s.Addr())
	s.subscribe(ctx)
	go s.printCount()
	go s.printMembers(ctx)

	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		command, arg, _ := strings.Cut(in.Text(), " ")
		s.execute(ctx, command, arg)
	}
	check(s.Shutdown(ctx))
	s.unsubscribe()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func (s *service) execute(ctx context.Context, command, arg string) {
	switch command {
	case "add":
		n, err := strconv.ParseUint(arg, 10, 64)
		check(err)
		s.hits.Add(n)
	case "publish":
		check(topic("events").Publish(ctx, events.For(s.Gossip), note{s.name, arg}))
	case "publish-on":
		label, text, _ := strings.Cut(arg, " ")
		check(topic(label).Publish(ctx, events.For(s.Gossip), note{s.name, text}))
	case "unsubscribe":
		s.unsubscribe()
	case "query":
		var names []string
		q := s.who.Query(ctx, calls.For(s.Gossip), "", nil)
		for _, name := range q.Answers() {
			names = append(names, name)
		}
		check(q.Wait())
		slices.Sort(names)
		fmt.Println("is answers", strings.Join(names, ","))
	case "call":
		s.callUntilGone(ctx, arg)
	case "ask":
		go s.keepAsking(ctx, arg)
	default:
		log.Fatalf("unknown command %q", command)
	}
}

// subscribe follows all topics, and sets s.unsubscribe.
func (s *service) subscribe(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for label := range topics {
		s.follow(ctx, &wg, label)
	}
	s.unsubscribe = func() { cancel(); wg.Wait() }
}

// follow prints a topic's events after the position that an earlier process has saved, or all events without one.
func (s *service) follow(ctx context.Context, wg *sync.WaitGroup, label string) {
	path, opts := filepath.Join(s.dir, "position-"+label), events.SubscribeOptions{Replay: true}
	if text, err := os.ReadFile(path); !errors.Is(err, fs.ErrNotExist) {
		check(errors.Join(err, opts.From.UnmarshalText(text)))
	}
	notes, err := topic(label).Subscribe(ctx, events.For(s.Gossip), &opts)
	check(err)
	wg.Go(func() {
		received := map[string][]string{}
		for e := range notes {
			n, err := e.Value()
			check(err)
			position, err := e.Position.MarshalText()
			check(errors.Join(err, os.WriteFile(path, position, 0o600)))
			received[n.From] = append(received[n.From], n.Text)
			fmt.Println("is "+label+":"+n.From, strings.Join(received[n.From], ","))
		}
	})
}

func (s *service) printCount() {
	for last := uint64(0); ; time.Sleep(20 * time.Millisecond) {
		if n := s.hits.Value(); n != last {
			last = n
			fmt.Println("is count", n)
		}
	}
}

func (s *service) printMembers(ctx context.Context) {
	failed := map[string]bool{}
	for e := range s.WatchMembers(ctx) {
		if name := e.Member.Name; !failed[name] && e.Kind != members.Updated {
			failed[name] = e.Kind == members.Failed
			fmt.Println("is member:"+name, strings.ReplaceAll(e.Kind.String(), " ", "-"))
		}
	}
}

// keepAsking calls the named member for as long as the process runs, and prints each change of the outcome.
func (s *service) keepAsking(ctx context.Context, name string) {
	for last := ""; ; time.Sleep(50 * time.Millisecond) {
		all, outcome := s.Members(), "failed"
		if i := slices.IndexFunc(all, func(m members.Member) bool { return m.Name == name }); i >= 0 {
			response, err := s.who.Call(ctx, calls.For(s.Gossip), all[i].NodeID, "I am ")
			if err == nil && response == "I am "+name {
				outcome = "ok"
			}
		}
		if outcome != last {
			last = outcome
			fmt.Println("is asked:"+name, outcome)
		}
	}
}

// callUntilGone calls the named member from several goroutines until it is no longer a live member. It then prints
// how many calls failed although their handler may have run.
func (s *service) callUntilGone(ctx context.Context, name string) {
	var wg sync.WaitGroup
	var running sync.Once
	var inDoubt atomic.Int64
	for range 8 {
		wg.Go(func() {
			for {
				all := s.Members()
				i := slices.IndexFunc(all, func(m members.Member) bool { return m.Name == name })
				if i < 0 {
					return
				}
				var failure *calls.Error
				switch response, err := s.who.Call(ctx, calls.For(s.Gossip), all[i].NodeID, "I am "); {
				case response == "I am "+name:
					running.Do(func() { fmt.Println("is calls running") })
				case errors.As(err, &failure) && !failure.MayHaveRun:
					time.Sleep(time.Millisecond)
				default:
					log.Printf("call in doubt: response %q, error %v", response, err)
					inDoubt.Add(1)
				}
			}
		})
	}
	wg.Wait()
	fmt.Printf("is calls %d-in-doubt\n", inDoubt.Load())
}
