//go:build !unix

package config

import "math"

// descriptorLimit returns no limit, because the platform has none for sockets.
func descriptorLimit() int { return math.MaxInt32 }
