// Package wire turns frames into values and back: the bytes are those of gossippb.Request and
// gossippb.Response, written and read without reflection and without building those messages.
//
// An info travels as the same bytes from its origin to the last node: [Body] keeps them, as one string, from
// which keys and values are cut. Only what changes per hop (hops, age, and the incarnation where the link has
// not declared it) is written anew, behind them.
package wire

import "strconv"

// Reason, Verdict, Refusal, State and Mode are the enums of gossippb, under short names.
type (
	Reason  int32
	Verdict int32
	Refusal int32
	State   int32
	Mode    int32
)

// Why a link is dialled. Nodes refuse a link for a reason that they do not know, so a new one keeps earlier
// releases out.
const (
	Join Reason = iota + 1
	Ring
	Chord
	Heal
	Probe
	Near
)

// The answers to a Hello.
const (
	Asked Verdict = iota
	Admitted
	Redirected
	Refused
)

// Why a link or an info is refused, or a link is ended. A new reason for links also needs a value in
// gossip.proto, an error in gossip/errors.go, and a counter in gossip/stats.go, which gossip/metrics and
// gossip/inspect show.
const (
	NoRefusal Refusal = iota
	Busy
	OtherCluster
	Version
	Self
	DuplicateLink
	DuplicateNode
	Corrupt
	Misbehaved
	Unauthorized
	Leaving
	NotMember
	WrongNodeID
	Barred
)

// What an info is.
const (
	Live State = iota
	Tombstone
	Expired // SKELETON in gossip.proto, whose names are released
)

// What a node sends a peer of an origin.
const (
	Lazy Mode = iota
	Eager
	Mute
)

type Addr struct{ Network, Address string }

// Stamp is a time of the hybrid logical clock.
type Stamp struct {
	Wall    int64 // nanoseconds since 1970
	Logical int32
}

const (
	// MaxText is the most bytes of a cluster ID, a name, a network or an address in a frame.
	MaxText = 1 << 10

	// MaxSeq is the most that an origin writes: one info each microsecond for nine years.
	MaxSeq = 1 << 48

	// MaxHops is the most hops that count: more are read as that many, so that whoever adds some need not
	// fear an overflow.
	MaxHops = 1 << 20

	// MaxPlaces is the most places of a cursor.
	MaxPlaces = 8

	// MaxExtra is the most bytes of an info besides its key and value, those of unknown fields included. A
	// frame with a larger info does not decode, so the writer has to bound each field.
	MaxExtra = 4 << 10
)

// Limits bound what [Decode] accepts, besides [MaxText], [MaxPlaces] and [MaxExtra]. A zero field allows
// nothing.
type Limits struct {
	Frame int  // bytes of a frame
	Key   int  // bytes of a key
	Value int  // bytes of a value
	Items int  // entries of each repeated field, alternates included, but the delta, which the frame bounds
	Twice bool // a key may occur twice
}

// Info is a Body with what a frame says of it.
type Info struct {
	Body
	Incarnation uint64 // 0: the one declared on the link
	Hops        uint32
	Age         int64  // nanoseconds
	Claims      uint64 // a range that ends with this info: (Seq - Claims, Seq]; 0: none
	Repair      bool   // that range was asked for
}

// Claim returns the range that ends with the info, if there is one.
func (i *Info) Claim() (r Range, ok bool) {
	return Range{NodeID: i.Node, Incarnation: i.Incarnation, From: i.Seq - i.Claims, To: i.Seq, Repair: i.Repair}, i.Claims > 0
}

