package gossippb

import "google.golang.org/protobuf/proto"

// These methods let go-cmp compare messages without options. It would otherwise panic at their unexported fields.

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Attributes) Equal(y *Attributes) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Bye) Equal(y *Bye) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Call) Equal(y *Call) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Cursor) Equal(y *Cursor) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Fragment) Equal(y *Fragment) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Graft) Equal(y *Graft) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Hello) Equal(y *Hello) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Hub) Equal(y *Hub) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Info) Equal(y *Info) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *KeyValue) Equal(y *KeyValue) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Locality) Equal(y *Locality) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Mark) Equal(y *Mark) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Member) Equal(y *Member) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *NodeDescriptor) Equal(y *NodeDescriptor) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Ping) Equal(y *Ping) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Place) Equal(y *Place) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Prune) Equal(y *Prune) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Range) Equal(y *Range) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Request) Equal(y *Request) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Response) Equal(y *Response) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *RollCall) Equal(y *RollCall) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *RollCallAnswer) Equal(y *RollCallAnswer) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Route) Equal(y *Route) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Standin) Equal(y *Standin) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *SystemConfig) Equal(y *SystemConfig) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Tier) Equal(y *Tier) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Timestamp) Equal(y *Timestamp) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *UnresolvedAddr) Equal(y *UnresolvedAddr) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Value) Equal(y *Value) bool { return proto.Equal(x, y) }

// Equal reports whether x and y are equal according to proto.Equal.
func (x *Withheld) Equal(y *Withheld) bool { return proto.Equal(x, y) }
