package simnet

// batch is the state of a host's input batching.
type batch struct {
	inputs  uint64 // number of calls of Net.More for this host, across restarts
	first   uint64 // number of the input that began the open batch, or 0 if none is open
	overdue bool   // whether the next input must end the open batch
}

// More groups the inputs of a host into random batches, as the event loop of a busy node does. A driver calls it
// once before each input, and uses the result as core.Input.More: true means that the batch stays open after this
// input.
//
// If no batch is open, an input begins one with probability 1/8. Otherwise it ends the open batch with probability
// 1/4. If the batch is still open after a random time of up to Options.Batch, the network calls the function flush.
// The driver must then give the host one more input, for which More returns false.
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
