package api

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// AllowPath is the route that decides whether a tenant's request may proceed.
const AllowPath = "/v1/allow"

// A Decision is the response of [AllowPath], with status 200 or 429. Limit and Remaining count requests of the given cost.
type Decision struct {
	Allowed    bool    `json:"allowed"`
	Limit      int     `json:"limit"`
	Remaining  int     `json:"remaining"`           // 0 in a refusal, like the header X-RateLimit-Remaining
	RetryAfter float64 `json:"retry_after_seconds"` // 0 unless the request was refused
	Error      string  `json:"error,omitempty"`     // set in a refusal, so that it has the form of a Failure too
}

// A Rate is a number of requests per period.
type Rate struct {
	Limit  int
	Period time.Duration
}

// maxRateText is the maximum length of a rate in bytes. Any client can put a large value in a tenant's key, which would
// be slow to parse.
const maxRateText = 64

// ParseRate parses a rate such as "600/1m", from --rate-limits or from the value of a tenant's key.
func ParseRate(text string) (Rate, error) {
	if len(text) <= maxRateText {
		count, per, _ := strings.Cut(strings.TrimSpace(text), "/")
		limit, limitErr := strconv.Atoi(count)
		period, periodErr := ParseDuration(per)
		if limitErr == nil && periodErr == nil && limit >= 1 && limit <= 1e9 && period >= time.Second {
			return Rate{limit, period}, nil
		}
	}
	return Rate{}, fmt.Errorf("invalid rate %.40q: use a value such as 600/1m, with 1 to 1000000000 requests in at least 1s", text)
}
