package wire_test

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"flag"
	"os"
	"reflect"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine/internal/wire"
)

var rewrite = flag.Bool("rewrite", false, "write testdata/frames.json anew")

// vt is the set of methods that the vtprotobuf generator adds to each message.
type vt interface {
	MarshalVT() ([]byte, error)
	UnmarshalVT(b []byte) error
}

// TestWrite checks that both decoders of package gossippb can read what this package encodes.
func TestWrite(t *testing.T) {
	for _, s := range samples() {
		t.Run(s.name, func(t *testing.T) {
			got := s.message.ProtoReflect().New().Interface()
			if err := proto.Unmarshal(s.bytes, got); err != nil || !proto.Equal(got, s.message) {
				t.Errorf("proto.Unmarshal(%x) = %v, %v, want %v", s.bytes, got, err, s.message)
			}
			got = s.message.ProtoReflect().New().Interface()
			if err := got.(vt).UnmarshalVT(s.bytes); err != nil || !proto.Equal(got, s.message) {
				t.Errorf("UnmarshalVT(%x) = %v, %v, want %v", s.bytes, got, err, s.message)
			}
		})
	}
}

// TestRead decodes frames that were encoded by this package and by both encoders of package gossippb.
func TestRead(t *testing.T) {
	for _, s := range samples() {
		t.Run(s.name, func(t *testing.T) {
			checkDecode(t, s.bytes, s.frame)
			canonical, err := proto.MarshalOptions{Deterministic: true}.Marshal(s.message)
			if err != nil {
				t.Fatal(err)
			}
			checkDecode(t, canonical, s.frame)
			own, err := s.message.(interface{ Marshal() ([]byte, error) }).Marshal()
			if err != nil {
				t.Fatal(err)
			}
			checkDecode(t, own, s.frame)
		})
	}
}

// TestSamplesHaveEveryField checks that every field of Frame is set in at least one decoded sample. It fails if a
// new field is missing from Decode or from the samples.
func TestSamplesHaveEveryField(t *testing.T) {
	seen := map[string]bool{} // whether each field is set in some sample
	var note func(v reflect.Value)
	note = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Pointer:
			if !v.IsNil() {
				note(v.Elem())
			}
		case reflect.Slice:
			for i := range v.Len() {
				note(v.Index(i))
			}
		case reflect.Struct:
			for i := range v.NumField() {
				if f := v.Type().Field(i); f.IsExported() {
					name := v.Type().Name() + "." + f.Name
					seen[name] = seen[name] || !v.Field(i).IsZero()
					note(v.Field(i))
				}
			}
		}
	}
	for _, s := range samples() {
		f, err := wire.Decode(s.bytes, wide)
		if err != nil {
			t.Fatal(err)
		}
		note(reflect.ValueOf(f))
	}
	note(reflect.ValueOf(absencesFrame())) // see TestAbsences
	for _, name := range []string{"Limits.Items", "Limits.Twice", "Frame.Reassembled", "Frame.Scratch", "Fragment.Lost"} {
		delete(seen, name) // not sent on the wire
	}
	delete(seen, "Body.Unknown") // see TestUnknownFields
	for name, is := range seen { // order: every missing field is reported
		if !is {
			t.Errorf("no sample has %s after Decode", name)
		}
	}
}

// checkDecode decodes a frame and compares it with the expected one, both before and after overwriting the input
// bytes.
func checkDecode(t *testing.T, b []byte, want wire.Frame) {
	t.Helper()
	want.Size = len(b)
	b = bytes.Clone(b)
	got, err := wire.Decode(b, wide)
	clear(b)
	if err != nil || !reflect.DeepEqual(*got, want) {
		t.Errorf("Decode() = %+v, %v, want %+v", got, err, want)
	}
}

// TestVectors compares the bytes of frames with those in testdata/frames.json.
func TestVectors(t *testing.T) {
	const file = "testdata/frames.json"
	type vector struct {
		Name  string          `json:"name"`
		Type  string          `json:"type"`
		Hex   string          `json:"hex"`
		Frame json.RawMessage `json:"frame"`
	}
	var vectors []vector
	for _, s := range samples() {
		text, err := protojson.Marshal(s.message)
		if err != nil {
			t.Fatal(err)
		}
		vectors = append(vectors, vector{
			Name: s.name, Type: string(s.message.ProtoReflect().Descriptor().FullName()),
			Hex: hex.EncodeToString(s.bytes), Frame: text,
		})
	}
	got, err := json.MarshalIndent(vectors, "", "\t") // this also removes the random spaces that protojson adds
	if err != nil {
		t.Fatal(err)
	}
	got = append(got, '\n')
	if *rewrite {
		if err := os.WriteFile(file, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("the frames are encoded as\n%s\nwant, as in %s (-rewrite updates the file),\n%s", got, file, want)
	}
}
