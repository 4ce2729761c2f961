package contexts_test

import (
	"context"
	"testing"
	"time"

	bclock "github.com/benbjohnson/clock"

	"github.com/grapevine-go/grapevine/internal/contexts"
)

type wrapper struct{ context.Context }

func TestHasMockDeadline(t *testing.T) {
	keep := func(ctx context.Context, cancel context.CancelFunc) context.Context {
		t.Cleanup(cancel)
		return ctx
	}
	const day = 24 * time.Hour
	mock := bclock.NewMock()
	mock.Set(time.Now())
	mocked := keep(mock.WithTimeout(t.Context(), 2*day))
	for _, tt := range []struct {
		name string
		ctx  context.Context
		want bool
	}{
		{"no deadline", context.Background(), false},
		{"real", keep(context.WithTimeout(t.Context(), day)), false},
		{"mock", mocked, true},
		{"derived", context.WithValue(keep(context.WithCancel(mocked)), wrapper{}, 1), true},
		{"wrapped", &wrapper{wrapper{mocked}}, true},
		{"detached", context.WithoutCancel(mocked), false},
		{"later real deadline", keep(context.WithTimeout(mocked, 3*day)), true},
		{"earlier real deadline", keep(context.WithTimeout(mocked, day)), false},
	} {
		if got := contexts.HasMockDeadline(tt.ctx); got != tt.want {
			t.Errorf("%s: HasMockDeadline() = %v, want %v", tt.name, got, tt.want)
		}
	}
}

// A request and its connection embed pointers to each other before the context.
type (
	request struct {
		*connection
		context.Context
	}
	connection struct{ *request }
)

func TestHasMockDeadlineEndsInACycle(t *testing.T) {
	r := &request{Context: t.Context()}
	r.connection = &connection{r}
	if contexts.HasMockDeadline(r) {
		t.Error("HasMockDeadline = true, want false")
	}
}
