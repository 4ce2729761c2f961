package api

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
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

var (
	// rateParts captures the count and the period of a rate whose spaces have been normalized.
	rateParts = regexp.MustCompile(`(?i)^(.*?) ?(?:r|reqs?|requests?)? ?(?:/| per )(.*)$`)

	// rateCount matches a whole number. It has no commas or dots, because 1,500 and 1.500 each mean 1.5 in some countries.
	rateCount = regexp.MustCompile(`^\+?(\d+|\d{1,3}([ _]\d{3})+)[kK]?$`)

	unitWord = regexp.MustCompile(`[A-Za-z]+`)
)

// periodUnits maps the words for a period to the units of ParseDuration. Months and years have no fixed length.
var periodUnits = map[string]string{
	"sec": "s", "secs": "s", "second": "s", "seconds": "s",
	"min": "m", "mins": "m", "minute": "m", "minutes": "m",
	"hr": "h", "hrs": "h", "hour": "h", "hours": "h",
	"day": "d", "days": "d",
	"wk": "w", "week": "w", "weeks": "w",
}

// ParseRate parses a rate such as "600/1m", "100/h", "10r/s" or "5 per 10 minutes", from --rate-limits or from the value of
// a tenant's key. It ignores a byte-order mark, and spaces and quotes around the rate. It rejects a rate that has two
// readings, such as "1,500/s" or "100/1M".
func ParseRate(text string) (Rate, error) {
	rate, err := parseRate(text)
	if err != nil {
		return Rate{}, fmt.Errorf("invalid rate %.40q: %v", text, err)
	}
	return rate, nil
}

func parseRate(text string) (Rate, error) {
	const usage = "use a value such as 600/1m, with 1 to 1000000000 requests in at least 1s"
	if len(text) > maxRateText {
		return Rate{}, errors.New(usage)
	}
	count, per := plainRate(text), ""
	if parts := rateParts.FindStringSubmatch(count); parts != nil {
		count, per = parts[1], parts[2]
	}
	if !rateCount.MatchString(count) {
		if per != "" && strings.ContainsAny(count, ".,") {
			return Rate{}, errors.New("write the number of requests without a comma or dot, as in 1500/1h or 3/2s")
		}
		return Rate{}, errors.New(usage)
	}

	limit, err := strconv.Atoi(strings.NewReplacer(" ", "", "_", "", "k", "000", "K", "000").Replace(count))
	if err != nil || limit > 1e9 {
		return Rate{}, errors.New(usage)
	}
	if limit == 0 {
		return Rate{}, errors.New("a rate of 0 does not block: refuse the tenant in the proxy or the application, or use a low rate such as 1/24h")
	}
	period, err := parsePeriod(per)
	return Rate{limit, period}, err
}

// plainRate removes what editors, shells and JSON encoders add to a rate, and reduces each run of spaces to one.
func plainRate(text string) string {
	// Windows PowerShell writes UTF-16. The decoders do not fail, but replace invalid bytes.
	text, _, _ = transform.String(unicode.BOMOverride(transform.Nop), text)
	text = strings.Join(strings.Fields(text), " ")
	if last := len(text) - 1; last > 0 && text[0] == text[last] && (text[0] == '"' || text[0] == '\'') {
		return strings.TrimSpace(text[1:last])
	}
	return text
}

// parsePeriod parses the period of a rate: a duration whose units may be words, or a unit alone.
func parsePeriod(text string) (time.Duration, error) {
	text = strings.ReplaceAll(text, " ", "")
	if slices.Contains(unitWord.FindAllString(text, -1), "M") {
		return 0, errors.New("the unit M can mean minutes or months: use a period such as 1m or 30d")
	}
	if text == unitWord.FindString(text) {
		text = "1" + text
	}
	period, err := ParseDuration(unitWord.ReplaceAllStringFunc(text, func(word string) string {
		word = strings.ToLower(word)
		return cmp.Or(periodUnits[word], word)
	}))
	if err != nil || period < time.Second {
		return 0, errors.New("use a value such as 600/1m, with a period of at least 1s in the unit s, m, h, d or w")
	}
	return period, nil
}
