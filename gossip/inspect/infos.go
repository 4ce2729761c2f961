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
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/internal/syskeys"
)

const (
	maxInfos   = 100      // maximum number of entries per page of search results
	maxPreview = 200      // maximum bytes of each value shown in search results
	maxValue   = 64 << 10 // maximum bytes of the value shown for a single entry
	maxDump    = 1 << 10  // maximum bytes of a binary value shown as a hex dump
	maxJSON    = 1 << 20  // maximum bytes of WriteInfosAsJSON output read to decode one entry
)

// An infoList is one page of search results. It is the response of infos.json.
type infoList struct {
	Query string `json:"query"`
	List  []info `json:"infos"`
	After string `json:"after"` // the page starts after this key
	More  bool   `json:"more"`  // another page follows the last key in List
	// Partial is true if there were too many entries to search for Query as a substring. List then holds only keys
	// that begin with Query.
	Partial bool `json:"partial"`
}

// Last returns the key after which the next page starts, or "" if this is the last page.
func (l *infoList) Last() string {
	if !l.More || len(l.List) == 0 {
		return ""
	}
	return l.List[len(l.List)-1].Key
}

// An info is an entry as the page and the JSON present it. Its value may be truncated or hidden.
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

	Announced bool `json:"announced,omitempty"` // see gossip.Info.Announced
}

type value struct {
	Hidden bool   `json:"hidden,omitempty"` // the client may not see the value; all other fields are zero
	Size   int    `json:"size"`             // size of the whole value, in bytes
	Text   string `json:"text,omitempty"`   // the value, if it is printable; otherwise Bytes holds the value
	Bytes  []byte `json:"raw_bytes,omitempty"`
	Cut    bool   `json:"cut,omitempty"` // Text or Bytes is truncated

	// Decoded is the value as GetInfosAsJSON decodes it, or the value itself if it is a JSON object or array. It is
	// set only when a single entry is requested.
	Decoded any `json:"decoded,omitempty"`

	Summary string `json:"-"` // name and address, if the value is a node descriptor
}

// An explanation is an entry together with the details from Gossip.Explain. It is the response of info.json.
type explanation struct {
	info
	Pending     bool          `json:"pending"` // the entry is a local write that is still queued
	Incarnation uint64        `json:"incarnation"`
	Seq         uint64        `json:"seq"`
	From        gossip.NodeID `json:"from,omitempty"` // the peer that delivered the entry, or 0 if unknown
	FromName    string        `json:"from_name,omitempty"`
	Taken       *time.Time    `json:"taken,omitempty"`
	Delay       float64       `json:"delay_seconds"`

	ttl time.Duration
}

// systemKeys lists, in sorted order, the prefixes of the keys that the gossip library itself writes.
var systemKeys = [...]string{gossip.KeyBarredPrefix + ":", gossip.KeyClusterID, "duplicate:", "network-uptime",
	gossip.KeyNodeIDPrefix + ":", gossip.KeySentinel, gossip.KeySuspectPrefix + ":", events.KeyPrefix}

func isSystemKey(key string) bool {
	return syskeys.IsReserved(key) || strings.HasPrefix(key, gossip.KeyBarredPrefix+":") || events.IsKey(key)
}

func isApplicationKey(key string) bool { return !isSystemKey(key) }

func isAnyKey(string) bool { return true }

