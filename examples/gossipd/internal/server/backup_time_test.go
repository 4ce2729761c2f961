package server

import (
	"strings"
	"testing"
	"time"
)

// TestTimeSpellings checks that an import reads each spelling as the right instant, in both fields that hold a time.
func TestTimeSpellings(t *testing.T) {
	for text, fraction := range map[string]time.Duration{
		"2026-12-28T13:45:00Z":                    0,
		"2026-12-28 13:45:00Z":                    0,
		"2026-12-28t13:45:00z":                    0,
		"2026-12-28T13:45Z":                       0,
		"20261228T134500Z":                        0,
		" 2026-12-28  13:45:00\u00a0Z ":           0,
		"2026/12/28 13:45:00 GMT":                 0,
		"2026-12-28T13:45:00+0000":                0, // strftime
		"2026-12-28T19:15:00+0530":                0,
		"2026-12-28T13:15:00-0030":                0,
		"2026-12-29 00:45:00+11:00":               0,                      // Python
		"2026-12-28 08:45:00 -0500":               0,                      // git
		"2026-12-28 13:45:00 UTC":                 0,                      // Ruby
		"2026-12-28 14:45:00.25+01":               250 * time.Millisecond, // PostgreSQL
		"2026-12-28 13:45:00,000000001+00:00":     1,
		"2026-12-28 14:45:00.000000001 +0100 CET": 1, // Go
		"2026-12-28 10:45:00 -0300 -03":           0,

		"2026-12-28 13:45:00 +0000 UTC m=+0.000012": 0, // Go's time.Now
		"2026-12-28 10:45:00 -0300 -03 m=-59.99998": 0,
	} {
		want := time.Date(2026, 12, 28, 13, 45, 0, 0, time.UTC).Add(fraction)
		line, err := parseLine([]byte(`{"key":"k","text":"","written":"` + text + `"}`))
		if err != nil || !line.Written.Equal(want) {
			t.Errorf("written %q = %v, %v, want %v", text, line.Written, err, want)
		}
		line, err = parseLine([]byte(`{"key":"k","text":"","written":null,"expires":"` + text + `"}`))
		if err != nil || !line.Expires.Equal(want) || !line.Written.IsZero() {
			t.Errorf("expires %q = %v, %v, want %v", text, line.Expires, err, want)
		}
	}
}

// TestDoubtfulTimes checks that an import refuses a time that is not exactly one instant, and says why.
func TestDoubtfulTimes(t *testing.T) {
	const noDate, noZone, noSuch = "does not begin with the year", "does not end with Z", "has a number that is out of range"
	for value, want := range map[string]string{
		`1798465500`:                   "is not a JSON string",
		`""`:                           noDate,
		`"01/02/2026 13:45:00Z"`:       noDate,
		`"2026-12-28"`:                 "has no hour and minute",
		`"2026-12-28 13:45:00"`:        noZone,
		`"2026-12-28 13:45:00 CST"`:    noZone,
		`"2026-12-28 01:45:00 PM UTC"`: noZone,
		`"2026-12-28 13:45:00 GMT+1"`:  noZone, // POSIX and JavaScript disagree on the sign
		`"2026-12-28 13:45:00+530"`:    noZone,
		`"2026-12-28 13:45.5Z"`:        noZone,
		`"2026-28-12 13:45:00Z"`:       noSuch,
		`"2026-02-30 13:45:00Z"`:       noSuch,
		`"2026-12-28 13:45:00+2500"`:   noSuch,
	} {
		line, err := parseLine([]byte(`{"key":"k","text":"","written":` + value + `}`))
		if err == nil || !strings.HasPrefix(err.Error(), "time "+value+" "+want) || !strings.HasSuffix(err.Error(), "2026-01-31T13:45:00Z") {
			t.Errorf("written %s = %v, %v, want an error that it %s, with an example", value, line.Written, err, want)
		}
	}
}
