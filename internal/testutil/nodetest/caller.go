package nodetest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
)

// A Caller is a client that has no link and talks to nodes only through the request/response method Gossip.
type Caller struct {
	ID, Incarnation, Seq uint64
	Last                 *gossippb.Response        // the latest response
	Infos                map[string]string         // the live entries that the responses have carried
	wrote                map[string]*gossippb.Info // the caller's latest write to each key
	Covered              uint64                    // the last responder has the caller's writes up to this sequence number
}

// NewCaller returns a caller that has made no request yet.
func NewCaller(id, incarnation uint64) *Caller {
	return &Caller{ID: id, Incarnation: incarnation, Last: &gossippb.Response{MaxSeq: -1},
		Infos: map[string]string{}, wrote: map[string]*gossippb.Info{}}
}

// Request returns a request for the entries since the last response.
func (c *Caller) Request() *gossippb.Request {
	return &gossippb.Request{
		NodeId: c.ID, Incarnation: c.Incarnation, ClusterId: "test", MaxSeq: c.Last.GetMaxSeq(),
		Cursor: c.Last.GetCursor(),
	}
}

// Write returns a request that carries one new write by the caller.
func (c *Caller) Write(key, value string, at time.Time) *gossippb.Request {
	c.Seq++
	r := c.Request()
	c.wrote[key] = &gossippb.Info{
		NodeId: c.ID, Incarnation: c.Incarnation, Seq: c.Seq,
		Value: &gossippb.Value{
			RawBytes:  []byte(value),
			Checksum:  new(gossippb.Checksum(key, []byte(value))),
			Timestamp: &gossippb.Timestamp{WallTime: at.UnixNano()},
		},
	}
	r.Delta = map[string]*gossippb.Info{key: c.wrote[key]}
	r.Ranges = []*gossippb.Range{{NodeId: c.ID, Incarnation: c.Incarnation, From: c.Seq - 1,
		To: c.Seq}}
	return r
}

// Repeat adds to r the caller's writes that the most recent responder is missing.
func (c *Caller) Repeat(r *gossippb.Request) *gossippb.Request {
	for key, in := range c.wrote {
		if in.GetSeq() > c.Covered {
			r.Delta[key] = in
		}
	}
	r.Ranges[0].From = c.Covered
	return r
}

// Note records a response, and returns how many entries it had.
func (c *Caller) Note(r *gossippb.Response) int {
	if was, is := c.Last.GetCursor(), r.GetCursor(); was.GetNodeId() != is.GetNodeId() ||
		was.GetIncarnation() != is.GetIncarnation() {
		c.Covered = 0
	}
	for _, in := range r.GetRanges() {
		if in.GetNodeId() == c.ID && in.GetIncarnation() == c.Incarnation {
			c.Covered = in.GetTo()
		}
	}
	c.Last = r
	for key, in := range r.GetDelta() {
		c.Infos[key] = string(in.GetValue().GetRawBytes())
		if in.GetState() != gossippb.State_LIVE {
			delete(c.Infos, key)
		}
	}
	return len(r.GetDelta())
}

// Call sends a request to g, and fails the test unless g answers it. It must run in a synctest bubble.
func (c *Caller) Call(t *testing.T, g *gossip.Gossip, r *gossippb.Request) int {
	t.Helper()
	resp, err := g.Gossip(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Wait() // g responds before its Status lists the caller
	return c.Note(resp)
}