// search returns one page of the entries whose keys contain query, ignoring case and surrounding spaces, and are
// accepted by filter. It scans only the given key prefixes, which must be sorted. lastKey is the last key of the previous page, or "" for the first
// page.
func (h *handler) search(query, lastKey string, filter func(key string) bool, prefixes ...string) infoList {
	list := infoList{Query: query, After: lastKey, List: []info{}}
	query = strings.TrimSpace(query) // a phone's keyboard adds a space after a word
	lower := strings.ToLower(query)
	add := func(prefix, from string, partial *bool) {
		for key, i := range h.scan(prefix, from, partial) {
			if key <= lastKey && lastKey != "" || !strings.Contains(strings.ToLower(key), lower) || !filter(key) {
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
	// If there was too much data for a substring search, fall back to a prefix search. The scan above always starts
	// at the first key, so either all pages of a search fall back or none does.
	if list.Partial {
		list.List, list.More = list.List[:0], false
		add(query, lastKey, &list.More)
	}
	return list
}

func (h *handler) info(key string, i gossip.Info, limit int) info {
	shown := info{Key: key, Value: h.value(key, i.Value, limit), Origin: i.NodeID,
		Name: h.g.NodeName(i.NodeID), Own: i.Own, Hops: i.Hops, Age: i.Age.Seconds(), Stamp: i.Stamp, Announced: i.Announced}
	if _, is := syskeys.ParseNode(key, gossip.KeyNodeIDPrefix+":"); is && !shown.Value.Hidden {
		d := syskeys.DecodeDescriptor(i.Value)
		name, addr := d.GetName(), d.GetAddress().GetAddress() // a dial-only node has no address
		shown.Value.Summary = name + addr
		if name != "" && addr != "" {
			shown.Value.Summary = name + " at " + addr
		}
	}
	if !i.Expires.IsZero() && i.Expires.Year() < 10_000 { // encoding/json rejects years after 9999
		shown.Expires = &i.Expires
	}
	return shown
}

// explain returns the live entry under key. If there is no such entry, the error wraps gossip.ErrNotFound.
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

// fields returns the form values that prefill the edit form for e. It returns nil if the form cannot reproduce the
// value exactly, because it is hidden, truncated or binary, or contains a carriage return. It also returns nil for an
// announced entry, because the form would write an ordinary entry, which would outlast the announcement.
func (e *explanation) fields() url.Values {
	if v := e.Value; e.Announced || v.Hidden || v.Cut || v.Text == "" && v.Size > 0 || strings.Contains(v.Text, "\r") {
		return nil
	}
	form := url.Values{"value": {e.Value.Text}}
	if e.ttl > 0 {
		form.Set("ttl", strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(e.ttl.String()))
	}
	return form
}

// value returns the first limit bytes of b for display. It returns no bytes if key matches Options.HideValues.
func (h *handler) value(key string, b []byte, limit int) value {
	for _, prefix := range h.opts.HideValues {
		if strings.HasPrefix(key, prefix) {
			return value{Hidden: true}
		}
	}
	v := value{Size: len(b), Cut: len(b) > limit}
	if v.Cut {
		b = b[:limit]
		for cut := 1; cut < utf8.UTFMax && cut < len(b); cut++ { // drop a final UTF-8 sequence that was cut short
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

// Preview returns the start of a text value as a single line.
func (v value) Preview() string {
	const most = 60
	text := v.Text
	if v.Cut { // the last grapheme cluster may be incomplete
		text = head(utf8.RuneCountInString(text)-1, text)
	}
	return readable(truncate(most, text, v.Cut))
}

// isText reports whether b is valid UTF-8 without control characters other than tabs and line breaks.
// GetInfosAsJSON uses the same definition.
func isText(b []byte) bool {
	return utf8.Valid(b) && !strings.ContainsFunc(string(b), func(r rune) bool {
		return unicode.IsControl(r) && r != '\t' && r != '\n' && r != '\r'
	})
}

// decode returns a JSON form of the entry under key, whose raw value is content. It prefers the decoded form that
// Gossip.GetInfosAsJSON shows, and falls back to content itself if content is a JSON object or array. Otherwise it
// returns nil. The caller must check that Options.HideValues does not hide the value.
func (h *handler) decode(key string, content []byte) any {
	var text firstBytes
	// WriteInfosAsJSON writes every entry whose key starts with the given key. An exact match sorts first, so only
	// the first entry of the output is needed.
	_ = h.g.WriteInfosAsJSON(&text, key)
	d := json.NewDecoder(&text.first)
	for range 3 {
		_, _ = d.Token() // skip the opening tokens: {"infos": {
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

// firstBytes is an io.Writer that keeps the first maxJSON bytes and then fails with io.ErrShortWrite.
type firstBytes struct{ first bytes.Buffer }

func (b *firstBytes) Write(p []byte) (int, error) {
	n, _ := b.first.Write(p[:min(len(p), maxJSON-b.first.Len())]) // writing to a bytes.Buffer cannot fail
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
	// Undo the HTML escaping of encoding/json, because the template escapes the text again. The first replacement
	// maps an escaped backslash to itself, so that a literal backslash followed by "u003c" is left alone.
	return strings.NewReplacer(`\\`, `\\`, `\u003c`, "<", `\u003e`, ">", `\u0026`, "&").Replace(string(text))
}

// Hex returns a hex dump of the first maxDump bytes of the value.
func (v value) Hex() string { return hex.Dump(v.Bytes[:min(len(v.Bytes), maxDump)]) }

// IsDumpCut reports whether the page shows the value as a hex dump that omits its end.
func (v value) IsDumpCut() bool { return len(v.Bytes) > maxDump && v.Decoded == nil && v.Summary == "" }
