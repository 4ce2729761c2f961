package inspect

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/url"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

const (
	maxInfos   = 100      // in a list
	maxPreview = 200      // bytes of a value in a list
	maxValue   = 64 << 10 // bytes of the value of one info
	maxDump    = 1 << 10  // bytes shown in hexadecimal
	maxJSON    = 1 << 20  // bytes of an info as JSON, decoded, with its value
)

type infoList struct {
	Query   string `json:"query"`
	List    []info `json:"infos"`
	After   string `json:"after"`   // the list has keys behind this one
	More    bool   `json:"more"`    // there are more than List has: ask for those after its last key
	Partial bool   `json:"partial"` // too much data to read all: only keys that begin with Query
}

// Last returns the last key of the list if there are more, else "".
func (l *infoList) Last() string {
	if !l.More || len(l.List) == 0 {
		return ""
	}
	return l.List[len(l.List)-1].Key
}

// info is an info without its value, or with the beginning of it.
type info struct {
	Key     string        `json:"key"`
	Value   value         `json:"value"`
	Origin  gossip.NodeID `json:"origin"`
	Name    string        `json:"origin_name,omitempty"`
	Own     bool          `json:"own"`
	Hops    int           `json:"hops"`
	Age     float64       `json:"age_seconds"`
	Stamp   time.Time     `json:"stamp"`
	Expires *time.Time    `json:"expires,omitempty"`
}

type value struct {
	Hidden bool   `json:"hidden,omitempty"` // the other fields are zero
	Size   int    `json:"size"`             // in bytes
	Text   string `json:"text,omitempty"`   // if the value is text
	Bytes  []byte `json:"raw_bytes,omitempty"`
	Cut    bool   `json:"cut,omitempty"` // Text or Bytes is the beginning of the value

	// Decoded is what the value stands for, as in GetInfosAsJSON, or the value itself if it is
	// JSON. Only info.json has it.
	Decoded any `json:"decoded,omitempty"`

	Summary string `json:"-"` // of a node descriptor, for one line
}

// explanation is an info with what Gossip.Explain knows about it.
type explanation struct {
	info
	Pending     bool          `json:"pending"` // this node is still processing its own write
	Incarnation uint64        `json:"incarnation"`
	Seq         uint64        `json:"seq"`
	From        gossip.NodeID `json:"from,omitempty"` // peer that has sent it; 0: not known
	FromName    string        `json:"from_name,omitempty"`
	Taken       *time.Time    `json:"taken,omitempty"`
	Delay       float64       `json:"delay_seconds"`

	ttl time.Duration
}

// networkKeys begin the keys that the network itself uses.
var networkKeys = [...]string{gossip.KeyBarredPrefix + ":", gossip.KeyClusterID, "duplicate:", "network-uptime",
	gossip.KeyNodeIDPrefix + ":", gossip.KeySentinel, gossip.KeySuspectPrefix + ":"}

func isNetworkKey(key string) bool {
	return syskeys.IsReserved(key) || strings.HasPrefix(key, gossip.KeyBarredPrefix+":")
}

func isProgramKey(key string) bool { return !isNetworkKey(key) }

func isKey(string) bool { return true }

// search lists the infos whose keys contain query, in any case, and are such that has returns true. The keys
// begin with one of some sorted prefixes. The list starts behind the key after.
func (h *handler) search(query, after string, has func(key string) bool, prefixes ...string) infoList {
	list := infoList{Query: query, After: after, List: []info{}}
	lower := strings.ToLower(query)
	add := func(prefix, from string, partial *bool) {
		for key, i := range h.scan(prefix, from, partial) {
			if key <= after && after != "" || !strings.Contains(strings.ToLower(key), lower) || !has(key) {
				continue
			}
			if len(list.List) == maxInfos {
				list.More = true
				return
			}
			list.List = append(list.List, h.info(key, i, maxPreview))
		}
	}
	for _, prefix := range prefixes {
		if !list.More {
			add(prefix, "", &list.Partial)
		}
	}
	if list.Partial { // from the start, so that all pages are alike
		list.List, list.More = list.List[:0], false
		add(query, after, &list.More)
	}
	return list
}

func (h *handler) info(key string, i gossip.Info, limit int) info {
	shown := info{Key: key, Value: h.value(key, i.Value, limit), Origin: i.NodeID,
		Name: h.g.NodeName(i.NodeID), Own: i.Own, Hops: i.Hops, Age: i.Age.Seconds(), Stamp: i.Stamp}
	if _, is := syskeys.ParseNode(key, gossip.KeyNodeIDPrefix+":"); is && !shown.Value.Hidden {
		d := syskeys.DecodeDescriptor(i.Value)
		shown.Value.Summary = strings.TrimPrefix(d.GetName()+" at "+d.GetAddress().GetAddress(), " at ")
	}
	if !i.Expires.IsZero() && i.Expires.Year() < 10_000 { // later years are no JSON
		shown.Expires = &i.Expires
	}
	return shown
}

