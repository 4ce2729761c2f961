package report

import (
	"fmt"
	"slices"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// reassemble replaces each complete series of delivered fragments by one event that holds the whole frame, at the
// time of the last fragment. A report can then show which entries arrived, and a large value does not crowd out the
// other frames. Fragments of an incomplete frame are kept. The events must all have the same receiver.
func (h *Frames) reassemble(events []simhost.FrameEvent) []simhost.FrameEvent {
	type series struct {
		id    uint64 // see wire.Fragment
		size  int    // size of the whole frame, in bytes
		data  []byte // its bytes so far
		parts []int  // indexes of the fragments in events
	}
	if h.describeFunc != nil { // the test's own function describes the frames as they were sent
		return events
	}
	events = slices.Clone(events)
	byLink, merged := map[int]series{}, make([]bool, len(events))
	for i, p := range events {
		f, _ := decodeGossip(p.Frame)
		if p.Fate != "recv" || !h.isGossip(p) || f.Fragment == nil {
			continue
		}
		s := byLink[p.Link]
		if f.Fragment.Offset == 0 {
			s = series{id: f.Fragment.ID, size: f.Fragment.Size}
		}
		if f.Fragment.ID != s.id || f.Fragment.Size != s.size || f.Fragment.Offset != len(s.data) {
			delete(byLink, p.Link)
			continue
		}
		if s.data = append(s.data, f.Fragment.Data...); len(s.data) < s.size {
			s.parts = append(s.parts, i)
			byLink[p.Link] = s
			continue
		}
		events[i].Frame = s.data
		for _, k := range s.parts {
			merged[k] = true
		}
		delete(byLink, p.Link)
	}
	kept := events[:0]
	for i, p := range events {
		if !merged[i] {
			kept = append(kept, p)
		}
	}
	return kept
}

// describeFragment says which part of a large frame f holds.
func describeFragment(f *wire.Fragment) string {
	return fmt.Sprintf("fragment: bytes %d to %d of %d", f.Offset, f.Offset+len(f.Data), f.Size)
}
