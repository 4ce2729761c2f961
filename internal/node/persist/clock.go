package persist

import (
	"context"
	"time"

	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/node/jobs"
)

// dbClock is the node's clock, for the goroutines that use the Store.
type dbClock struct {
	*jobs.Runner
	isManual bool // whether a wait might never end
}

var _ infodb.Clock = dbClock{}

func (c dbClock) IsManual() bool { return c.isManual }

func (c dbClock) Sleep(ctx context.Context, d time.Duration) bool {
	if c.isManual {
		return false
	}
	elapsed := make(chan struct{})
	timer := c.Source.AfterFunc(d, func() { close(elapsed) })
	defer timer.Stop()
	select {
	case <-elapsed:
		return true
	case <-ctx.Done():
	case <-c.Context.Done(): // the last writes have a context of their own
	}
	return false
}
