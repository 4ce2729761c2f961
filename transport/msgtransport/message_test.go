package msgtransport

import (
	"bytes"
	"encoding/hex"
	"math"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

var sameMessage = cmp.Options{cmp.AllowUnexported(message{}, end{}), cmpopts.EquateEmpty()}

// goldenMessages returns the messages of testdata/messages.txt by their names.
func goldenMessages(t testing.TB) map[string][]byte {
	text, err := os.ReadFile("testdata/messages.txt")
	if err != nil {
		t.Fatal(err)
	}
	messages := make(map[string][]byte)
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 0 && fields[0] != "#" {
			if messages[fields[0]], err = hex.DecodeString(strings.Join(fields[1:], "")); err != nil {
				t.Fatal(err)
			}
		}
	}
	return messages
}

func TestGoldenMessages(t *testing.T) {
	session, a, b := end{0x0102030405060708, 1}, end{0x0102030405060708, 2}, end{0xf1f2f3f4f5f6f7f8, 300}
	lobbyA, lobbyB := end{run: a.run}, end{run: b.run}
	nameA, nameB := []byte("a"), []byte("node-B")
	want := map[string]message{
		"ping":   {kind: kindPing, to: session, from: session, name: nameA, stamp: 1000},
		"open":   {kind: kindOpen, from: a, name: nameA, stamp: 2000, limit: 32768},
		"answer": {kind: kindAck, to: a, from: b, name: nameB, stamp: 1e6, echo: 2000, delay: 5, limit: 32768},
		"data": {
			kind: kindData, isUrgent: true, to: b, from: a, name: nameA,
			stamp: 4000, echo: 1e6, delay: 20, seq: 3, ack: 1, limit: 32780, payload: []byte("\x00\xffhi"),
		},
		"gaps":  {kind: kindAck, to: a, from: b, name: nameB, stamp: 1e6 + 1, echo: 4000, ack: 1, held: 1<<63 | 1<<2, limit: 32768},
		"close": {kind: kindClose, to: b, from: a, name: nameA, stamp: 5000, echo: 1e6 + 1, ack: 1, limit: 32780},
		"reset": {kind: kindReset, to: a, from: b, name: nameB},

		"beacon":  {kind: kindPing, from: lobbyA, name: nameA},
		"call":    {kind: kindPing, isUrgent: true, from: lobbyA, name: nameA},
		"hidden":  {kind: kindPing, isUrgent: true, isHidden: true, from: lobbyA, name: nameA},
		"trial":   {kind: kindPing, isHidden: true, from: lobbyA, name: nameA, stamp: 1},
		"check":   {kind: kindAck, to: lobbyB, from: lobbyA, name: nameA},
		"checked": {kind: kindReset, to: lobbyA, from: lobbyB, name: nameB},
		"called":  {kind: kindReset, isListening: true, to: lobbyA, from: lobbyB, name: nameB},
	}

	got := make(map[string]message)
	for name, data := range goldenMessages(t) {
		var m message
		if err := m.decode(data); err != nil {
			t.Errorf("decode %s: %v", name, err)
		}
		got[name] = m
		if encoded := m.encode(); !bytes.Equal(encoded, data) {
			t.Errorf("%s is encoded as %x, want %x", name, encoded, data)
		}
		for n := range len(data) {
			if err := new(message).decode(data[:n]); err == nil {
				t.Errorf("the first %d bytes of %s were decoded", n, name)
			}
		}
	}
	if diff := cmp.Diff(want, got, sameMessage); diff != "" {
		t.Errorf("decoded messages (-want +got):\n%s", diff)
	}
}

func TestMaxHeader(t *testing.T) {
	m := message{name: make([]byte, maxName)}
	for _, n := range m.numbers() {
		*n = math.MaxUint64
	}
	if got := len(m.encode()); got != maxHeader {
		t.Errorf("the longest header has %d bytes, want %d", got, maxHeader)
	}
}

func FuzzDecode(f *testing.F) {
	for _, data := range goldenMessages(f) {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var m, again message
		if m.decode(data) != nil {
			return
		}
		if len(m.name) == 0 || len(m.name) > 64 || bytes.ContainsAny(m.name, "\x00\n .*>#+/$'\"") {
			t.Errorf("decoded the name %q, which is not safe in a subject or topic", m.name)
		}
		if err := again.decode(m.encode()); err != nil || !cmp.Equal(m, again, sameMessage) {
			t.Errorf("%+v is decoded again as %+v, %v", m, again, err)
		}
	})
}
