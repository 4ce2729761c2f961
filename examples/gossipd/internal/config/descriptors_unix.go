//go:build unix

package config

import (
	"math"
	"syscall"
)

// descriptorLimit returns the number of files that the process may open. The Go runtime has raised it as far as it can.
func descriptorLimit() int {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil {
		return math.MaxInt32
	}
	return int(min(l.Cur, math.MaxInt32))
}
