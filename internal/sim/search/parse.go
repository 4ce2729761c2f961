package search

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/grapevine-go/grapevine/gossiptest/fault"
)

// Parse parses and validates a schedule in the format of [Schedule.String]. It skips blank lines and lines that
// begin with "#". Syntax errors include the line number.
func Parse(text string) (Schedule, error) {
	var s Schedule
	for n, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if err := s.parseLine(fields); err != nil {
			return Schedule{}, fmt.Errorf("search: line %d: %w", n+1, err)
		}
	}
	if err := s.check(); err != nil {
		return Schedule{}, fmt.Errorf("search: %w", err)
	}
	return s, nil
}

func (s *Schedule) parseLine(fields []string) error {
	word, rest := fields[0], fields[1:]
	switch word {
	case "write", "delete":
		s.Writes = append(s.Writes, Write{Delete: word == "delete"})
		return parsePairs(rest, s.Writes[len(s.Writes)-1].fields())
	}
	if kind := new(fault.Kind); kind.UnmarshalText([]byte(word)) == nil {
		f, err := fault.ParseFault(fields)
		s.Faults = append(s.Faults, f)
		return err
	}
	return parsePairs(fields, s.fields())
}

// field is a named value in the text format of a Schedule or Write.
type field struct {
	name  string
	value any // pointer to the struct field
}

// fields returns the schedule's fields in the order in which String prints them. String always prints the first
// three and omits the others if they are zero.
func (s *Schedule) fields() []field {
	return []field{
		{"seed", &s.Seed}, {"nodes", &s.Nodes}, {"for", &s.For}, {"sentinel", &s.Sentinel}, {"maxttl", &s.MaxTTL},
		{"keepinfos", &s.KeepInfos}, {"doubled", &s.Doubled}, {"busy", &s.Busy}, {"dialonly", &s.DialOnly},
		{"zones", &s.Zones}, {"unlabeled", &s.Unlabeled},
	}
}

// fields returns the write's fields in the order in which String prints them. String always prints the first four
// and omits the others if they are zero.
func (w *Write) fields() []field {
	all := []field{{"at", &w.At}, {"node", &w.Node}, {"key", &w.Key}}
	if !w.Delete {
		all = append(all, field{"ttl", &w.TTL}, field{"size", &w.Size}, field{"age", &w.Age})
	}
	return all
}

// format returns "name value" for each field. numRequired is the number of leading fields that are always included.
// Later fields are omitted if their value is zero.
func format(fields []field, numRequired int) (parts []string) {
	for i, f := range fields {
		if v := reflect.ValueOf(f.value).Elem(); i < numRequired || !v.IsZero() {
			parts = append(parts, fmt.Sprint(f.name, " ", v))
		}
	}
	return parts
}

// parsePairs parses text as alternating names and values, and stores each value in the field with that name.
func parsePairs(text []string, fields []field) error {
	if len(text)%2 != 0 {
		return fmt.Errorf("%q has no value", text[len(text)-1])
	}
	for pair := range slices.Chunk(text, 2) {
		i := slices.IndexFunc(fields, func(f field) bool { return f.name == pair[0] })
		if i < 0 {
			return fmt.Errorf("%s: unknown name", pair[0])
		}
		var err error
		switch v := fields[i].value.(type) {
		case *string:
			*v = pair[1]
		case *int:
			*v, err = strconv.Atoi(pair[1])
		case *uint64:
			*v, err = strconv.ParseUint(pair[1], 10, 64)
		case *bool:
			*v, err = strconv.ParseBool(pair[1])
		case *time.Duration:
			*v, err = time.ParseDuration(pair[1])
		}
		if err != nil {
			return fmt.Errorf("%s: %w", pair[0], err)
		}
	}
	return nil
}

// Limits that keep a schedule small enough to simulate.
const (
	maxNodes = 10_000
	maxFor   = 24 * time.Hour
	maxSize  = 1 << 20
)

func (s *Schedule) check() error {
	var errs []error
	wrong := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if s.Nodes < 1 || s.Nodes > maxNodes {
		wrong("%d nodes, want 1 to %d", s.Nodes, maxNodes)
	}
	if s.For < 0 || s.For > maxFor || s.Sentinel < 0 || s.MaxTTL < 0 {
		wrong("for %v, sentinel %v, maxttl %v: none may be negative, and for must be at most %v", s.For, s.Sentinel, s.MaxTTL, maxFor)
	}
	if s.Busy != 0 && s.Busy < time.Millisecond {
		wrong("busy %v, want at least 1ms", s.Busy)
	}
	if s.Doubled < 0 || s.Doubled > s.Nodes {
		wrong("doubled %d, want 0 to %d", s.Doubled, s.Nodes)
	}
	if s.DialOnly < 0 || s.DialOnly >= max(s.Nodes, 1) {
		wrong("dialonly %d, want 0 to %d", s.DialOnly, s.Nodes-1)
	}
	if s.Zones < 0 {
		wrong("zones %d, want 0 or more", s.Zones)
	}
	if s.Unlabeled < 0 || s.Unlabeled > s.Nodes {
		wrong("unlabeled %d, want 0 to %d", s.Unlabeled, s.Nodes)
	}
	for i := range s.Faults {
		f := &s.Faults[i]
		if err := f.Check(s.Nodes); err != nil {
			errs = append(errs, err)
		} else if !slices.Contains(allowed, f.Kind) {
			wrong("%v: sim.Swarm does not support this kind of fault", f)
		}
	}
	for i := range s.Writes {
		if w := &s.Writes[i]; w.At < 0 || w.TTL < 0 || w.Age < 0 || w.Size < 0 ||
			w.Size > maxSize || w.Node < 0 || w.Node >= s.Nodes || w.Key == "" {
			wrong("%v: a value is out of range or the key is empty", w)
		}
	}
	return errors.Join(errs...)
}
