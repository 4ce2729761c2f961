package gossipmock

import (
	"time"

	"github.com/golang/mock/gomock"
)

// NewHastyController is NewController with less time for cleanups.
func NewHastyController(t T) *gomock.Controller { return newController(t, testTimeout, testTimeout) }

// NewPatientController is NewController with enough time for a test to end by itself, even on a
// slow machine.
func NewPatientController(t T) *gomock.Controller { return newController(t, time.Minute, time.Minute) }
