package core

// restorePhase is how far a node has come with its stored infos.
type restorePhase uint8

const (
	nothingStored restorePhase = iota // there are none, or all are written
	restoreWaits                      // the network may have newer ones
	restoreWrites                     // the node writes what the network lacks, a part at a time
)

// restorer writes stored infos as those of the node.
type restorer struct {
	*env
	phase   restorePhase
	records []*Record // that may have to be written, in that order
	at      int64     // Mono of the next part, in the phase restoreWrites

	// A stored info is dropped if the network lacks it, and has run for long without this node. Infos that
	// the node has written alone stay.
	uptime ran   // uptime.met when the node stopped, or lost its last peer
	since  int64 // Mono; infos that the node took later stay; 0: all stay
	before int64 // wall time; infos with a later stamp stay
}

// next returns when the next part is due.
func (r *restorer) next() int64 {
	if r.phase != restoreWrites || r.left {
		return never // the step in which the node has caught up begins to write
	}
	return r.at
}

// begin begins to write. isAhead says that this node has caught up with others. If these have run for so long
// without it that they may have forgotten deletions, what they lack counts as deleted. Otherwise, everything
// on the disk counts. So it does if they are another network, which has counted by itself.
func (r *restorer) begin(isAhead bool) {
	r.phase, r.at, r.returning = restoreWrites, r.now.Mono, false
	now := parseUptime(r.store.Record(keyUptime))
	isOther := now.network != r.uptime.network && r.uptime.network != "" // it was too young for a name
	if !isAhead || isOther || now.parts <= r.uptime.parts+lateParts {
		r.since = 0
	}
}
