package config

import (
	"cmp"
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
	w, err := parseSize(text)
	if err == nil {
		*s = w.bytes()
	}
	return err
}

func (s *size) String() string { return strconv.FormatInt(int64(*s), 10) }

func (s *size) Type() string { return "size" }

// A writtenSize is a size as the user wrote it.
type writtenSize struct {
	number float64
	unit   int64 // in bytes; 0 if the unit was omitted
}

func (w writtenSize) bytes() size { return size(w.number * float64(cmp.Or(w.unit, 1))) }

func parseSize(text string) (w writtenSize, err error) {
	upper := strings.ToUpper(strings.TrimSpace(text))
	number := strings.TrimRight(upper, "IB ")
	if number != upper {
		w.unit = 1
	}
	for i, letter := range "KMGT" {
		if rest, ok := strings.CutSuffix(number, string(letter)); ok {
			number, w.unit = rest, 1<<(10*(i+1))
		}
	}
	w.number, err = strconv.ParseFloat(strings.TrimSpace(number), 64)
	if err == nil && w.number >= 0 && w.number*float64(cmp.Or(w.unit, 1)) <= 1<<50 {
		return w, nil
	}
	return writtenSize{}, fmt.Errorf("invalid size %q: use a value such as 512KiB or 4MiB", text)
}

// A sizeFlag is a size that also records how it was written, so that a missing unit can be reported.
type sizeFlag struct {
	*size
	name    string
	written map[string]writtenSize // by the name of the flag
}

func (f sizeFlag) Set(text string) error {
	w, err := parseSize(text)
	if err == nil {
		*f.size, f.written[f.name] = w.bytes(), w
	}
	return err
}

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
