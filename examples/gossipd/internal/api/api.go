package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/gossip"
)

const (
	Host     = "gossipd" // host name in requests to the control API, wherever that listens
	MaxValue = 64 << 20  // bytes: the largest limit that a node may have
)

const DefaultTimeout = 10 * time.Second // for acknowledgements

// defaultVersion is older than all other writes. So a default loses to them on every node, in whatever order
// they arrive.
var DefaultVersion = time.Unix(1, 0)

var ErrNotFound = errors.New("no such key")

// failure is the body of a response that has another status than 200.
type Failure struct {
	Error string `json:"error"`
}

type Info struct {
	Event     string    `json:"event,omitempty"` // of a watch: added, updated, deleted, expired or replayed
	Time      time.Time `json:"time,omitzero"`   // of that event
	Key       string    `json:"key"`
	Text      string    `json:"text,omitempty"`               // the value, if it is UTF-8
	RawBytes  []byte    `json:"raw_bytes"`                    // the value in base64
	NodeID    uint64    `json:"node_id"`                      // of the node that wrote it
	Node      string    `json:"node,omitempty"`               // its name
	NodeIDStr uint64    `json:"node_id_str,string,omitempty"` // jq and JavaScript round NodeID
	Written   time.Time `json:"written"`
	Expires   time.Time `json:"expires,omitzero"` // left out: never
}

type Explanation struct {
	Info
	Hops  int       `json:"hops"`           // links crossed; 0: written here
	Peer  string    `json:"peer,omitempty"` // that sent it
	Taken time.Time `json:"taken,omitzero"` // when it came
}

// written is the response to a write. It echoes the acknowledgements, so that a client can detect an older
// gossipd, which ignores parameters that it does not know.
type Written struct {
	Stored   bool `json:"stored,omitempty"`   // the write is on the disk of this node
	Replicas int  `json:"replicas,omitempty"` // at least this many linked peers hold the write
}

type Deletion struct {
	Written
	Deleted int `json:"deleted"`
}

// imported counts what has become of the infos in a backup.
type Imported struct {
	Written int `json:"written"` // also counts those that were there already
	Newer   int `json:"newer"`   // changed since, and left so
	Deleted int `json:"deleted"` // deleted since, and left so
	Expired int `json:"expired"` // passed over

	// Forgotten counts written keys that are older than --tombstone-ttl and were missing from a non-empty
	// cluster. They may have been deleted, because an import overrides deletions of that age.
	Forgotten int `json:"forgotten,omitempty"`

	NoEnd bool `json:"no_end,omitempty"` // the last line of a backup is missing
}

func (i Imported) String() string {
	return fmt.Sprintf("written: %d, newer ones that stayed: %d, deleted since: %d, expired: %d",
		i.Written, i.Newer, i.Deleted, i.Expired)
}

type Member struct {
	Event     string    `json:"event,omitempty"` // of a watch: joined, suspected, failed, ...
	NodeID    uint64    `json:"node_id"`
	NodeIDStr uint64    `json:"node_id_str,string,omitempty"`
	Name      string    `json:"name,omitempty"`
	Address   string    `json:"address"`
	State     string    `json:"state"` // alive, suspect, failed or left; in a list, also barred
	Since     time.Time `json:"since"`
}

// forgotten is the answer about a member that is still on the list, and goes by itself.
type Forgotten struct {
	State       string    `json:"state,omitempty"` // left, or failed long ago
	ListedUntil time.Time `json:"listed_until,omitzero"`
}

type Status struct {
	NodeID      uint64   `json:"node_id"`
	NodeIDStr   uint64   `json:"node_id_str,string,omitempty"`
	Name        string   `json:"name,omitempty"`
	Cluster     string   `json:"cluster"`
	Version     string   `json:"version,omitempty"` // of the gossipd that runs
	Ready       bool     `json:"ready"`             // it holds what its network held when it joined
	Reason      string   `json:"reason,omitempty"`  // why it is not ready
	Partitioned bool     `json:"partitioned"`       // it is cut off from others
	Links       []string `json:"links"`
	Failures    []string `json:"failures"`              // why it has no link
	StoreError  string   `json:"store_error,omitempty"` // why it cannot write to its --store
}

var longUnits = regexp.MustCompile(`([0-9.]+)([dw])`)

// parseDuration parses what time.ParseDuration does, and days and weeks of 24 and 168 hours.
func ParseDuration(text string) (time.Duration, error) {
	hours := longUnits.ReplaceAllStringFunc(strings.ReplaceAll(text, " ", ""), func(part string) string {
		n, err := strconv.ParseFloat(part[:len(part)-1], 64)
		if err != nil {
			return part
		}
		unit := map[byte]float64{'d': 24, 'w': 7 * 24}[part[len(part)-1]]
		return strconv.FormatFloat(n*unit, 'f', -1, 64) + "h"
	})
	d, err := time.ParseDuration(hours)
	if err != nil {
		return 0, fmt.Errorf("%q is no duration: write one such as 30s, 10m, 12h, 7d or 2w", text)
	}
	return d, nil
}

// durationOf returns a parameter such as 10m, or 0 if there is none.
func DurationParam(q url.Values, name string) (time.Duration, error) {
	if !q.Has(name) {
		return 0, nil
	}
	return ParseDuration(q.Get(name))
}

// readValue reads all of r, or returns an error if that is larger than a value may be.
func ReadValue(r io.Reader) ([]byte, error) {
	value, err := io.ReadAll(io.LimitReader(r, MaxValue+1))
	if len(value) > MaxValue {
		return nil, fmt.Errorf("%w: a value may have %d bytes", gossip.ErrTooLarge, MaxValue)
	}
	return value, err
}

// writeLine writes v as JSON in ASCII, which survives every editor and code page.
func WriteLine(w io.Writer, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	line := make([]byte, 0, len(text)+1)
	for _, r := range string(text) {
		if r < utf8.RuneSelf {
			line = append(line, byte(r))
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			line = fmt.Appendf(line, `\u%04x`, unit)
		}
	}
	_, err = w.Write(append(line, '\n'))
	return err
}

// plain quotes text that would break a table or change the terminal.
func Printable(s string) string {
	if s == "" || strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}
