// Package fault describes network and node faults as data, for use with the simulators in gossiptest.
//
// A [Fault] is a single fault with a start time and a duration, and a [Schedule] is a list of faults. A schedule
// can be generated at random ([Chaos]), saved and loaded as text or JSON, printed as a Go literal to paste into a
// test, and reduced to the faults that cause a failure ([Schedule.Shrink]).
package fault

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Fault is a temporary failure of some nodes or of the network. Nodes are numbered from 0.
type Fault struct {
	Kind   Kind          // determines which of the other fields are used
	At     time.Duration // start time, relative to the start of the simulation
	For    time.Duration // how long the fault lasts
	Nodes  []int         // the affected nodes
	To     []int         // the receiving nodes of a OneWay fault, or the far ends of a LinkRate or MTU fault
	Every  time.Duration // how long a flapping fault stays in each state
	Amount float64       // severity of the fault; the unit depends on Kind
}

// End returns the time at which the fault ends.
func (f *Fault) End() time.Duration { return f.At + f.For }

// Concerns reports whether node is in f.Nodes.
func (f *Fault) Concerns(node int) bool { return slices.Contains(f.Nodes, node) }

// Check validates the fault for a network with the given number of nodes. The error lists every problem found.
func (f *Fault) Check(nodes int) error {
	if !f.Kind.valid() {
		return fmt.Errorf("fault: unknown kind %d", uint8(f.Kind))
	}
	var errs []error
	wrong := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	s := &specs[f.Kind]
	if f.At < 0 || f.For < 0 {
		wrong("at and for must not be negative")
	}
	if s.instant && f.For != 0 {
		wrong("for %v, want 0", f.For)
	}
	if s.nodes && len(f.Nodes) == 0 {
		wrong("no nodes")
	}
	if s.to && len(f.To) == 0 {
		wrong("no receiving nodes (to)")
	}
	if s.every && f.Every <= 0 {
		wrong("every %v, want more than 0", f.Every)
	}
	for _, n := range slices.Concat(f.Nodes, f.To) {
		if n < 0 || n >= nodes {
			wrong("index out of range: node %d of %d", n, nodes)
		}
	}
	if s.max != 0 && !(f.Amount >= s.min && f.Amount <= s.max) {
		wrong("amount %v, want %v to %v", f.Amount, s.min, s.max)
	}
	if len(errs) > 0 {
		return fmt.Errorf("fault: %v: %w", f, errors.Join(errs...))
	}
	return nil
}

// String returns the fault as a line of text in the format that [Parse] accepts:
//
//	partition at 16.63s for 2.98s nodes 0,2
func (f Fault) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v at %v for %v", f.Kind, f.At, f.For)
	if len(f.Nodes) > 0 {
		b.WriteString(" nodes " + list(f.Nodes))
	}
	if len(f.To) > 0 {
		b.WriteString(" to " + list(f.To))
	}
	if f.Every != 0 {
		fmt.Fprintf(&b, " every %v", f.Every)
	}
	if f.Amount != 0 {
		fmt.Fprintf(&b, " amount %v", f.Amount)
	}
	return b.String()
}

func list(nodes []int) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(nodes), "[]"), " ", ",")
}

// GoString returns the fault as a Go literal. It implements the %#v verb.
func (f Fault) GoString() string {
	var b strings.Builder
	fmt.Fprintf(&b, "fault.Fault{Kind: fault.%s, At: %s", f.Kind.ident(), literal(f.At))
	if f.For != 0 {
		b.WriteString(", For: " + literal(f.For))
	}
	if len(f.Nodes) > 0 {
		fmt.Fprintf(&b, ", Nodes: %#v", f.Nodes)
	}
	if len(f.To) > 0 {
		fmt.Fprintf(&b, ", To: %#v", f.To)
	}
	if f.Every != 0 {
		b.WriteString(", Every: " + literal(f.Every))
	}
	if f.Amount != 0 {
		b.WriteString(", Amount: " + strconv.FormatFloat(f.Amount, 'g', -1, 64))
	}
	return b.String() + "}"
}

// ident returns the Go identifier of the constant k, such as "StoreSlow".
func (k Kind) ident() string {
	switch k {
	case OneWay:
		return "OneWay"
	case MTU:
		return "MTU"
	}
	var b strings.Builder
	for part := range strings.SplitSeq(k.String(), "-") {
		b.WriteString(strings.ToUpper(part[:1]) + part[1:])
	}
	return b.String()
}

// literal returns d as a Go expression, using the largest unit that divides it evenly.
func literal(d time.Duration) string {
	for _, u := range []struct {
		d    time.Duration
		name string
	}{{time.Hour, "Hour"}, {time.Minute, "Minute"}, {time.Second, "Second"},
		{time.Millisecond, "Millisecond"}, {time.Microsecond, "Microsecond"}} {
		if d != 0 && d%u.d == 0 {
			return fmt.Sprintf("%d*time.%s", d/u.d, u.name)
		}
	}
	return strconv.FormatInt(int64(d), 10)
}

// faultJSON is the JSON encoding of a Fault, in which durations are strings.
type faultJSON struct {
	Kind   Kind    `json:"kind"`
	At     string  `json:"at"`
	For    string  `json:"for"`
	Nodes  []int   `json:"nodes,omitempty"`
	To     []int   `json:"to,omitempty"`
	Every  string  `json:"every,omitempty"`
	Amount float64 `json:"amount,omitempty"`
}

// MarshalJSON encodes the fault as a JSON object. The keys are the field names in lower case, and durations are
// formatted by [time.Duration.String].
func (f Fault) MarshalJSON() ([]byte, error) {
	j := faultJSON{Kind: f.Kind, At: f.At.String(), For: f.For.String(), Nodes: f.Nodes, To: f.To, Amount: f.Amount}
	if f.Every != 0 {
		j.Every = f.Every.String()
	}
	return json.Marshal(j)
}

// UnmarshalJSON decodes the format that [Fault.MarshalJSON] produces.
func (f *Fault) UnmarshalJSON(data []byte) error {
	var j faultJSON
	if err := json.Unmarshal(data, &j); err != nil {
		return err
	}
	next := Fault{Kind: j.Kind, Nodes: j.Nodes, To: j.To, Amount: j.Amount}
	for _, d := range []struct {
		name, text string
		to         *time.Duration
	}{{"at", j.At, &next.At}, {"for", j.For, &next.For}, {"every", j.Every, &next.Every}} {
		if d.text == "" {
			continue
		}
		var err error
		if *d.to, err = time.ParseDuration(d.text); err != nil {
			return fmt.Errorf("fault: %s: %w", d.name, err)
		}
	}
	*f = next
	return nil
}
