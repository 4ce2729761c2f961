package grpctest_test

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
)

// caller is a client that has no link and talks to nodes only through the request/response method Gossip.
type caller struct {
	id, incarnation, seq uint64
	last                 *gossippb.Response
	infos                map[string]string
	wrote                map[string]*gossippb.Info // the caller's latest write to each key
	covered              uint64                    // the node that answered last has all of the caller's writes up to this sequence number
}

// request returns a request for the entries since the last response.
func (c *caller) request() *gossippb.Request {
	return &gossippb.Request{
		NodeId: c.id, Incarnation: c.incarnation, ClusterId: "test", MaxSeq: c.last.GetMaxSeq(),
		Cursor: c.last.GetCursor(),
	}
}

// write returns a request that carries one new write by the caller.
func (c *caller) write(key, value string, at time.Time) *gossippb.Request {
	c.seq++
	r := c.request()
	c.wrote[key] = &gossippb.Info{
		NodeId: c.id, Incarnation: c.incarnation, Seq: c.seq,
		Value: &gossippb.Value{
			RawBytes:  []byte(value),
			Checksum:  proto.Uint32(gossippb.Checksum(key, []byte(value))),
			Timestamp: &gossippb.Timestamp{WallTime: at.UnixNano()},
		},
	}
	r.Delta = map[string]*gossippb.Info{key: c.wrote[key]}
	r.Ranges = []*gossippb.Range{{NodeId: c.id, Incarnation: c.incarnation, From: c.seq - 1,
		To: c.seq}}
	return r
}

// repeat adds to r the caller's writes that the most recent responder is missing.
func (c *caller) repeat(r *gossippb.Request) *gossippb.Request {
	for key, in := range c.wrote {
		if in.GetSeq() > c.covered {
			r.Delta[key] = in
		}
	}
	r.Ranges[0].From = c.covered
	return r
}

// note records a response, and returns how many entries it had.
func (c *caller) note(r *gossippb.Response) int {
	if was, is := c.last.GetCursor(), r.GetCursor(); was.GetNodeId() != is.GetNodeId() ||
		was.GetIncarnation() != is.GetIncarnation() {
		c.covered = 0
	}
	for _, in := range r.GetRanges() {
		if in.GetNodeId() == c.id && in.GetIncarnation() == c.incarnation {
			c.covered = in.GetTo()
		}
	}
	c.last = r
	for key, in := range r.GetDelta() {
		c.infos[key] = string(in.GetValue().GetRawBytes())
		if in.GetState() != gossippb.State_LIVE {
			delete(c.infos, key)
		}
	}
	return len(r.GetDelta())
}

func newCaller(id, incarnation uint64) *caller {
	return &caller{id: id, incarnation: incarnation, last: &gossippb.Response{MaxSeq: -1},
		infos: map[string]string{}, wrote: map[string]*gossippb.Info{}}
}
