package events

import "github.com/grapevine-go/grapevine/internal/node/simhook"

// This file records events for the failure reports of a simulation. Outside a simulation, its functions do nothing.

// recordStart records the start of a call to Publish or of a subscription. The other functions take its result.
func (b *Bus) recordStart(kind simhook.RecordKind, topic string, payload []byte) *simhook.Record {
	if b.node.Recorder == nil {
		return nil
	}
	r := &simhook.Record{Kind: kind, Node: uint64(b.g.GetNodeID()), Name: topic, Payload: simhook.PayloadOf(payload)}
	b.node.Recorder.Record(r)
	return r
}

// recordNumber records the sequence number of the event that s is about to write.
func (s *sender) recordNumber(started *simhook.Record) {
	if started != nil {
		s.bus.node.Recorder.Record(
			&simhook.Record{Kind: simhook.PublishNumbered, Of: started, Node: uint64(s.node), Run: s.run, Seq: s.last + 1})
	}
}

func (b *Bus) recordReturn(started *simhook.Record, err error) {
	if started != nil {
		b.node.Recorder.Record(&simhook.Record{Kind: simhook.PublishReturned, Of: started, Err: err})
	}
}

func (b *Bus) recordEnd(started *simhook.Record) {
	if started != nil {
		b.node.Recorder.Record(&simhook.Record{Kind: simhook.Unsubscribed, Of: started})
	}
}

// recording returns a function that records each event or gap of a subscription, and then passes it to yield.
func (b *Bus) recording(started *simhook.Record, yield func(Event[[]byte]) bool) func(Event[[]byte]) bool {
	if started == nil {
		return yield
	}
	return func(e Event[[]byte]) bool {
		r := &simhook.Record{Kind: simhook.Delivered, Of: started, Peer: uint64(e.Sender), Run: e.Run, Seq: e.Seq}
		if e.gap != nil {
			gap := *e.gap // the subscriber owns e.gap
			r.Err = &gap
		}
		b.node.Recorder.Record(r)
		return yield(e)
	}
}
