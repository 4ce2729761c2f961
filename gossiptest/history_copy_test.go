package gossiptest

import (
	"container/list"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// A replica answers a read with its own map, a second before an acknowledged write reaches that map.
func TestHistoryCatchesStaleReadOfSharedMap(t *testing.T) {
	text := failing(t, func(s *Sim) {
		replica := map[string]bool{}
		h := NewHistory(s)
		h.Do(0, "add ann", func() (any, error) { return "ok", nil })
		h.Do(1, "list", func() (any, error) { return replica, nil })
		s.RunFor(time.Second)
		replica["ann"] = true
		h.Check(func(all []Operation) bool {
			return len(all) < 2 || all[1].Output == nil || all[1].Output.(map[string]bool)["ann"]
		})
	})
	if want := "contradict each other"; !strings.Contains(text, want) {
		t.Errorf("no %q in\n%s", want, text)
	}
}

type errorList []error

func (l errorList) Error() string   { return fmt.Sprint([]error(l)) }
func (l errorList) Unwrap() []error { return l }

func TestHistoryCopiesInputOutputAndError(t *testing.T) {
	RunSeeds(t, 1, func(s *Sim) {
		h := NewHistory(s)
		input, output, err := []int{1}, []int{2}, errorList{io.EOF}
		h.Do(0, input, func() (any, error) {
			input[0] = 0
			return output, nil
		})
		h.Do(0, nil, func() (any, error) { return nil, err })
		output[0], err[0] = 0, io.ErrClosedPipe
		h.Check(func(all []Operation) bool {
			if len(all) == 2 && (fmt.Sprint(all[0].Input, all[0].Output) != "[1] [2]" || all[1].Input != nil || !errors.Is(all[1].Err, io.EOF)) {
				s.Errorf("the history is %v, want the values as they were recorded", all)
			}
			return true
		})
	})
}

func TestDeepCopyIsIndependent(t *testing.T) {
	type inner struct{ bytes []byte }
	type outer struct {
		inner
		byName  map[string][]*inner
		boxed   any
		array   [1]*int
		at      *time.Time
		amount  *big.Int
		empty   []int
		missing map[int]int
	}
	build := func() *outer {
		return &outer{inner: inner{[]byte("a")}, byName: map[string][]*inner{"k": {{[]byte("b")}, nil}}, boxed: inner{[]byte("c")},
			array: [1]*int{new(int)}, at: new(time.Time), amount: big.NewInt(7), empty: []int{}, missing: nil}
	}
	v := build()
	got := deepCopy(v)
	v.bytes[0], v.byName["k"][0].bytes[0], v.boxed.(inner).bytes[0], *v.array[0], *v.at = 0, 0, 0, 1, time.Unix(1, 0)
	v.byName["new"] = nil
	v.amount.SetInt64(8)
	if want := build(); !reflect.DeepEqual(got, want) {
		t.Errorf("after changes of the original, the copy is %+v, want %+v", got, want)
	}

	message := wrapperspb.Bytes([]byte("a"))
	if _, err := proto.Marshal(message); err != nil { // makes the message refer to its descriptor
		t.Fatal(err)
	}
	copied := deepCopy(message)
	message.Value[0] = 0
	if want := wrapperspb.Bytes([]byte("a")); !proto.Equal(copied, want) {
		t.Errorf("the copy of a message is %v, want %v", copied, want)
	}
}

func TestDeepCopyKeepsCycles(t *testing.T) {
	type ring struct{ next *ring }
	r := new(ring)
	r.next = &ring{r}
	if got := deepCopy(r); got == r || got.next == got || got.next.next != got {
		t.Error("the copy of a ring of two is not a new ring of two")
	}

	m, s := map[int]any{}, []any{nil, 1}
	m[0], s[0] = m, s
	gotMap, gotSlice := deepCopy(m), deepCopy(s)
	gotMap[1], gotSlice[1] = 2, 2
	if len(m) != 1 || s[1] != 1 || gotMap[0].(map[int]any)[1] != 2 || gotSlice[0].([]any)[1] != 2 {
		t.Error("the copy of a map or slice that contains itself does not contain itself")
	}

	l := list.New()
	l.PushBack(1)
	if got := deepCopy(l).Front(); got == l.Front() || got.Value != 1 || got.Next() != nil {
		t.Errorf("the copy of a list of one element starts with %+v", got)
	}
}

func TestDeepCopyKeepsMeaning(t *testing.T) {
	type answer struct {
		err, wrapped error
		at           time.Time
		addr         netip.Addr
		typ          reflect.Type
		done         chan int
		host         *Host
	}
	v := answer{io.EOF, fmt.Errorf("read: %w", io.EOF), time.Now(), netip.MustParseAddr("192.0.2.1"), reflect.TypeFor[int](), make(chan int), new(Host)}
	if got := deepCopy(v); got != v {
		t.Errorf("deepCopy(%v) = %v, which is not equal to it", v, got)
	}

	key := new(int)
	if got := deepCopy(map[*int]bool{key: true}); !got[key] {
		t.Error("the copy of a map has other keys")
	}

	guarded := new(struct{ mu sync.Mutex })
	guarded.mu.Lock()
	if !deepCopy(guarded).mu.TryLock() {
		t.Error("the copy of a mutex is locked")
	}
}
