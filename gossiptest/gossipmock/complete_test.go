package gossipmock_test

import (
	"reflect"
	"testing"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/counter"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest/gossipmock"
	"github.com/grapevine-go/grapevine/internal/testutil/mocked"
)

// These assertions check the signatures, and TestMocksAreComplete checks that no method is missing.
var (
	_, _ mocked.Node       = (*grapevine.Node)(nil), (*gossipmock.MockNode)(nil)
	_, _ mocked.View[int]  = (*gossip.View[int])(nil), (*gossipmock.MockView[int])(nil)
	_, _ mocked.MemberView = (*members.View)(nil), (*gossipmock.MockMemberView)(nil)
	_, _ mocked.Counter    = (*counter.Counter)(nil), (*gossipmock.MockCounter)(nil)
	_, _ mocked.Limiter    = (*ratelimit.Limiter)(nil), (*gossipmock.MockLimiter)(nil)
)

func TestMocksAreComplete(t *testing.T) {
	for _, tt := range []struct {
		real, mock any
	}{
		{real: new(grapevine.Node), mock: new(gossipmock.MockNode)},
		{real: new(gossip.View[int]), mock: new(gossipmock.MockView[int])},
		{real: new(presence.Roster[int]), mock: new(gossipmock.MockRoster[int])},
		{real: new(members.View), mock: new(gossipmock.MockMemberView)},
		{real: new(counter.Counter), mock: new(gossipmock.MockCounter)},
		{real: new(ratelimit.Limiter), mock: new(gossipmock.MockLimiter)},
	} {
		real := reflect.TypeOf(tt.real)
		for method := range real.Methods() {
			name := method.Name
			if _, ok := reflect.TypeOf(tt.mock).MethodByName(name); !ok {
				t.Errorf("%T lacks the method %s of %v: add it to internal/testutil/mocked, and run .ci/generate", tt.mock, name, real)
			}
		}
	}
}
