package simhost

import (
	"fmt"
	"reflect"
	"testing"
)

func TestStepListBehavesLikeSlice(t *testing.T) {
	var list stepList
	var want []step
	for i := range 2*blockSteps + 1 {
		var s step
		s.Sum = uint64(i)
		list.add(s.Event)
		if i%5 > 0 {
			s.name = stepName{text: fmt.Sprint("task", i%7), value: "ab"[:i%3]}
			if i%2 > 0 {
				s.origin = origin{stack: []uintptr{uintptr(i)}, step: i}
			}
			list.nameLast(s.name, s.origin)
		}
		want = append(want, s)
	}
	for i := range want {
		if got := list.at(i); !reflect.DeepEqual(got, want[i]) {
			t.Fatalf("at(%d) = %+v, want %+v", i, got, want[i])
		}
	}
}
