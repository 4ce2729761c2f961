package config

import (
	"encoding/csv"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// duration is the value of a flag: a time.Duration that may have days and weeks. Declare such a flag with
// Flags().Var((*duration)(&d), name, usage).
type Duration time.Duration

var _ pflag.Value = (*Duration)(nil)

func (d *Duration) Set(text string) (err error) {
	*(*time.Duration)(d), err = api.ParseDuration(text)
	return err
}

func (d *Duration) String() string {
	if *d == 0 {
		return "0" // which --help leaves out
	}
	return time.Duration(*d).String()
}

func (d *Duration) Type() string { return "duration" }

// size is the value of a flag: a number of bytes, such as 4MiB. MB and M mean the same as MiB.
type size int

var _ pflag.Value = (*size)(nil)

func (s *size) Set(text string) error {
	number := strings.TrimRight(strings.ToUpper(text), "IB ")
	unit := 1
	for i, letter := range "KMG" {
		if rest, ok := strings.CutSuffix(number, string(letter)); ok {
			number, unit = rest, 1<<(10*(i+1))
		}
	}
	n, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if bytes := n * float64(unit); err == nil && bytes >= 0 && bytes <= math.MaxInt32 {
		*s = size(bytes)
		return nil
	}
	return fmt.Errorf("%q is no size: write one such as 512KiB or 4MiB", text)
}

func (s *size) String() string { return strconv.Itoa(int(*s)) }

func (s *size) Type() string { return "size" }

// count is the value of a flag: a whole number. Zeros before it do not make it octal.
type Count int

var _ pflag.Value = (*Count)(nil)

func (c *Count) Set(text string) error {
	n, err := strconv.ParseInt(text, 10, strconv.IntSize)
	if err != nil {
		n, err = strconv.ParseInt(text, 0, strconv.IntSize) // such as 1_000
	}
	*c = Count(n)
	return err
}

func (c *Count) String() string { return strconv.Itoa(int(*c)) }

func (c *Count) Type() string { return "int" }

// list is the value of a flag that takes several texts, with commas or line breaks between them. Quotation
// marks around a text allow commas in it.
type list []string

var _ pflag.Value = (*list)(nil)

// Set adds texts to those of earlier flags. It ignores the space around each, and empty ones.
func (l *list) Set(text string) error {
	r := csv.NewReader(strings.NewReader(text))
	r.FieldsPerRecord = -1 // any number in a line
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
