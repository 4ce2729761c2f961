package api

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestParseRate(t *testing.T) {
	for want, texts := range map[Rate][]string{
		{100, time.Hour}: {
			"100/1h", "100/h", "100/hr", "100/hour", "100/1H", "100 / 1 h", "100 per hour", "100 Requests Per Hour", "100/60 mins",
			"\ufeff100/1h\r\n", "100\u00a0/\th", `"100/1h"`, "'100/h' \r\n",
			"\xff\xfe1\x000\x000\x00/\x00h\x00\r\x00\n\x00", "\xfe\xff\x001\x000\x000\x00/\x00h",
		},
		{100, time.Minute}:      {"100/m", "100/min", "100/1min", "100/MIN", "100/minute", "100r/m"},
		{10, time.Second}:       {"10/s", "10r/s", "10 req/sec", "10/1000ms"},
		{10000, 24 * time.Hour}: {"10k/d", "10_000/day", "10 000/24 hours"},
		{5, 90 * time.Minute}:   {"5/1.5 hours", "5 per 1 hour 30 minutes"},
		{1e9, 168 * time.Hour}:  {"1000000000/week"},
	} {
		for _, text := range texts {
			if got, err := ParseRate(text); got != want || err != nil {
				t.Errorf("ParseRate(%q) = %v, %v, want %v", text, got, err, want)
			}
		}
	}
}

func TestParseRateErrors(t *testing.T) {
	for want, texts := range map[string][]string{
		"0 does not block":       {"0", "0/1h", "0r/s", "0 per day"},
		"without a comma or dot": {"1,000/1h", "1.000/1h", "0.5/s"},
		"minutes or months":      {"100/M", "100/1M"},
		"in the unit": {
			"100", "100/", "100/60", "100/month", "100/ms", "100/0s", "100/-1h", "100/1,5h", "100/h30m",
			"1/s\n9/h", "\xff\xfe1\x00/\x00h",
		},
		"1 to 1000000000": {
			"", `"`, "unlimited", "/h", "-1/h", "1m/h", "1 00/h", "1000001k/h", "99999999999999999999/h", `"1/h`,
			"1/h" + strings.Repeat(" ", maxRateText),
		},
	} {
		for _, text := range texts {
			if got, err := ParseRate(text); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("ParseRate(%q) = %v, %v, want an error with %q", text, got, err, want)
			}
		}
	}
}

// FuzzParseRate checks that an accepted rate is in range, and that a plain COUNT/DURATION has its obvious meaning.
func FuzzParseRate(f *testing.F) {
	for _, text := range []string{"+0100/+1h", "1/1 0s", "1/5000m s", "1/.5w1d", "1/2000000µs", "1/2000000μs", "\u20031/ 1h30m\r\n", "1r/min"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		inRange := func(r Rate) bool { return r.Limit >= 1 && r.Limit <= 1e9 && r.Period >= time.Second }
		got, err := ParseRate(text)
		if inRange(got) != (err == nil) {
			t.Errorf("ParseRate(%q) = %v, %v, want a rate in range or an error", text, got, err)
		}

		count, per, _ := strings.Cut(strings.TrimSpace(text), "/")
		limit, _ := strconv.Atoi(count) // after an error, the results are out of range
		period, _ := ParseDuration(per)
		if want := (Rate{limit, period}); len(text) <= 64 && inRange(want) && got != want {
			t.Errorf("ParseRate(%q) = %v, %v, want %v", text, got, err, want)
		}
	})
}
