package endpoint

import (
	"time"

	"github.com/grapevine-go/grapevine/internal/plugin"
)

// acceptNoticeInterval is the least time between two notices about one listener.
const acceptNoticeInterval = 10 * time.Second

// AcceptFailures limits the reports about a listener that keeps failing temporarily, as when the process has no file
// descriptors left. The zero value is ready to use. It is not safe for concurrent use.
type AcceptFailures struct {
	next time.Time // no notice is due before this time
}

// Notice returns the notice to report for err, a temporary error from Accept, or nil if the last notice was too recent.
func (a *AcceptFailures) Notice(err error) *plugin.Notice {
	now := time.Now()
	if now.Before(a.next) {
		return nil
	}
	a.next = now.Add(acceptNoticeInterval)
	return &plugin.Notice{Text: "cannot accept connections", Err: err}
}
