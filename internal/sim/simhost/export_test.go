package simhost

// OrphanTurns returns how many orphans have been resumed in order.
func (w *World) OrphanTurns() (n uint64) {
	w.Locked(func() { n = w.orphans.resumed })
	return n
}
