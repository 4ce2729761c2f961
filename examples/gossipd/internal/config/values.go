package config

import (
	"encoding/csv"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// Duration is a [pflag.Value] for a time.Duration that also accepts days and weeks. Declare such a flag with
//
//	flags.Var((*Duration)(&d), name, usage)
type Duration time.Duration

var _ pflag.Value = (*Duration)(nil)

func (d *Duration) Set(text string) (err error) {
	*(*time.Duration)(d), err = api.ParseDuration(text)
	return err
}

func (d *Duration) String() string {
	if *d == 0 {
		return "0" // pflag omits a default of "0" from the help text, but would print "0s"
	}
	return time.Duration(*d).String()
}

func (d *Duration) Type() string { return "duration" }

// size is a [pflag.Value] for a number of bytes, such as 4MiB. All units are binary: MB and M also mean MiB.
type size int64

var _ pflag.Value = (*size)(nil)

func (s *size) Set(text string) error {
	number := strings.TrimRight(strings.ToUpper(text), "IB ")
	unit := int64(1)
	for i, letter := range "KMGT" {
		if rest, ok := strings.CutSuffix(number, string(letter)); ok {
			number, unit = rest, 1<<(10*(i+1))
		}
	}
	n, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if bytes := n * float64(unit); err == nil && bytes >= 0 && bytes <= 1<<50 {
		*s = size(bytes)
		return nil
	}
	return fmt.Errorf("invalid size %q: use a value such as 512KiB or 4MiB", text)
}

func (s *size) String() string { return strconv.FormatInt(int64(*s), 10) }

func (s *size) Type() string { return "size" }

// Count is a [pflag.Value] for an integer. Unlike pflag's own integer flags, it does not treat a leading zero as an
// octal prefix.
type Count int

var _ pflag.Value = (*Count)(nil)

func (c *Count) Set(text string) error {
	n, err := strconv.ParseInt(text, 10, strconv.IntSize)
	if err != nil {
		n, err = strconv.ParseInt(text, 0, strconv.IntSize) // also accept Go syntax, such as 1_000
	}
	*c = Count(n)
	return err
}

func (c *Count) String() string { return strconv.Itoa(int(*c)) }

func (c *Count) Type() string { return "int" }

// list is a [pflag.Value] for strings separated by commas or newlines. An item may contain commas if it is enclosed
// in double quotes.
type list []string

var _ pflag.Value = (*list)(nil)

// Set appends the items in text to the list, so the flag can be repeated. It trims whitespace and skips empty
// items.
func (l *list) Set(text string) error {
	r := csv.NewReader(strings.NewReader(text))
	r.FieldsPerRecord = -1 // lines may have different numbers of items
	lines, err := r.ReadAll()
	for _, line := range lines {
		for _, item := range line {
			if item = strings.TrimSpace(item); item != "" {
				*l = append(*l, item)
			}
		}
	}
	return err
}

func (l *list) String() string { return strings.Join(*l, ",") }

func (l *list) Type() string { return "list" }
