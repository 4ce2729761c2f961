package gossipmock_test

import (
	"strings"
	"testing"

	"github.com/grapevine-go/grapevine/gossiptest/gossipmock"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// TestFrameMatchesFragments checks that Frame finds an entry in a fragmented frame, even if the frame is sent on two
// links at once, so that the matcher is offered each fragment twice.
func TestFrameMatchesFragments(t *testing.T) {
	whole := infos(body("large", strings.Repeat("x", 500_000), 3, 0, wire.Live))
	large, other := gossipmock.Frame(gossipmock.Key("large")), gossipmock.Frame(gossipmock.Key("other"))
	for _, part := range [][2]int{{0, 100}, {100, 200}, {0, 100}, {200, len(whole)}, {100, 200}, {200, len(whole)}} {
		fragment, last := wire.AppendFragment(nil, whole, 1, part[0], part[1]), part[1] == len(whole)
		got := [...]bool{gossipmock.Frame().Matches(fragment), large.Matches(fragment), other.Matches(fragment)}
		if want := [...]bool{true, last, false}; got != want {
			t.Errorf("bytes %v match any frame, their key and another key: %v, want %v", part, got, want)
		}
	}
}
