package server

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// A backupTime is a time in a backup. An export writes it in the format of RFC 3339. An import also accepts the
// spellings that databases, strftime and Go's fmt print, provided that they begin with the year and name exactly one instant.
type backupTime struct{ time.Time }

// timeSpelling matches a time that begins with the year. Its groups are the year, month, day, hour, minute, second,
// fraction and zone.
var timeSpelling = regexp.MustCompile(`^(\d{4})[-/]?(\d\d)[-/]?(\d\d)(?:[T ]+(\d\d):?(\d\d)(?::?(\d\d)([.,]\d+)?)?)? *(.*)$`)

// zoneSpelling matches UTC or an offset from it, whose groups are the signed hours and the minutes. The name of a zone
// may follow an offset, but cannot replace it: CST and IST each stand for three zones. Go appends a monotonic reading.
var zoneSpelling = regexp.MustCompile(`^(?:Z|UTC|GMT|([+-]\d\d)(?::?(\d\d))?(?: [A-Z]{3,5}| [+-]\d{2,4})?(?: M=[+-]\d+\.\d+)?)$`)

// A timeError describes a time that an import cannot read.
type timeError struct{ text, problem string }

func (e *timeError) Error() string {
	return fmt.Sprintf("time %.60s %s: use a time such as 2026-01-31T13:45:00Z", e.text, e.problem)
}

// UnmarshalJSON implements [json.Unmarshaler].
func (t *backupTime) UnmarshalJSON(data []byte) error {
	if t.Time.UnmarshalJSON(data) == nil {
		return nil
	}
	var text string
	if json.Unmarshal(data, &text) != nil {
		return &timeError{string(data), "is not a JSON string"}
	}
	at := timeSpelling.FindStringSubmatch(strings.ToUpper(strings.Join(strings.Fields(text), " ")))
	switch {
	case at == nil:
		return &timeError{string(data), "does not begin with the year, month and day"}
	case at[4] == "":
		return &timeError{string(data), "has no hour and minute"}
	}
	zone := zoneSpelling.FindStringSubmatch(at[8])
	if zone == nil {
		// Assuming a zone could shift the time by hours, and so change which value of a key wins.
		return &timeError{string(data), "does not end with Z, UTC or an offset such as +01:00"}
	}
	parsed, err := time.Parse(time.RFC3339, fmt.Sprintf("%s-%s-%sT%s:%s:%s%s%s:%s",
		at[1], at[2], at[3], at[4], at[5], cmp.Or(at[6], "00"), at[7], cmp.Or(zone[1], "+00"), cmp.Or(zone[2], "00")))
	if err != nil {
		return &timeError{string(data), "has a number that is out of range"}
	}
	t.Time = parsed
	return nil
}
