package events_test

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// The tests in this file use two names with the same keys: one that has an alias, and a plain name that equals that alias.

const (
	escapedName = "user/ann%40example.com"
	aliasName   = "user/ann_40example.com/fboTIRWd3pJdpjPC7lVp"
)

// A namedTopic publishes and reads numbers under a name. Its capacity is small, so that a sender soon uses all its keys.
type namedTopic struct {
	s *gossiptest.Sim
	events.Topic[int]
}

func newNamedTopic(s *gossiptest.Sim, name string) namedTopic {
	return namedTopic{s, events.NewTopic(name, gossip.JSON[int](), &events.Options{Capacity: 4})}
}

func (t namedTopic) publish(g *gossip.Gossip, first, last int) {
	t.s.Helper()
	publish(t.s, g, t.Topic, first, last)
	t.s.RunFor(time.Second)
}

func (t namedTopic) read(g *gossip.Gossip, opts *events.SubscribeOptions) *reader {
	t.s.Helper()
	all, err := t.Subscribe(t.s.Context(), events.For(g), opts)
	if err != nil {
		t.s.Fatal(err)
	}
	r := &reader{s: t.s, events: all}
	return r.read(0)
}

// inBothRoles runs f twice for each pair of names, which change places in between.
func inBothRoles(t *testing.T, f func(s *gossiptest.Sim, c *cluster, a, b namedTopic), pairs ...[2]string) {
	for _, names := range pairs {
		for i, name := range names {
			t.Run(name, func(t *testing.T) {
				gossiptest.Bubble(t, func(s *gossiptest.Sim) {
					f(s, newCluster(s, 2, nil), newNamedTopic(s, name), newNamedTopic(s, names[1-i]))
				})
			})
		}
	}
}

// roomAndImpostor returns the topics of a room, and of another room that is named after the first one's hash. Both follow
// the guide. The part before the room is as long as the start of an alias.
func roomAndImpostor(room string) [2]string {
	const prefix = "tenant/3f2b8c1e-7a4d-4e9b-b5c6-0d1e2f3a4b5c/"
	name := prefix + url.QueryEscape(room)
	sum := sha256.Sum256([]byte(name))
	return [2]string{name, prefix + url.QueryEscape(base64.RawURLEncoding.EncodeToString(sum[:15]))}
}

func TestTwoNamesShareNoTopic(t *testing.T) {
	inBothRoles(t, func(s *gossiptest.Sim, c *cluster, a, b namedTopic) {
		ofA, ofB := a.read(c.App(1), nil), b.read(c.App(0), nil)
		a.publish(c.App(0), 1, 3)
		b.publish(c.App(1), 11, 13)
		replayed := b.read(c.App(1), &events.SubscribeOptions{Replay: true})
		s.RunFor(time.Second)

		c.Crash(0) // which loses only a sender of a
		s.RunFor(time.Minute)
		ofA.want("1-3", "sender lost 0")
		ofB.want("11-13")
		replayed.want("11-13")
	}, [2]string{escapedName, aliasName}, roomAndImpostor("board meeting"), roomAndImpostor(strings.Repeat("long", 6)))
}

// A user who chooses the second name must not be able to block the first, or to overwrite its events.
func TestOneNodePublishesOnBothNames(t *testing.T) {
	inBothRoles(t, func(s *gossiptest.Sim, c *cluster, a, b namedTopic) {
		sender, receiver := c.App(0), c.App(1)
		ofA, ofB := a.read(receiver, nil), b.read(receiver, nil)
		a.publish(sender, 1, 4)
		b.publish(sender, 11, 20)
		replayedA := a.read(receiver, &events.SubscribeOptions{Replay: true})
		s.RunFor(time.Second)
		a.publish(sender, 5, 10)
		replayedB := b.read(receiver, &events.SubscribeOptions{Replay: true})
		s.RunFor(time.Second)

		if err := c.Stop(0); err != nil {
			s.Fatal(err)
		}
		c.Start(0)
		s.RunFor(20 * time.Second)
		b.publish(c.App(0), 21, 22)
		a.publish(c.App(0), 11, 12)
		s.RunFor(time.Minute)
		ofA.want("1-12")
		ofB.want("11-22")
		replayedA.want("1-12")
		replayedB.want("missed 6", "17-22")
	}, [2]string{escapedName, aliasName})
}

