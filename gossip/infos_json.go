package gossip

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/internal/node/tasks"
)

type infoJSON struct {
	Value struct {
		RawBytes  []byte `json:"raw_bytes"`
		Checksum  uint32 `json:"checksum"`
		Timestamp struct {
			WallTime int64 `json:"wall_time"`
		} `json:"timestamp"`
		Text    string          `json:"text,omitempty"`
		Decoded json.RawMessage `json:"decoded,omitempty"`
	} `json:"value"`
	TTLStamp int64  `json:"ttl_stamp,omitempty"`
	Hops     int    `json:"hops"`
	NodeID   NodeID `json:"node_id"`
}

// GetInfosAsJSON returns all live infos as indented JSON, sorted by key:
//
//	{"infos": {key: {
//		"value": {"raw_bytes", "checksum", "timestamp": {"wall_time"}, "text", "decoded"},
//		"ttl_stamp", "hops", "node_id"}}}
//
// raw_bytes is in base64. checksum covers key and value. Times are in nanoseconds since 1970.
// ttl_stamp is left out if the info never expires, or after the year 2262.
//
// text is the value of an info that is text: UTF-8 without control characters other than tabs and line
// breaks. decoded is what the value stands for: node descriptors and the system config are decoded always,
// other values if [Key.ShowAsJSON] was called for their family. Protobuf messages are in their JSON mapping,
// with field names as in the .proto file. If a value does not decode, decoded is left out.
func (g *Gossip) GetInfosAsJSON() ([]byte, error) {
	var text bytes.Buffer
	if err := g.WriteInfosAsJSON(&text, ""); err != nil {
		return nil, err
	}
	return text.Bytes(), nil
}

// WriteInfosAsJSON writes the infos whose keys begin with prefix to w, in the format of
// [Gossip.GetInfosAsJSON]. It reads a few hundred infos at a time, as [Gossip.InfosAfter] does, and
// never holds all of them as text. If w returns an error, WriteInfosAsJSON returns that error, and
// w has received a part of the JSON.
func (g *Gossip) WriteInfosAsJSON(w io.Writer, prefix string) error {
	buffered := bufio.NewWriter(w)
	between := "{\n  \"infos\": {\n    "
	for key, info := range g.InfosAfter(prefix, "") {
		name, err := json.Marshal(key)
		var text []byte
		if err == nil {
			text, err = json.MarshalIndent(g.infoAsJSON(key, info), "    ", "  ")
		}
		if err == nil {
			_, err = fmt.Fprintf(buffered, "%s%s: %s", between, name, text)
		}
		if err != nil {
			return fmt.Errorf("write entries as JSON: %w", err)
		}
		between = ",\n    "
	}
	end := "\n  }\n}"
	if between[0] == '{' {
		end = "{\n  \"infos\": {}\n}"
	}
	_, _ = buffered.WriteString(end) // Flush returns the error, too
	if err := buffered.Flush(); err != nil {
		return fmt.Errorf("write entries as JSON: %w", err)
	}
	return nil
}

func (g *Gossip) infoAsJSON(key string, info Info) *infoJSON {
	j := new(infoJSON)
	j.Value.RawBytes = info.Value
	j.Value.Checksum = crc32.Update(crc32.ChecksumIEEE([]byte(key)), crc32.IEEETable, info.Value)
	j.Value.Timestamp.WallTime = info.Stamp.UnixNano()
	j.Value.Text = textOf(info.Value)
	j.Value.Decoded = g.decodedJSON(key, info)
	if !info.Expires.IsZero() && info.Expires.Before(time.Unix(0, math.MaxInt64)) {
		j.TTLStamp = info.Expires.UnixNano()
	}
	j.Hops, j.NodeID = info.Hops, info.NodeID
	return j
}

// textOf returns b if it is text, or else "".
func textOf(b []byte) string {
	notText := func(r rune) bool {
		return unicode.IsControl(r) && r != '\t' && r != '\n' && r != '\r'
	}
	if text := string(b); utf8.ValidString(text) && !strings.ContainsFunc(text, notText) {
		return text
	}
	return ""
}

// ShowAsJSON makes [Gossip.GetInfosAsJSON] of g show the values of k and its family decoded, as
// package encoding/json writes a T. Where the families of two keys overlap, the codec of the longer
// key counts. A second call for the same key replaces the codec of the first. The error wraps
// ErrConfig or ErrBadKey if k is declared wrongly.
func (k Key[T]) ShowAsJSON(g *Gossip) error {
	if err := k.check(g); err != nil {
		return fmt.Errorf("show %s as JSON: %w", quoted(k.name), err)
	}
	g.jsonDecoders.Store(k.name, decodeFunc(func(key string, info Info) (any, error) { return k.decode(key, info) }))
	return nil
}

type decodeFunc func(key string, info Info) (any, error)

// decoder returns the function that ShowAsJSON has set for key, or else for the smallest family that has one.
// It may return nil.
func (g *Gossip) decoder(key string) decodeFunc {
	for {
		if decode, ok := g.jsonDecoders.Load(key); ok {
			return decode.(decodeFunc)
		}
		end := strings.LastIndex(key, separator)
		if end < 0 {
			return nil
		}
		key = key[:end]
	}
}

// decodedJSON returns the decoded value of an info as JSON, or nil if there is none.
func (g *Gossip) decodedJSON(key string, info Info) json.RawMessage {
	decode := g.decoder(key)
	switch {
	case decode != nil:
	case key == KeySystemConfig:
		decode = systemConfigJSON
	case isDescriptor(key):
		decode = descriptorJSON
	default:
		return nil
	}
	info.Value = slices.Clone(info.Value) // raw_bytes stays as it is, whatever a codec does
	var text []byte
	err := tasks.Guard(func() error { // a codec, or a MarshalJSON, may panic
		v, err := decode(key, info)
		if err != nil {
			return err
		}
		if m, ok := v.(proto.Message); ok {
			text, err = protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
		} else {
			text, err = json.Marshal(v)
		}
		return err
	})
	if err != nil {
		return nil
	}
	return text
}

func descriptorJSON(_ string, info Info) (any, error) {
	desc := new(NodeDescriptor)
	err := proto.Unmarshal(info.Value, desc)
	desc.Forgets = false // as in GetNodeDescriptor
	return desc, err
}

// systemConfigJSON returns the keys and values of a system config. Unlike the JSON mapping of the
// message, it shows text as text.
func systemConfigJSON(_ string, info Info) (any, error) {
	cfg, err := decodeSystemConfig(info.Value)
	values := []any{}
	for _, kv := range cfg.GetValues() {
		values = append(values, map[string]any{
			"key": bytesJSON(kv.GetKey()), "value": bytesJSON(kv.GetValue().GetRawBytes()),
		})
	}
	return map[string]any{"values": values}, err
}

// bytesJSON shows bytes as the value of an info is shown.
func bytesJSON(b []byte) map[string]any {
	shown := map[string]any{"raw_bytes": append([]byte{}, b...)} // no bytes are "", not null
	if text := textOf(b); text != "" {
		shown["text"] = text
	}
	return shown
}
