package wire

import "cmp"

// Absences is a part of the sender's list of the members that may return with old data, or the acknowledgment of such a part.
// Rule G15 in docs/internals/protocol.md describes the list. Package gossippb has no message for it, because only nodes with
// [CapAbsences] exchange it.
type Absences struct {
	Seq uint64 // field 1: the sender's version of its list up to which this part is complete, or 0 in a mere acknowledgment
	Ack uint64 // field 2: the Seq of the last part that the sender has received, or 0

	// Floor, field 3, is the wall time in Unix nanoseconds up to which unnamed members may hold values, or 0 if it is not known.
	Floor int64

	List []Absence // field 4, repeated
}

// An Absence says that one run of a member has gone missing.
type Absence struct {
	Run // fields 1 and 2

	// To, field 3, is the wall time in Unix nanoseconds up to which the member may hold values. Together with Run it identifies
	// the absence.
	To int64

	HasEnded bool // field 4: the member has returned, and has persisted what it had missed
	IsFinal  bool // field 5: the run persisted no entries and has left in good order, which ends all of its absences
}

// AppendAbsences appends a.
func AppendAbsences(b []byte, a *Absences) []byte {
	b, at := begin(b, frameAbsences)
	b = appendUint(b, absencesSeq, a.Seq)
	b = appendUint(b, absencesAck, a.Ack)
	b = appendUint(b, absencesFloor, uint64(a.Floor))
	for _, x := range a.List {
		b = appendIntegers(b, absencesList, x.Node, x.Incarnation, uint64(x.To), bit(x.HasEnded), bit(x.IsFinal))
	}
	return end(b, at)
}

func bit(is bool) uint64 {
	if is {
		return 1
	}
	return 0
}

// decodeAbsences decodes p into a, whose list may have up to maxItems elements.
func decodeAbsences(p []byte, a *Absences, maxItems int) error {
	r := reader{b: p}
	for r.next() {
		switch r.tag {
		case absencesSeq:
			a.Seq = r.v
		case absencesAck:
			a.Ack = r.v
		case absencesFloor:
			a.Floor = int64(r.v)
		case absencesList:
			if len(a.List) >= maxItems {
				return tooLarge("number of absences", len(a.List)+1, maxItems)
			}
			var v integers
			if err := cmp.Or(v.decode(r.bytes()), needIncarnation(v[1], v[2])); err != nil {
				return err
			}
			a.List = append(a.List, Absence{Run{v[1], v[2]}, int64(v[3]), v[4] != 0, v[5] != 0})
		}
	}
	return r.err
}
