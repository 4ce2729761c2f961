package events_test

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash/crc32"
	"testing"

	"github.com/grapevine-go/grapevine/gossip/events"
)

// positionV1 is the body of a position in version 1, with two senders. Programs store positions, so it must stay valid.
const positionV1 = "\x01\x07numbers\x80\x87\xb5\xc3\x03" + cursorOfNode1 + cursorOfNode2

const (
	cursorOfNode1 = "\x00\x00\x00\x00\x00\x00\x00\x01run-of-1incarnat\x2a\x80\x87\xb5\xc3\x03\x05"
	cursorOfNode2 = "\x00\x00\x00\x00\x00\x00\x00\x02run-of-2incarnat\x01\x80\x87\xb5\xc3\x03\x02"
)

// seal adds the checksum to body, and encodes the result.
func seal(body string) string {
	b := binary.BigEndian.AppendUint32([]byte(body), crc32.ChecksumIEEE([]byte(body)))
	return base64.RawURLEncoding.EncodeToString(b)
}

func TestPositionRoundTrip(t *testing.T) {
	for _, want := range []string{"", seal(positionV1)} {
		for _, text := range []string{want, want + "\r\n", "\ufeff " + want} {
			var p events.Position
			err := p.UnmarshalText([]byte(text))
			if got, _ := json.Marshal(p); err != nil || string(got) != `"`+want+`"` || p.IsZero() != (want == "") {
				t.Errorf("UnmarshalText(%q) gives %s, %v", text, got, err)
			}
		}
	}
}

func TestBadPosition(t *testing.T) {
	good := seal(positionV1)
	bad := []string{
		"not base64!", good + good, string(make([]byte, 2<<20)),
		seal(""), seal("\x02" + positionV1[1:]), seal("\x01\x03a:b\x00"), seal("\x01\x00\x00"),
		seal(positionV1 + cursorOfNode2), seal(positionV1[:len(positionV1)-1]),
		seal(positionV1[:len(positionV1)-1] + "\x08"),
	}
	for i := 1; i < len(good); i++ {
		bad = append(bad, good[:i], good[:i]+string(good[i]^1)+good[i+1:])
	}
	for _, text := range bad {
		var p events.Position
		if err := p.UnmarshalText([]byte(text)); !errors.Is(err, events.ErrBadPosition) || !p.IsZero() {
			t.Errorf("UnmarshalText(%.200q) = %v, want ErrBadPosition", text, err)
		}
	}
}

// FuzzPosition seals its input, so that the checksum does not shield the parser.
func FuzzPosition(f *testing.F) {
	f.Add(positionV1)
	f.Fuzz(func(t *testing.T, body string) {
		var p, again events.Position
		for _, text := range []string{body, seal(body)} {
			if err := p.UnmarshalText([]byte(text)); err != nil {
				if !errors.Is(err, events.ErrBadPosition) {
					t.Fatalf("UnmarshalText(%q) = %v, want ErrBadPosition", text, err)
				}
			} else if err := again.UnmarshalText([]byte(p.String())); err != nil || again.String() != p.String() {
				t.Fatalf("%q becomes %q and then %q, %v", text, p, again, err)
			}
		}
	})
}
