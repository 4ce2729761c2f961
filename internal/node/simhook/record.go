package simhook

// Recorder is an optional interface of a Scheduler that collects calls, events and writes for failure reports.
//
// Recording must not change a run. With the seeded runtime overlay, locking a mutex and creating a map both draw from
// the seed, so neither Record nor the code that prepares its argument may do either.
type Recorder interface {
	// Record takes ownership of r. It does not block, and may be called with any lock held.
	Record(r *Record)
}

// A Record is one thing that has happened to a call, an event, a write or a node. Its Kind says which fields are set.
type Record struct {
	Kind RecordKind
	Of   *Record // the earlier record that this one continues

	Node, Peer uint64 // the IDs of the recording node and of the other one
	ByHost     bool   // Node and Peer are indexes of simulated hosts instead, because the call involves no nodes

	Name     string // the method, the topic or the key
	Payload  Payload
	Run, Seq uint64
	Err      error
	Deletes  bool // whether the write is a deletion
}

// A RecordKind says what a [Record] describes.
type RecordKind uint8

// The kinds of [Record], with the fields that they use.
const (
	NodeStarted   RecordKind = iota // Node, and the node's instance as Run
	ProcessExited                   // no fields

	CallStarted     // Node, Peer, Name, Payload
	CallSent        // Of the CallStarted; Seq identifies the request on its connection
	CallReturned    // Of the CallStarted; Err
	HandlerStarted  // Node, Peer, Name, Payload, and the Seq of the CallSent; for a local call, Of the CallStarted
	HandlerReturned // Of the HandlerStarted; Payload, Err

	PublishStarted  // Node, Name, Payload
	PublishNumbered // Of the PublishStarted; Node, Run and Seq identify the event
	PublishReturned // Of the PublishStarted; Err
	Subscribed      // Node, Name
	Unsubscribed    // Of the Subscribed
	Delivered       // Of the Subscribed; Peer, Run and Seq identify the event, and Err is set for a gap

	WriteQueued  // Node, Name, Deletes, and the whole value as Payload
	WriteApplied // the same fields; Of the WriteQueued, if the write has one
	WriteDropped // like WriteApplied, for a write that has changed nothing; Err is set if it was refused
)

// A Payload is the beginning of a request, a response or an event.
type Payload struct {
	Start string
	Size  int // the size of the whole, in bytes
}

// maxPayload limits the memory that the records of a run use.
const maxPayload = 512

// PayloadOf returns a Payload that shares no memory with b.
func PayloadOf(b []byte) Payload { return Payload{string(b[:min(len(b), maxPayload)]), len(b)} }
