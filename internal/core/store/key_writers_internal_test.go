package store

import (
	"math/rand/v2"
	"slices"
	"testing"
	"unsafe"

	"github.com/grapevine-go/grapevine/internal/wire"
)

func TestKeyFitsItsSizeClass(t *testing.T) {
	if size := unsafe.Sizeof(Key{}); size > 32 {
		t.Errorf("a Key takes %d bytes, want at most 32", size)
	}
}

// A writersModel lists the writers of a key without any regard for memory. Element 0 is the first writer, and may be zero.
type writersModel []writer

func (m writersModel) index(o *Origin) int {
	return slices.IndexFunc(m, func(w writer) bool { return w.seq != 0 && w.origin == o.Index })
}

func (m writersModel) add(o *Origin, seq uint64) writersModel {
	switch i := m.index(o); {
	case i >= 0:
		m[i].seq = max(m[i].seq, seq)
	case m[0].seq == 0:
		m[0] = writer{o.Index, seq}
	default:
		m = append(m, writer{o.Index, seq})
	}
	return m
}

func (m writersModel) remove(o *Origin) writersModel {
	switch i := m.index(o); {
	case i == 0:
		m[0] = writer{}
	case i > 0:
		m[i] = m[len(m)-1]
		m = m[:len(m)-1]
	}
	return m
}

// check compares the writers of k, a key of s, with m.
func (m writersModel) check(t *testing.T, s *Store, k *Key) {
	t.Helper()
	var got []writer
	for index, seq := range s.Writers(k) {
		got = append(got, writer{index, seq})
		if last := k.LastWrite(s.At(index)); last != seq {
			t.Errorf("LastWrite of origin %d = %d, want %d", index, last, seq)
		}
	}

	want := slices.DeleteFunc(slices.Clone(m), func(w writer) bool { return w.seq == 0 })
	if !slices.Equal(got, want) {
		t.Errorf("the writers are %v, want %v", got, want)
	}
	if got, want := k.hasLaterWriter(), len(m) > 1; got != want {
		t.Errorf("hasLaterWriter() = %t, want %t", got, want)
	}
	if len(want) == 1 && k.Record.isWrite(s.At(want[0].origin), want[0].seq) && k.listsWriters() {
		t.Error("the key lists a writer that its record implies")
	}
}

// TestWritersMatchModel applies random writes and stand-ins to one key, and drops origins. The key is stored or forwarded,
// and may have been restored from disk.
func TestWritersMatchModel(t *testing.T) {
	for seed := range uint64(1500) {
		s := New(1000)
		rng := rand.New(rand.NewPCG(seed, 1))
		model := writersModel{{}}
		nodes, steps := 1+seed%4, 16
		if seed%100 < 2 {
			nodes, steps = 2*manyWriters, 200
		}

		isForwarded := seed%5 == 0
		if seed%5 == 1 {
			s.PutStored(1, NewRecord(wire.Body{Stamp: wire.Stamp{Wall: -1}}.With("k", "")))
		}

		var k *Key
		for step := range steps {
			node := 1 + rng.Uint64N(nodes)
			o := s.Origin(node, 1)
			if o == nil {
				o = s.AddOrigin(node, 1)
			}
			body := wire.Body{Node: node, Seq: 1 + rng.Uint64N(8), Stamp: wire.Stamp{Wall: rng.Int64N(8)}}
			if rng.IntN(4) == 0 {
				body.State = wire.Tombstone // puts the key into a group
			}
			rec := NewRecord(body.With("k", ""))
			rec.Incarnation = 1

			switch choice := rng.IntN(8); {
			case choice < 3 && k != nil && s.CanDrop(o):
				model = model.remove(o)
				s.Drop(o)
			case isForwarded:
				model = model.add(o, rec.Seq)
				k, _ = s.PutForwarded(rec, o)
			case choice == 3 && k != nil:
				model = model.add(o, rec.Seq)
				s.PutStandin(k, o, rec.Seq)
			default:
				if choice == 4 && k != nil && CompareStamp(rec.Stamp(), k.Record.Stamp()) >= 0 {
					s.Disown(k)
				}
				model = model.add(o, rec.Seq)
				s.Put(s.Key("k"), 1, rec, o)
				k = s.Key("k")
			}

			model.check(t, s, k)
			if !isForwarded && step == steps-1 {
				simulated := New(1000)
				simulated.Begin(s.Snapshot(1), 0)
				model.check(t, simulated, simulated.Key("k"))
			}
			if t.Failed() {
				t.Fatalf("seed %d, step %d", seed, step)
			}
		}
	}

	for group, d := range sharedDetails {
		if d.usual.keyLabels != (keyLabels{uint8(group), false}) || d.takenOver.keyLabels != (keyLabels{uint8(group), true}) {
			t.Errorf("the shared details of group %d have been modified", group)
		}
	}
}
