package report

import "testing"

func TestKeysOfRateLimiters(t *testing.T) {
	for _, tt := range []struct {
		key, name string
		kind      keyKind
	}{
		{"ratelimit:api:12", "api", rateLimitKey},
		{"ratelimit:api:12:stopping", "api", rateLimitKey},
		{"ratelimit:api:stopping", "ratelimit:api:stopping", applicationKey},
		{"job:12:stopping", "job:12:stopping", applicationKey},
	} {
		if kind, name := (instances{}).classify(tt.key); kind != tt.kind || name != tt.name {
			t.Errorf("classify(%q) = %v, %q, want %v, %q", tt.key, kind, name, tt.kind, tt.name)
		}
	}
}
