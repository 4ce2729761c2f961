package simnet

// batch is the state of a host's input batching.
type batch struct {
	inputs  uint64 // number of calls of More in all runs of the host
	first   uint64 // number of the input that began the open batch, or 0 if none is open
	overdue bool   // whether the next input must end the open batch
}

// More groups the inputs of a host into random batches, as the event loop of a
// busy node does. A driver calls it once before each input, and uses the result
// as core.Input.More: true means that the batch stays open after this input.
//
// One input in eight begins a batch, and one in four ends the open batch. If no
// input has ended a batch after a random time of up to Options.Batch, the
// network calls flush. The driver must then give the host one more input, for
// which More returns false.
func (n *Net) More(host int, flush func()) bool {
	b := &n.hosts[host].batch
	b.inputs++
	draw := Hash(n.opts.Seed, saltBatch, uint64(host), b.inputs)
	switch {
	case b.first == 0 && draw%8 == 0:
		first := b.inputs
		b.first = first
		n.task(n.now+Below(draw, int64(n.opts.Batch)+1), evBatchEnd, &n.hosts[host], 0, first, payload{call: func() {
			if b := &n.hosts[host].batch; b.first == first {
				b.overdue = true
				flush()
			}
		}})
	case b.overdue || draw%4 == 0:
		b.first, b.overdue = 0, false
	}
	return b.first != 0
}
