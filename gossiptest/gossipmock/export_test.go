package gossipmock

import (
	"time"

	"github.com/golang/mock/gomock"
)

// NewShortTimeoutController is like NewController, but with a shorter timeout for cleanups.
func NewShortTimeoutController(t T) *gomock.Controller {
	return newController(t, testTimeout, testTimeout)
}

// NewLongTimeoutController is like NewController, but with timeouts long enough for a test to finish even on a slow
// machine.
func NewLongTimeoutController(t T) *gomock.Controller {
	return newController(t, time.Minute, time.Minute)
}
