package gossipmock_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/golang/mock/gomock"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/presence"
	"github.com/grapevine-go/grapevine/gossiptest/gossipmock"
	"github.com/grapevine-go/grapevine/internal/testutil/mocked"
)

var _, _ mocked.Roster[int] = (*presence.Roster[int])(nil), (*gossipmock.MockRoster[int])(nil)

// greet is code under test. It enters the lobby, and sets its value to a greeting for each user who joins.
func greet(ctx context.Context, rooms mocked.Roster[string]) error {
	session, err := rooms.Enter(ctx, "lobby", "host", "")
	if err != nil {
		return err
	}
	defer session.Leave()
	_, changes, err := rooms.Follow(ctx, "lobby")
	if err != nil {
		return err
	}
	for e := range changes {
		if err := session.Update(ctx, "hello, "+e.User); err != nil {
			return err
		}
	}
	return nil
}

func TestMockRoster(t *testing.T) {
	var calls []string
	failing := presence.MakeSession(func(_ context.Context, value string) error {
		calls = append(calls, value)
		return gossip.ErrLimit
	}, func() { calls = append(calls, "leave") })

	for session, want := range map[*presence.Session[string]]error{failing: gossip.ErrLimit, new(presence.Session[string]): nil} {
		rooms := gossipmock.NewMockRoster[string](gossipmock.NewController(t))
		joins := []presence.Event[string]{{Kind: gossip.Added, Room: "lobby", User: "ann"}}
		rooms.EXPECT().Enter(gomock.Any(), "lobby", "host", "").Return(session, nil)
		rooms.EXPECT().Follow(gomock.Any(), "lobby").Return(nil, slices.Values(joins), nil)
		if err := greet(t.Context(), rooms); !errors.Is(err, want) {
			t.Errorf("greet = %v, want %v", err, want)
		}
	}
	if want := []string{"hello, ann", "leave"}; !slices.Equal(calls, want) {
		t.Errorf("the session has seen the calls %q, want %q", calls, want)
	}
}
