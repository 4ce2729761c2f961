//go:build !linux

package server

import (
	"net"
	"time"
)

// setAckTimeout does nothing, so the system's limit on retransmissions applies.
func setAckTimeout(*net.TCPConn, time.Duration) error { return nil }
