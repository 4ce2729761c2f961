package simhost

// Usage records which simulated facilities any run of a host has used.
type Usage struct {
	Clock    bool
	Store    bool
	Resolver bool
	Network  bool // it has dialed, or opened a UDP socket
	Node     bool // it has created a node that uses its clock
	Killed   bool // a crash has ended its goroutines; see Run.KillProcess
}

// Usage returns the Usage of each host.
func (w *World) Usage() (list []Usage) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.hosts {
		u := h.used
		u.Node = h.hasNode.Load()
		list = append(list, u)
	}
	return list
}
