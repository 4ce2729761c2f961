package report

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/internal/sim/simhost"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestReportReassemblesFragments checks that a report shows the entries of a frame whose fragments have all arrived,
// and the fragments of a frame that is incomplete.
func TestReportReassemblesFragments(t *testing.T) {
	body := wire.Body{Node: 1, Seq: 1, Stamp: wire.Stamp{Wall: 1}}.With("large", strings.Repeat("x", 500_000))
	whole := wire.AppendInfo(nil, &body, 1, 1, 0)
	fragment := func(link, from, to int) simhost.FrameEvent {
		return simhost.FrameEvent{Link: link, Fate: "recv", Frame: wire.AppendFragment(nil, whole, 1, from, to)}
	}
	var h Frames
	events, _ := h.notable(h.reassemble([]simhost.FrameEvent{fragment(1, 0, 100), fragment(2, 0, 50), fragment(1, 100, len(whole))}))
	var got []string
	for _, p := range events {
		got = append(got, h.content(p))
	}
	if want := []string{fmt.Sprint("fragment: bytes 0 to 50 of ", len(whole)), "large"}; !slices.Equal(got, want) {
		t.Errorf("the report shows %q, want %q", got, want)
	}
}