// The first name is forgotten and used again while the second stays in use.
func TestNameReturnsBesideTheOther(t *testing.T) {
	shortrun.Skip(t, "long simulation")
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		g := newCluster(s, 1, nil).App(0)
		a, b := newNamedTopic(s, escapedName), newNamedTopic(s, aliasName)
		a.publish(g, 1, 1)
		for n := 11; n <= 14; n++ {
			b.publish(g, n, n)
			s.RunFor(20 * time.Minute)
		}
		from, err := b.Position(events.For(g))
		if err != nil {
			s.Fatal(err)
		}
		b.publish(g, 15, 18)
		ofA := a.read(g, nil)
		a.publish(g, 2, 9)
		ofB := b.read(g, &events.SubscribeOptions{From: from})
		s.RunFor(time.Minute)
		ofA.want("2-9")
		ofB.want("15-18")
	})
}

// A stored position can list a stream of the other name.
func TestPositionWithStreamOfOtherName(t *testing.T) {
	inBothRoles(t, func(s *gossiptest.Sim, c *cluster, a, b namedTopic) {
		ofA := a.read(c.App(1), nil)
		a.publish(c.App(0), 1, 2)
		ofB := b.read(c.App(1), &events.SubscribeOptions{From: ofA.position()})
		a.publish(c.App(0), 3, 4)
		b.publish(c.App(0), 11, 12)
		s.RunFor(time.Minute)
		a.publish(c.App(0), 5, 5)
		s.RunFor(time.Minute)
		ofB.want("11-12")
	}, [2]string{escapedName, aliasName})
}

// Subscriptions that start now share what they know about ended streams, but only if they have the same name.
func TestEndedStreamOfOtherNameIsNotShared(t *testing.T) {
	inBothRoles(t, func(s *gossiptest.Sim, c *cluster, a, b namedTopic) {
		a.publish(c.App(0), 1, 2)
		if err := c.Stop(0); err != nil {
			s.Fatal(err)
		}
		s.RunFor(time.Second)
		var sizes []int
		for _, topic := range []namedTopic{b, a, b, a} {
			p, err := topic.Position(events.For(c.App(1)))
			if err != nil {
				s.Fatal(err)
			}
			sizes = append(sizes, len(p.String()))
		}
		if sizes[0] >= sizes[1] || sizes[2] != sizes[0] || sizes[3] != sizes[1] {
			s.Errorf("the positions have %v bytes, want the stream in the second and the fourth only", sizes)
		}
	}, [2]string{escapedName, aliasName})
}

func TestWrittenFormatOfSharedKeys(t *testing.T) {
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		g := newCluster(s, 1, named).App(0)
		for _, tt := range []struct{ name, slot, fields string }{
			{name: escapedName, slot: "0", fields: "\x03\x05web-1\x00\x02\x00"},
			{name: aliasName, slot: "10000", fields: "\x03\x05web-1\x00\x01\x01"},
		} {
			newNamedTopic(s, tt.name).publish(g, 42, 42)
			event, err := g.GetInfo("~event:" + aliasName + ":1:" + tt.slot)
			if err != nil {
				s.Fatal(err)
			}
			run := strings.TrimLeft(fmt.Sprintf("%x", event[1:9]), "0")
			got, err := g.GetInfo("~event:" + aliasName + ":@1:" + run)
			if want := "\x04\x00\x00\xe0\xa7\x12\x00\x00" + tt.fields; err != nil || string(got[10:]) != want {
				s.Errorf("the head of %q is %x, %v, want it to end with %x", tt.name, got, err, want)
			}
		}
	})
}

// Heads of versions 1 and 2 do not say which name they belong to. Only ignoring them would lose events.
func TestHeadsWithoutFormServeBothNames(t *testing.T) {
	for version, fields := range map[int]string{1: "", 2: "\x02\x05web-1\x01"} {
		t.Run(fmt.Sprint("version ", version), func(t *testing.T) {
			gossiptest.Bubble(t, func(s *gossiptest.Sim) {
				g := newCluster(s, 1, nil).App(0)
				const one, padding = "\x00\x00\x00\x00\x00\x00\x00\x01", "\x00\x00\x00\x00"
				for key, value := range map[string]string{
					":@7:1": "\x01\x01" + one + "\x04\x00\x01\xe0\xa7\x12\x00\x00" + fields + padding,
					":7:0":  "\x01" + one + "\x0142",
				} {
					nodetest.Forge(s, g, "~event:"+aliasName+key, value, time.Hour)
				}
				for _, name := range []string{escapedName, aliasName} {
					r := newNamedTopic(s, name).read(g, &events.SubscribeOptions{Replay: true})
					s.RunFor(time.Minute)
					r.want("42")
				}
			})
		})
	}
}
