package gossipmock

import (
	"time"

	"github.com/golang/mock/gomock"
)

// NewHastyController is like NewController, but with a shorter timeout for cleanups.
func NewHastyController(t T) *gomock.Controller { return newController(t, testTimeout, testTimeout) }

// NewPatientController is like NewController, but with timeouts long enough for a test to finish even on a slow
// machine.
func NewPatientController(t T) *gomock.Controller { return newController(t, time.Minute, time.Minute) }
