package core

import (
	"github.com/grapevine-go/grapevine/internal/core/due"
	"github.com/grapevine-go/grapevine/internal/core/store"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// DialID names a dial. The core chooses it.
type DialID uint32

// Kind says what happened.
type Kind uint8

// The inputs of a core.
const (
	_            Kind = iota
	InStart           // the node starts: Incarnation is what its store remembers, 0 for nothing
	InPersisted       // Outputs.Persist of this Incarnation is durable
	InDeadline        // Outputs.Next has come
	InDialed          // dial Dial succeeded: link Link is open
	InDialFailed      // dial Dial failed; Reason is one of those that dialFailed knows, or 0
	InAccepted        // a peer opened link Link
	InFrame           // Frame arrived on Link; Reason is why its sender is refused, if it introduces one that is
	InBadFrame        // Link has to end for Reason, as after bytes that are no frame
	InSent            // the frame handed out for Link was sent
	InDown            // Link has ended: the last input of it
	InResolved        // the answer to Outputs.Resolve: Addrs, perhaps none
	InCommand         // Command, of the application

	// In place of InStart, for simulations: they begin in the midst of things.
	InResume // the node goes on with the life Incarnation, all whose writes are in Config.Base
	InLinked // of a node that was resumed: link Link is there already; Frame is the peer's Hello, that of a dial or an answer
)

// Input is one thing that happened.
type Input struct {
	Kind        Kind
	Waited      int64 // for how long it may have waited for the driver, in nanoseconds
	More        bool  // another input follows at once: the core sends frames, and sets Next, only then
	Reason      wire.Refusal
	Link        LinkID
	Dial        DialID
	Incarnation uint64
	Frame       *wire.Frame
	Addrs       []wire.Addr
	Others      Others // InResolved
	Command     *Command
}

// Op says what the application wants.
type Op uint8

// The commands of an application.
const (
	_            Op = iota
	OpAdd           // write Key
	OpDelete        // delete Key
	OpDescriptor    // set the node's ID and gossip Value, its descriptor, under Key
	OpResolvers     // the resolvers changed, there are Resolvers of them: ask them again if disconnected
	OpLeave         // delete the own descriptor and tell the peers; answered when they have it
	OpSync          // answered at once: everything put in before has been taken in
	OpCatchUp       // the application waits for Core.CaughtUp: look at once, and more often
	OpDrain         // the last command: answered when the peers have what this node holds
	OpRename        // OpDescriptor with another ID, where another process keeps that of this node: its links end, and it joins anew
	OpReplicate     // answered when Replicas peers hold the record of Key
	OpCancel        // ends the OpReplicate whose N is Cancels
)

// Command is a wish of the application. Its result is a [Reply] with the same N.
type Command struct {
	N     uint64
	Op    Op
	Node  uint64 // OpDescriptor, OpRename
	Key   string
	Value string
	TTL   int64 // nanoseconds; 0: for ever

	Unseen bool // of OpDelete: also if no info stands under Key, since one may be on its way

	// Of OpAdd and OpDelete: the version that the application gives the write. If it is not newer
	// than what stands there, nothing is written. The zero Stamp is none: the write replaces
	// whatever stands there.
	Stamp wire.Stamp
	Age   int64 // of a write with a Stamp, in nanoseconds; 0: what the Stamp says

	// At is the stamp that the driver has already shown to readers for a write without a Stamp, in nanoseconds
	// since 1970. With 0, the core chooses the stamp.
	At int64

	Replicas int    // OpReplicate
	Cancels  uint64 // OpCancel

	horizon int64 // of the record to be written

	Restored    bool // an earlier life of the node has held what is written: its record is FromBase
	BeforeStart bool // of OpResolvers: the application has set them before the node started
	Resolvers   int  // OpResolvers
}

// Reply ends a command.
type Reply struct {
	N     uint64
	Err   Problem
	Peers int // OpLeave: how many have the news; OpReplicate: how many hold the write, or could
}

// Problem is why a command was not done. Text has words for each, and problemErrors in package gossip the
// error that callers get.
type Problem uint8

// The problems of a command.
const (
	OK           Problem = iota
	NoNodeID             // only a node with an ID publishes
	NodeIDSet            // the node has another ID
	LimitReached         // Limits.Infos; or the last of all stamps stands there
	OtherCluster         // KeyClusterID with another value
	Left                 // the node has left
	TooFewPeers          // OpReplicate
)

// Text says what is wrong, for people.
func (p Problem) Text() string {
	return map[Problem]string{NoNodeID: "the node has no ID", NodeIDSet: "the node has another ID",
		LimitReached: "the node holds no more infos", OtherCluster: "the cluster has another ID",
		Left: "the node has left", TooFewPeers: "too few peers"}[p]
}

// Outputs are what the driver has to do, field by field from the top. They are valid until the next
// Step.
type Outputs struct {
	Persist uint64       // make this incarnation durable, then input InPersisted; 0: nothing
	Sends   []Send       // at most one frame a link, until its InSent
	Dials   []Dial       // each ends in InDialed or InDialFailed
	Closes  []Close      // each ends in InDown
	Resolve bool         // ask the resolvers, then input InResolved
	Changes []Change     // of infos, in the order they happened
	Events  []Event      // for operators
	Links   bool         // the answer of Core.Links has changed
	Replies []Reply      // commands done
	Next    int64        // Mono of the next InDeadline; 0: none
	Fatal   wire.Refusal // not 0: the node cannot go on (DuplicateNode)
	Rival   wire.Addr    // with Fatal: where the process is that keeps the node's ID
}

// Send is a frame for a link. Nobody changes it any more.
type Send struct {
	Link  LinkID
	Frame []byte
}

// Dial asks for a link to Addr.
type Dial struct {
	ID   DialID
	Addr wire.Addr
}

// Close asks for the end of a link.
type Close struct {
	Link   LinkID
	Reason wire.Refusal // 0: nobody's fault
}

// EventKind says what an operator may want to know.
type EventKind uint8

// The events of a core.
const (
	_              EventKind = iota
	LinkUp                   // admitted
	LinkDown                 // an admitted link has ended
	DialFailed               // Addr
	PeerRefused              // this node refused or ended a link, for Refusal
	PeerRefusedUs            // a peer refused this node, for Refusal
	PeerRedirected           // this node was full and named others
	RedirectedUs
	ClusterAdopted    // Text is the cluster ID
	InfoRefused       // an info was not taken in: Text is its key
	IncarnationRaised // a newer incarnation of this node is about
	ClockAhead        // an info of Node is stamped further ahead than MaxSkew
	ClockCorrected    // this node's wall clock is wrong: its stamps are corrected by Offset
	NoSeeds           // the resolvers name nobody but this node
	LimitHit          // Limits.Infos or Limits.Origins
	Suspecting        // Node does not answer at Addr: this node tells the others
	Refuting          // Node suspects this one, which says that it is alive
	DuplicateID       // another process, at Addr, has the ID of this node, which keeps it
	StoredTooLarge    // a stored info is over the limits: Text is its key
	DeletionsEvicted  // Count deletions were forgotten before their time
	RetentionExceeded // an unknown info, under the key Text, is older than a deletion that the node has collected
)

// Event is something an operator may want to know.
type Event struct {
	Kind    EventKind
	Link    LinkID
	Node    uint64
	Addr    wire.Addr
	Refusal wire.Refusal
	Text    string
	Count   int
	Offset  int64       // nanoseconds
	Ending  Ending      // of a LinkDown
	Reason  wire.Reason // of a PeerRefused that answers a Hello: what the peer wanted the link for
	Cluster string      // of a PeerRefused or PeerRefusedUs: that of the peer, "" if it did not say
}

// Ending says why a core has ended an admitted link by itself, where no PeerRefused or
// PeerRefusedUs says so before.
type Ending uint8

// The endings of a link.
const (
	Lost     Ending = iota // the core did not end it: the transport reported the end, and knows why
	Silent                 // nothing arrived for three ping periods
	Spare                  // one of the two nodes has enough links without it
	Replaced               // the two nodes have a newer link, or the peer has started again
	Renamed                // this node takes another ID
)

// Others says whether the resolvers name anybody but this node.
type Others uint8

// What the resolvers say.
const (
	SomeOthers Others = iota // they name others, or cannot say
	NotYet                   // a name does not exist, and nobody else is named
	NoOthers                 // all have answered, and name nobody else
	AllOthers                // all have answered, and name others
)

// What a core says of infos, in the words of its store.
type (
	LinkID     = store.LinkID
	Record     = store.Record
	Change     = store.Change
	ChangeKind = store.ChangeKind
)

// Compare orders records of one key: the larger one wins, except as [store.Wins] says.
func Compare(a, b *Record) int { return store.Compare(a, b) }

// Retention returns for how long nodes retain a deletion, in nanoseconds.
func Retention(tombstoneTTL int64) int64 { return store.Retention(tombstoneTTL) }

// FromBase is the link of records that were here at the start: of [Config].Base, and restored ones.
const FromBase = store.FromBase

// The changes that a core tells of.
const (
	Added     = store.Added
	Updated   = store.Updated
	Refreshed = store.Refreshed
	Unchanged = store.Unchanged // readers keep what they have: the Record, a descriptor, has yet to take effect
	Deleted   = store.Deleted
	Expired   = store.Expired
	Moved     = store.Moved
	Buried    = store.Buried // told of if [Config].Buried is set
)

// Now is the time of an input. Mono never goes back; Wall may jump. Both are in nanoseconds, Wall
// since 1970.
type Now struct{ Mono, Wall int64 }

const never = due.Never
