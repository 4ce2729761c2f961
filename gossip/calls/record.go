package calls

import (
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/node/simhook"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// This file records calls for the failure reports of a simulation. Outside a simulation, its functions do nothing.

func (e *Endpoint) recordCall(k *call, to gossip.NodeID, method string, request []byte) {
	if rec := e.node.Recorder; rec != nil {
		k.record = &simhook.Record{Kind: simhook.CallStarted, Node: uint64(e.g.GetNodeID()), Peer: uint64(to),
			Name: method, Payload: simhook.PayloadOf(request)}
		rec.Record(k.record)
	}
}

func (e *Endpoint) recordSent(k *call) {
	if rec := e.node.Recorder; rec != nil {
		rec.Record(&simhook.Record{Kind: simhook.CallSent, Of: k.record, Seq: k.request.ID})
	}
}

func (e *Endpoint) recordReturn(k *call) {
	if rec := e.node.Recorder; rec != nil {
		rec.Record(&simhook.Record{Kind: simhook.CallReturned, Of: k.record, Err: k.err})
	}
}

// recordHandler returns the first argument for recordResult.
func (e *Endpoint) recordHandler(j *job, from Caller, request []byte) *simhook.Record {
	if e.node.Recorder == nil {
		return nil
	}
	r := &simhook.Record{Kind: simhook.HandlerStarted, Node: uint64(e.g.GetNodeID()), Peer: uint64(from.NodeID),
		Name: j.method, Payload: simhook.PayloadOf(request), Seq: j.response.ID}
	if j.call != nil {
		r.Of = j.call.record
	}
	e.node.Recorder.Record(r)
	return r
}

func (e *Endpoint) recordResult(started *simhook.Record, kind wire.CallKind, payload []byte, panicked bool) {
	if started == nil {
		return
	}
	r := &simhook.Record{Kind: simhook.HandlerReturned, Of: started}
	switch {
	case panicked:
		r.Err = ErrPanic
	case kind == wire.CallOK:
		r.Payload = simhook.PayloadOf(payload)
	case kind == wire.CallStopping:
		r.Err = ErrDraining
	default:
		r.Err = &HandlerError{Text: string(payload)}
	}
	e.node.Recorder.Record(r)
}
