package streamtransport

import (
	"testing"
	"time"
)

// TestUnreadLimit checks that the receive buffer grows with the round-trip time, because a fixed size would slow down
// distant links. "make network ONLY=wide" tests such links for real.
func TestUnreadLimit(t *testing.T) {
	for _, tt := range []struct {
		roundTrip time.Duration
		want      int
	}{
		{0, 768 << 10}, // unknown round-trip time
		{40 * time.Millisecond, 768 << 10},
		{150 * time.Millisecond, 3 * 768 << 10},
		{time.Hour, 4 << 20},
	} {
		if got := unreadLimit(tt.roundTrip); got != tt.want {
			t.Errorf("unread(%v) = %d, want %d", tt.roundTrip, got, tt.want)
		}
	}
}
