//go:build !unix && !windows

package goroutines

import "time"

// cpuTime returns the real time, because this system does not report CPU time.
func cpuTime() time.Duration { return time.Duration(time.Now().UnixNano()) }
