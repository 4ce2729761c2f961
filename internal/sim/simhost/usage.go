package simhost

// Usage records which simulated facilities any run of a host has used.
type Usage struct {
	Clock    bool
	Store    bool
	Resolver bool
	Network  bool // it has dialed, or opened a UDP socket
	Killed   bool // a crash has ended its goroutines; see Run.KillProcess
}

// Usage returns the Usage of each host.
func (w *World) Usage() (list []Usage) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.hosts {
		list = append(list, h.used)
	}
	return list
}
