package powerloss

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A Loss is a change that a power failure undid.
type Loss struct {
	Path string // relative to the root of the tree
	What string
	// Rank is lower for the kinds of loss that are more likely to explain a failure.
	Rank int
}

func (l Loss) String() string { return l.Path + ": " + l.What }

// Rename describes a rename that was undone.
func Rename(from, to string) Loss { return Loss{to, "rename from " + from + " undone", 0} }

// Creation describes a name that vanished.
func Creation(path string) Loss { return Loss{path, "creation undone", 0} }

// Removal describes a name that came back.
func Removal(path string) Loss { return Loss{path, "removal undone", 2} }

// A Range is the bytes of a file at the offsets [From, To).
type Range struct{ From, To int64 }

// Contents describes a file that lost the writes to ranges, which it sorts, and whose size changed from was to size.
// It returns nil if nothing was lost.
func Contents(path string, ranges []Range, was, size int64) []Loss {
	slices.SortFunc(ranges, func(a, b Range) int { return cmp.Compare(a.From, b.From) })
	var spans, parts []string
	for len(ranges) > 0 {
		r := ranges[0]
		for ; len(ranges) > 0 && ranges[0].From <= r.To; ranges = ranges[1:] {
			r.To = max(r.To, ranges[0].To)
		}
		spans = append(spans, fmt.Sprintf("%d-%d", r.From, r.To-1))
	}
	const shown = 4
	if len(spans) > shown+1 {
		spans = append(spans[:shown], fmt.Sprintf("and %d more ranges", len(spans)-shown))
	}
	if spans != nil {
		parts = append(parts, "lost writes to bytes "+strings.Join(spans, ", "))
	}
	if was != size {
		parts = append(parts, fmt.Sprintf("size is %d instead of %d", size, was))
	}
	if parts == nil {
		return nil
	}
	return []Loss{{path, strings.Join(parts, "; "), 1}}
}

// differences returns the ranges of want that got lacks, with at most one range for each sector.
func differences(want, got []byte) (ranges []Range) {
	for i := range int64(min(len(want), len(got))) {
		switch last := len(ranges) - 1; {
		case want[i] == got[i]:
		case last >= 0 && ranges[last].From/sectorSize == i/sectorSize:
			ranges[last].To = i + 1
		default:
			ranges = append(ranges, Range{i, i + 1})
		}
	}
	if len(got) < len(want) {
		ranges = append(ranges, Range{int64(len(got)), int64(len(want))})
	}
	return ranges
}

// lostNames describes the links that reverted to their synced state. It uses no map, because creating one draws
// from the randomness of a seeded run, and saved failures would no longer replay.
func lostNames(reverted []link) (lost []Loss) {
	for _, l := range reverted {
		source := slices.IndexFunc(reverted, func(o link) bool { return o.synced == l.now })
		moved := slices.ContainsFunc(reverted, func(o link) bool { return o.now == l.synced })
		switch {
		case l.now == nil && moved: // described under its new name
		case l.now == nil:
			lost = append(lost, Removal(l.path))
		case source >= 0:
			lost = append(lost, Rename(reverted[source].path, l.path))
		case l.synced != nil:
			lost = append(lost, Loss{l.path, "replacement undone", 0})
		default:
			lost = append(lost, Creation(l.path))
		}
	}
	return lost
}
