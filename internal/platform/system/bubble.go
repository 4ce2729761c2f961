package system

import "time"

// InBubble reports whether the caller runs in a bubble of package testing/synctest, as every simulation does.
func InBubble() bool {
	now := time.Now()
	return now == now.Round(0) // only in a bubble does the time have no monotonic reading
}
