package limiters

import "testing"

func TestForwardedClient(t *testing.T) {
	for _, c := range []struct{ list, want string }{
		{"", ""},
		{"192.0.2.1, 10.0.0.1", "10.0.0.1"},
		{"192.0.2.1, 10.0.0.1, except 10.0.0.0/8", "192.0.2.1"},
		{"192.0.2.1,fd00::1,10.0.0.1,except 10.0.0.1  fd00::/8", "192.0.2.1"},
		{"192.0.2.1:80, [fe80::1%eth0]:80, [::ffff:10.0.0.1], except 10.0.0.0/8 fe80::/10", "192.0.2.1:80"},

		// A balancer names no client.
		{", 10.0.0.1, except 10.0.0.0/8", "10.0.0.1"},
		{"10.0.0.2, 10.0.0.1, except 10.0.0.0/8", "10.0.0.2"},
		{"192.0.2.9, unknown, 10.0.0.1, except 10.0.0.0/8", "10.0.0.1"},

		// The client 192.0.2.1 has sent a header of its own.
		{"192.0.2.9, 10.0.0.2, 192.0.2.1, 10.0.0.1, except 10.0.0.0/8", "192.0.2.1"},
		{"192.0.2.9, except 0.0.0.0/0, 192.0.2.1", "192.0.2.1"},
		{"192.0.2.9, except 0.0.0.0/0, 192.0.2.1, except 10.0.0.0/8", "192.0.2.1"},

		// The caller logs these mistakes.
		{"192.0.2.1, except private_ranges", "except private_ranges"},
		{"192.0.2.1, except 10.0.0.0/8, fd00::/8", "fd00::/8"},
		{"except 10.0.0.0/8", "except 10.0.0.0/8"},
	} {
		if got := forwardedClient(c.list); got != c.want {
			t.Errorf("forwardedClient(%q) = %q, want %q", c.list, got, c.want)
		}
	}
}
