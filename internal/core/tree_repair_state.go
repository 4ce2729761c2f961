package core

// repair is the state that an origin needs only while some of its writes are late, withheld or resent. It is allocated on
// demand, because it is larger than the rest of the origin, and most members write only once an hour. All times are monotonic.
type repair struct {
	// These fields track writes that were advertised but have not arrived.
	want      uint64 // the highest sequence number advertised
	wantSince int64  // when the first such advert arrived, or 0 if the last write was not advertised first
	adverts   []advert
	graftAt   int64 // when to graft an advertiser, or 0 if nothing is missing
	graftedAt int64 // when the outstanding graft was sent, or 0
	pushed    int64 // when a push last delivered a write that had already been advertised

	resentAt int64 // when one of the origin's old tombstones was last sent; see Core.defendDeletion

	withheldTo uint64 // the highest sequence number for which this node has only a marker; see withheld
	fetchFrom  uint64 // the first withheld write that this node is trying to fetch, or 0
	fetchLink  LinkID // the link on which it was last requested
}

// repair returns a copy of the repair state of o, for reading. It is zero if the origin needs no repair.
func (o *origin) repair() repair {
	if o.repairs == nil {
		return repair{}
	}
	return *o.repairs
}

// editRepair returns the repair state of o, which it allocates if necessary. The result is valid until the next call of
// trees.freeRepairs.
func (o *origin) editRepair() *repair {
	if o.repairs == nil {
		o.repairs = new(repair)
	}
	return o.repairs
}

// freeRepairs frees the state of the repairs that are over. It runs only with each garbage collection pass, so that a busy
// origin does not need an allocation for every write that is advertised before it arrives.
//
// Freeing the state must not change what the node does. It resets wantSince and pushed, but neither matters until
// trees.missing has set wantSince to a later time.
func (t *trees) freeRepairs() {
	for _, o := range t.origins {
		if o == nil || o.repairs == nil {
			continue
		}
		r := o.repairs
		isAwaited := r.want != 0 || r.graftAt != 0 || r.graftedAt != 0 || len(r.adverts) > 0
		isWithheld := r.withheldTo != 0 || r.fetchFrom != 0 || t.links.find(r.fetchLink) != nil
		if !isAwaited && !isWithheld && !t.isRecent(r.resentAt) {
			o.repairs = nil
		}
	}
}