// Frame is a decoded Request or Response. Its slices belong to it; strings do not alias the decoded bytes.
//
// A new field of one of its parts needs a number in gossip.proto and tags.go, and code in append.go and
// parts.go. Package core writes it in write_frame.go, and reads it in read_frame.go. Of a Hello,
// link.introduce (link.go) reads the first one of a link, and Core.announced (hello.go) later ones. Earlier
// releases do not send the field.
type Frame struct {
	NodeID   uint64
	Addr     Addr
	Hello    *Hello
	Exchange *Exchange // nil where a frame has none of its fields
	Origins  []Origin
	Infos    []Info // in the order of the frame
	Ranges   []Range
	Part     uint64 // its number among the frames of ranges that need several; 0: it is none
	Standins []Standin
	Adverts  []Advert
	Prunes   []Prune
	Grafts   []Graft
	Marks    []Mark
	MarksEnd bool
	Ping     *Ping
	Bye      *Bye
	Size     int // bytes of the encoded frame
}

// The parts of a frame; gossippb says what the fields mean.
type (
	Hello struct {
		MinVersion, MaxVersion uint32
		ClusterID              string
		Incarnation, Instance  uint64
		Reason                 Reason
		Verdict                Verdict
		Refusal                Refusal
		Alternates             []Member
		KnownIncarnation       uint64
		Digest                 uint64
		Wall                   int64
		Rank                   uint64
		Leaf                   bool
		Name                   string // for people
		Limits                 Limits // of the sender, without Items; a zero field: not said
	}
	Member struct {
		NodeID uint64
		Addr   Addr
	}
	Origin struct{ NodeID, Incarnation, Sponsor uint64 }
	Range  struct {
		NodeID, Incarnation, From, To uint64
		Repair                        bool
		Parts                         uint64 // how many frames it needed, if several, with this one
	}
	Advert struct {
		NodeID, Incarnation, To uint64
		Hops                    uint32
		Pull                    bool
		Held                    uint64 // microseconds, plus one; 0: not said
	}
	Prune struct {
		NodeID, Incarnation uint64
		Mode                Mode
	}
	Graft struct {
		NodeID, Incarnation, From uint64
		Mode                      Mode
	}
	Standin struct {
		Key                      string
		NodeID, Incarnation, Seq uint64
		Keep                     int64 // nanoseconds
	}
	Mark struct {
		NodeID, Incarnation, Seq, Sponsor uint64

		// Lasting is one more than a hash of the origin's infos that live for long; 0: not said.
		Lasting uint64
	}
	Ping struct {
		Digest     uint64
		Ask, Same  bool
		ID         uint64
		Wall       int64
		Measure    bool
		Far        bool
		HopsBehind uint64 // see hopsBehind in package core
		Holds      Mark   // see replicas in package core; zero: an ordinary ping
	}
	Exchange struct { // the fields of a unary exchange that are the frame's own
		MaxSeq      int64
		ClusterID   string
		Incarnation uint64 // of a Request's NodeID
		Cursor      Cursor
	}
	Cursor struct {
		NodeID, Incarnation, Claimed uint64
		Elsewhere                    []Place
	}
	Place struct {
		NodeID, Incarnation uint64
		MaxSeq              int64
		Claimed             uint64
	}
	Bye struct {
		Reason     Refusal
		Alternates []Member
	}
)

// Summary names what is in a frame besides its infos, for people: "hello", "2 adverts".
func (f *Frame) Summary() (parts []string) {
	if f.Hello != nil {
		parts = append(parts, "hello")
	}
	for _, part := range []struct {
		n    int
		name string
	}{{len(f.Adverts), "advert"}, {len(f.Grafts), "graft"}, {len(f.Prunes), "prune"}, {len(f.Marks), "mark"}} {
		switch {
		case part.n == 1:
			parts = append(parts, "1 "+part.name)
		case part.n > 1:
			parts = append(parts, strconv.Itoa(part.n)+" "+part.name+"s")
		}
	}
	if f.Bye != nil {
		parts = append(parts, "bye")
	}
	if f.Ping != nil {
		parts = append(parts, "ping")
	}
	return parts
}

func (c *Cursor) zero() bool {
	return c.NodeID == 0 && c.Incarnation == 0 && c.Claimed == 0 && len(c.Elsewhere) == 0
}

func (x *Exchange) zero() bool {
	return x.MaxSeq == 0 && x.ClusterID == "" && x.Incarnation == 0 && x.Cursor.zero()
}
