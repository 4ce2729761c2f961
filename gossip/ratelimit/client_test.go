package ratelimit_test

import "testing"

// TestClientOf checks the function that the guide offers for copying.
func TestClientOf(t *testing.T) {
	for remoteAddr, want := range map[string]string{
		"192.0.2.1:80":          "192.0.2.1",
		"192.0.2.1":             "192.0.2.1",
		"[::ffff:192.0.2.1]:80": "192.0.2.1",
		"::ffff:192.0.2.1":      "192.0.2.1",
		"[2001:db8::1]:80":      "2001:db8::/64",
		"2001:db8::1":           "2001:db8::/64",
		"@":                     "invalid IP",
	} {
		if got := clientOf(remoteAddr); got != want {
			t.Errorf("clientOf(%q) = %q, want %q", remoteAddr, got, want)
		}
	}
}
