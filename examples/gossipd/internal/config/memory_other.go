//go:build !linux

package config

// resourceLimit returns no limit, because the resource limits of the process are read only on Linux.
func resourceLimit() memoryLimit { return memoryLimit{} }
