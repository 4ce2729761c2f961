package core

// backlog tracks how far this node is behind its peers.
type backlog struct{ *env }

// missing is called when a peer turns out to have the writes of o up to to, and this node does not.
func (b *backlog) missing(o *origin, to uint64) {}

// dropOrigin forgets o, which is being garbage-collected.
func (b *backlog) dropOrigin(o *origin) {}
