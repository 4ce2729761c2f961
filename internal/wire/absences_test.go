package wire_test

import (
	"encoding/hex"
	"errors"
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/internal/wire"
)

// absencesFrame sets the fields that package gossippb treats as unknown.
func absencesFrame() *wire.Frame {
	return &wire.Frame{
		Infos: []wire.Info{{Body: wire.Body{Node: 1, Seq: 2, ExposedSince: 9}.With("a", "")}},
		Absences: &wire.Absences{Seq: 1, Ack: 2, Floor: 3, List: []wire.Absence{
			{Node: 4, Incarnation: 5, To: 6, IsShared: true},
			{Node: 7, Incarnation: 8, HasEnded: true, IsFinal: true},
		}},
	}
}

// Stores hold these bytes too, so the encoding must not change.
func TestAbsences(t *testing.T) {
	const want = "2a140a0161120f0a051d43beb7e82001880102f00109" + "a2021a080110021803" + "22080804100518063001" + "22080807100820012801"
	f := absencesFrame()
	b := encode(f)
	if got := hex.EncodeToString(b); got != want {
		t.Errorf("the frame is encoded as %s, want %s", got, want)
	}
	request := new(gossippb.Request)
	if err := request.Unmarshal(b); err != nil {
		t.Fatal(err)
	}
	relayed, err := proto.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range [][]byte{b, relayed} {
		f.Size = len(b)
		if got, err := wire.Decode(b, wide); err != nil || !reflect.DeepEqual(got, f) {
			t.Errorf("Decode(%x) = %+v, %v, want %+v", b, got, err, f)
		}
	}
}

func TestBadAbsences(t *testing.T) {
	good := wire.AppendAbsences(nil, absencesFrame().Absences)
	for _, tt := range []struct {
		name  string
		frame []byte
		items int
		want  error
	}{
		{"too many", good, 1, wire.ErrTooLarge},
		{"two sections", wire.AppendAbsences(good, new(wire.Absences)), 2, wire.ErrMalformed},
		{"no node", wire.AppendAbsences(nil, &wire.Absences{List: []wire.Absence{{To: 1}}}), 2, wire.ErrMalformed},
	} {
		if _, err := wire.Decode(tt.frame, wire.Limits{Frame: 1 << 10, Items: tt.items}); !errors.Is(err, tt.want) {
			t.Errorf("%s: Decode returns %v, want %v", tt.name, err, tt.want)
		}
	}
}
