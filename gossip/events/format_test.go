package events_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/internal/testutil/nodetest"
	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

// The tests in this file write and read entries by hand, as format.go specifies them.

// A handSender writes the entries of one run of node 0 on the topic "numbers", with a capacity of 8 and an offset of 6.
type handSender struct {
	s   *gossiptest.Sim
	g   *gossip.Gossip
	run uint64
}

func (h handSender) put(key string, value []byte, ttl time.Duration) {
	nodetest.Forge(h.s, h.g, "~event:numbers:"+key, string(value), ttl)
}

func (h handSender) head(ended, last byte) { h.headOf(h.g.Status().Incarnation, ended, last) }

func (h handSender) headOf(incarnation uint64, ended, last byte) {
	h.put(fmt.Sprintf("@%x:%x", uint64(h.g.GetNodeID()), h.run), headValue(incarnation, ended, last), time.Hour)
}

func headValue(incarnation uint64, ended, last byte) []byte {
	value := binary.BigEndian.AppendUint64([]byte{1, ended}, incarnation)
	value = append(binary.AppendUvarint(append(value, 8, 6, last), 300_000), 0, 0)
	return append(value, "a later field"...)
}

func (h handSender) events(numbers ...byte) {
	for _, n := range numbers {
		value := append(binary.BigEndian.AppendUint64([]byte{1}, h.run), n)
		h.put(fmt.Sprintf("%x:%x", uint64(h.g.GetNodeID()), (6+n-1)%8), fmt.Append(value, n), 5*time.Minute)
	}
}

func TestWrittenFormat(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		g := c.App(0)
		publish(s, g, numbers(nil), 42, 42)
		run := runOf(g)
		for key, want := range map[string]string{
			"~event:numbers:1:0": string(binary.BigEndian.AppendUint64([]byte{1}, run)) + "\x0142",
			fmt.Sprintf("~event:numbers:@1:%x", run): string(binary.BigEndian.AppendUint64([]byte{1, 0},
				g.Status().Incarnation)) + "\x80\x08\x00\x00\xe0\xa7\x12\x00\x00",
		} {
			if got, err := g.GetInfo(key); string(got) != want {
				s.Errorf("GetInfo(%q) = %x, %v, want %x", key, got, err, want)
			}
		}
	})
}

func TestWrittenFormatOfANamedSender(t *testing.T) {
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		g := newCluster(s, 1, named).App(0)
		publish(s, g, numbers(nil), 42, 42)
		got, err := g.GetInfo(fmt.Sprintf("~event:numbers:@1:%x", runOf(g)))
		if want := "\x80\x08\x00\x00\xe0\xa7\x12\x00\x00\x02\x05web-1\x00"; err != nil || string(got[10:]) != want {
			s.Errorf("the head is %x, %v, want it to end with %x", got, err, want)
		}
	})
}

func TestEntriesArriveOutOfOrder(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r, h := subscribe(s, c.App(1), nil).read(0), handSender{s, c.App(0), 0xabc}
		h.events(1, 3)
		s.RunFor(time.Second)
		h.head(0, 0)
		s.RunFor(8 * time.Second)
		r.want("1")
		h.events(2, 6)
		s.RunFor(8 * time.Second)
		r.want("1-3")
		s.RunFor(5 * time.Second)
		r.want("1-3", "missed 2", "6")
		h.events(4, 7) // 4 is too late
		s.RunFor(time.Minute)
		r.want("1-3", "missed 2", "6-7")
	})
}

func TestLateEventOfEarlierRunIsAGap(t *testing.T) {
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r := subscribe(s, c.App(1), nil).read(0)
		earlier, later := handSender{s, c.App(0), 0xa}, handSender{s, c.App(0), 0xb}
		later.head(0, 0)
		later.events(1, 2, 3)
		s.RunFor(time.Second)
		earlier.headOf(1, 1, 2)
		earlier.events(1, 2)
		later.events(4)
		s.RunFor(time.Minute)
		r.want("1-3", "missed 2", "4")
	})
}

func TestJunkAndDepartedSendersLeaveNoState(t *testing.T) {
	shortrun.Skip(t, "long simulation")
	scenario(t, func(s *gossiptest.Sim, c *cluster) {
		r := subscribe(s, c.App(1), nil).read(0)
		publish(s, c.App(1), numbers(nil), 1, 1)
		s.RunFor(time.Second)
		alone := len(r.position().String())

		h := handSender{s: s, g: c.App(0)}
		for i := range 50 {
			for _, key := range []string{"", "@", "@1:", "1:", "@0:", "@1:0", "x:"} {
				h.put(fmt.Sprint(key, i+1), []byte("\x01junk junk")[:i%11], 0)
			}
			handSender{s, c.App(0), uint64(1000 + i)}.events(1) // has no head
		}
		publish(s, c.App(1), numbers(nil), 2, 2)
		s.RunFor(time.Second)
		if got := len(r.position().String()); got != alone {
			s.Errorf("junk changed the size of the position from %d to %d bytes", alone, got)
		}

		for i := range 50 {
			handSender{s, c.App(0), uint64(2000 + i)}.head(1, 0)
		}
		s.RunFor(time.Second)
		publish(s, c.App(1), numbers(nil), 3, 3)
		s.RunFor(61 * time.Minute)
		crowded := len(r.position().String())
		publish(s, c.App(1), numbers(nil), 4, 4)
		s.RunFor(time.Second)
		if got := len(r.position().String()); got != alone || crowded < 40*alone/2 {
			s.Errorf("the position had %d, %d and %d bytes, want it to grow and shrink again", alone, crowded, got)
		}
		r.want("1-4")
	})
}

func TestTooManySenders(t *testing.T) {
	shortrun.Skip(t, "long simulation")
	gossiptest.Bubble(t, func(s *gossiptest.Sim) {
		g := newCluster(s, 1, nil).App(0)
		r := subscribe(s, g, nil)
		for i := range events.MaxSenders + 1 {
			handSender{s, g, 1}.put(fmt.Sprintf("@%x:1", 1000+i), headValue(1, 1, 0), time.Hour)
			s.RunFor(time.Microsecond)
		}
		r.read(0)
		s.RunFor(time.Second)
		r.want("untracked 0")
		r.position() // the largest position must be readable

		// One gap does not cover the events that ignored senders publish later.
		s.RunFor(3 * time.Second)
		r.want("untracked 0")
		publish(s, g, numbers(nil), 1, 1)
		s.RunFor(3 * time.Second)
		r.want("untracked 0", "untracked 0")
		publish(s, g, numbers(nil), 2, 2)
		s.RunFor(10 * time.Second)
		r.want("untracked 0", "untracked 0", "untracked 0")
		if _, err := r.got[0].Value(); !strings.Contains(err.Error(), "MaxSenders") {
			s.Errorf("the gap is %q, want the name of the limit", err)
		}
	})
}

func TestIsKey(t *testing.T) {
	for key, want := range map[string]bool{
		"~event:deploy/eu:1f:3ff": true,
		"~event:deploy:@1f:abc":   true,
		"~event:deploy":           false,
		"~event:deploy:1f":        false,
		"~event:deploy:1f:03":     false,
		"~event:deploy:1f:3:x":    false,
		"~event:a b:1f:3":         false,
		"event:deploy:1f:3":       false,
		"deploy:1f:3":             false,
	} {
		if got := events.IsKey(key); got != want {
			t.Errorf("IsKey(%q) = %v, want %v", key, got, want)
		}
	}
}