// explain returns the live info under key. The error wraps gossip.ErrNotFound.
func (h *handler) explain(key string) (explanation, error) {
	e, err := h.g.Explain(key)
	if err != nil {
		return explanation{}, err
	}
	shown := explanation{info: h.info(key, e.Info, maxValue), Pending: e.Pending, Incarnation: e.Incarnation,
		Seq: e.Seq, From: e.Peer.NodeID, FromName: e.Peer.Name, Delay: e.Delay.Seconds(), ttl: e.Info.TTL}
	if !e.Pending {
		shown.Taken = &e.Taken
	}
	if !shown.Value.Hidden {
		shown.Value.Decoded = h.decode(key, e.Info.Value)
	}
	return shown, nil
}

// fields returns e as the form that writes it has it, or nil if the form cannot have the value.
func (e *explanation) fields() url.Values {
	if v := e.Value; v.Hidden || v.Cut || v.Text == "" && v.Size > 0 || strings.Contains(v.Text, "\r") {
		return nil
	}
	form := url.Values{"key": {e.Key}, "value": {e.Value.Text}}
	if e.ttl > 0 {
		form.Set("ttl", strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(e.ttl.String()))
	}
	return form
}

// value returns at most limit bytes of b, unless the values of key are hidden.
func (h *handler) value(key string, b []byte, limit int) value {
	for _, prefix := range h.opts.HideValues {
		if strings.HasPrefix(key, prefix) {
			return value{Hidden: true}
		}
	}
	v := value{Size: len(b), Cut: len(b) > limit}
	if v.Cut {
		b = b[:limit]
		for cut := 1; cut < utf8.UTFMax && cut < len(b); cut++ { // the last character may be cut
			if start := len(b) - cut; utf8.RuneStart(b[start]) && !utf8.FullRune(b[start:]) {
				b = b[:start]
				break
			}
		}
	}
	if isText(b) {
		v.Text = string(b)
	} else {
		v.Bytes = b
	}
	return v
}

// isText reports whether b is text as GetInfosAsJSON defines it.
func isText(b []byte) bool {
	return utf8.Valid(b) && !strings.ContainsFunc(string(b), func(r rune) bool {
		return unicode.IsControl(r) && r != '\t' && r != '\n' && r != '\r'
	})
}

// decode returns the value under key as Gossip.GetInfosAsJSON decodes it, or nil. The value must
// not be hidden.
func (h *handler) decode(key string, content []byte) any {
	var text firstBytes
	_ = h.g.WriteInfosAsJSON(&text, key) // this key comes first, then those that begin with it
	d := json.NewDecoder(&text.first)
	for range 3 {
		_, _ = d.Token() // {"infos": {
	}
	if first, err := d.Token(); err == nil && first == key {
		var shown struct {
			Value struct{ Decoded json.RawMessage }
		}
		if d.Decode(&shown) == nil && len(shown.Value.Decoded) > 0 && len(shown.Value.Decoded) <= maxValue {
			return shown.Value.Decoded
		}
	}
	if len(content) > 0 && len(content) <= maxValue && strings.ContainsRune("{[", rune(content[0])) &&
		json.Valid(content) {
		return json.RawMessage(content)
	}
	return nil
}

// firstBytes keeps the first bytes that are written, and refuses the rest.
type firstBytes struct{ first bytes.Buffer }

func (b *firstBytes) Write(p []byte) (int, error) {
	n, _ := b.first.Write(p[:min(len(p), maxJSON-b.first.Len())]) // never fails
	if n < len(p) {
		return n, io.ErrShortWrite
	}
	return n, nil
}

// DecodedText returns Decoded as indented JSON.
func (v value) DecodedText() string {
	text, err := json.MarshalIndent(v.Decoded, "", "  ")
	if v.Decoded == nil || err != nil {
		return ""
	}
	// Package encoding/json escapes what HTML needs escaped. The first pair skips escaped backslashes.
	return strings.NewReplacer(`\\`, `\\`, `\u003c`, "<", `\u003e`, ">", `\u0026`, "&").Replace(string(text))
}

// Hex returns the first bytes as a dump.
func (v value) Hex() string { return hex.Dump(v.Bytes[:min(len(v.Bytes), maxDump)]) }
