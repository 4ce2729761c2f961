package cmptest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/proto"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/calls"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/gossippb"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/gossip/ratelimit"
	"github.com/grapevine-go/grapevine/gossiptest"
	"github.com/grapevine-go/grapevine/gossiptest/fault"
	"github.com/grapevine-go/grapevine/gossiptest/gossipfake"
	"github.com/grapevine-go/grapevine/internal/equal"
	"github.com/grapevine-go/grapevine/resolver"
	"github.com/grapevine-go/grapevine/storage/filestore"
	"github.com/grapevine-go/grapevine/transport"
)

// roots holds values whose types, together with the types of their parts, include all that have an Equal method or that
// InfoOptions treats specially. go-cmp compares all other types field by field.
var roots = []any{
	gossip.Status{}, gossip.Explanation{}, gossip.KeyInfo[string]{}, gossip.KeyEvent[string]{}, gossip.RefusedError{},
	gossip.EncodeError{}, gossip.DecodeError{}, gossip.BulkError{}, members.Event{}, calls.Counts{}, calls.QueryError{},
	events.Event[string]{}, events.Gap{}, resolver.LookupError{}, filestore.DamagedError{}, gossiptest.Operation{}, fault.Aim{},
	new(gossippb.Request), new(gossippb.Response), new(gossippb.NodeDescriptor), new(gossippb.SystemConfig),
}

// ignored holds the fields that the documentation of InfoOptions says it ignores.
var ignored = strings.Fields(`gossip.Info.Stamp gossip.Info.Expires gossip.Info.Hops gossip.Info.Age gossip.Info.Known
	gossip.Info.Own gossip.Info.Announced gossip.Event.Replay gossip.Event.Dropped gossip.Explanation.Pending
	gossip.Explanation.Peer gossip.Explanation.Taken gossip.Explanation.Delay members.Member.Since`)

func typeName(t reflect.Type) string { return typeArguments.ReplaceAllString(t.String(), "") }

// reachableTypes returns the struct types in roots, by name.
func reachableTypes() map[string]reflect.Type {
	all := make(map[string]reflect.Type)
	var visit func(reflect.Type)
	visit = func(t reflect.Type) {
		switch t.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			visit(t.Elem())
		case reflect.Struct:
			if all[typeName(t)] == nil && strings.HasPrefix(t.PkgPath(), module) {
				all[typeName(t)] = t
				for field := range t.Fields() {
					if field.IsExported() {
						visit(field.Type)
					}
				}
			}
		}
	}
	for _, v := range roots {
		visit(reflect.TypeOf(v))
	}
	return all
}

// hiddenStates returns values that differ only in their unexported fields, for each type that has any, except messages.
func hiddenStates(t *testing.T) map[string][]any {
	var positions []any
	synctest.Test(t, func(t *testing.T) {
		n := gossiptest.StartNode(t, nil, grapevine.Config{})
		for _, topic := range []string{"a", "a", "b"} {
			if err := n.Publish(t.Context(), topic, nil, nil); err != nil {
				t.Fatal(err)
			}
			p, err := events.For(n.Gossip).Position(topic)
			if err != nil {
				t.Fatal(err)
			}
			positions = append(positions, p)
			time.Sleep(time.Second)
		}
	})
	var aims []any
	for seed := uint64(0); len(aims) < 3; seed++ {
		for _, a := range (fault.Chaos{Profile: fault.Realistic}).Aims(3, seed) {
			aims = append(aims, a)
		}
	}
	addr := transport.MakeAddr("tcp", "a:1")
	return map[string][]any{
		"transport.Addr":  {addr, transport.MakeAddr("udp", "a:1"), transport.MakeAddr("tcp", "a:2"), addr.WithServerName("a")},
		"members.Member":  {members.Member{}.WithMeta([]byte("a")), members.Member{}.WithMeta([]byte("b")), members.Member{}},
		"events.Position": append(positions, events.Position{}),
		"events.Event": {events.MakeEvent(1, ""), events.MakeEvent(1, "a"), events.MakeGap[string](events.Gap{}),
			events.MakeGap[string](events.Gap{Count: 1}), events.MakeGap[string](events.Gap{Err: io.EOF})},
		"fault.Aim": aims,
	}
}

// A filler gives every part of a value a content that is not zero. It counts the alternatives to these contents, and
// chooses one of them.
type filler struct {
	t      *testing.T
	hidden map[string][]any
	choice int // the alternative to choose, from 1; 0 means none

	count   int      // the alternatives so far
	path    []string // the fields that lead to the current part
	changed []string // the fields that lead to the chosen alternative, or nil
}

// pick returns 0 for the usual content of a part, or the number of one of its n alternatives.
func (f *filler) pick(n int) int {
	i := f.choice - f.count
	f.count += n
	if i < 1 || i > n {
		return 0
	}
	f.changed = append([]string{"value"}, f.path...)
	return i
}

var errLookalike = errors.New(io.EOF.Error())

// A comparableError lets go-cmp compare any error without options.
type comparableError struct{ error }

func (e comparableError) Equal(other comparableError) bool { return equal.Errors(e.error, other.error) }

func (f *filler) fill(v reflect.Value) {
	switch t := v.Type(); {
	case t == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(1, int64(f.pick(1)))))
	case t == reflect.TypeFor[error]():
		i := f.pick(3)
		err := []error{fmt.Errorf("a: %w", io.EOF), fmt.Errorf("b: %w", io.EOF), fmt.Errorf("a: %w", errLookalike), nil}[i]
		if withErrors[f.path[len(f.path)-1]] != nil && err != nil {
			err = comparableError{err} // TestErrorsInValues checks the errors that the API puts there
		}
		v.Set(reflect.ValueOf(&err).Elem())
	case t.Kind() == reflect.Interface:
		v.Set(reflect.ValueOf([]int{f.pick(1)}))
	case t.Kind() == reflect.Bool:
		v.SetBool(f.pick(1) == 0)
	case t.Kind() == reflect.String:
		v.SetString(fmt.Sprint(f.pick(1)))
	case v.CanInt(), v.CanUint(), v.CanFloat():
		v.Set(reflect.ValueOf(1 + f.pick(1)).Convert(t))
	case t.Kind() == reflect.Struct:
		f.fillStruct(v)
	case t.Kind() == reflect.Array:
		f.fill(v.Index(v.Len() - 1))
	case len(f.path) > 1 && t.Implements(reflect.TypeFor[proto.Message]()): // nested messages are tested as their own types
	case f.pick(1) == 1: // leaves a pointer, slice or map nil
	case t.Kind() == reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
		f.fill(v.Elem())
	case t.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(t, 1, 1))
		f.fill(v.Index(0))
	case t.Kind() == reflect.Map:
		key, elem := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
		f.fill(key)
		f.fill(elem)
		v.Set(reflect.MakeMap(t))
		v.SetMapIndex(key, elem)
	default:
		f.t.Fatalf("cannot fill %v at %v", t, f.path)
	}
}

func (f *filler) fillStruct(v reflect.Value) {
	t := v.Type()
	states := f.hidden[typeName(t)]
	if states != nil {
		v.Set(reflect.ValueOf(states[f.pick(len(states)-1)]))
	}
	for i := range t.NumField() {
		if t.Field(i).IsExported() {
			f.path = append(f.path, typeName(t)+"."+t.Field(i).Name)
			f.fill(v.Field(i))
			f.path = f.path[:len(f.path)-1]
		} else if _, isMessage := v.Addr().Interface().(proto.Message); states == nil && !isMessage {
			f.t.Fatalf("%v has unexported fields: add it to hiddenStates", t)
		}
	}
}

// TestEveryDifferenceIsNoticed changes each part of each value in turn.
func TestEveryDifferenceIsNoticed(t *testing.T) {
	hidden, opts := hiddenStates(t), gossiptest.InfoOptions()
	for name, typ := range reachableTypes() {
		build := func(choice int) (any, *filler) {
			f, v := &filler{t: t, hidden: hidden, choice: choice}, reflect.New(typ)
			f.fill(v.Elem())
			return v.Interface(), f
		}
		base, f := build(0)
		same, _ := build(0)
		if diff := cmp.Diff(base, same) + cmp.Diff(base, same, opts); diff != "" {
			t.Errorf("%s differs from its copy:\n%s", name, diff)
		}
		for choice := 1; choice <= f.count; choice++ {
			other, f := build(choice)
			if cmp.Equal(base, other) {
				t.Errorf("%s: go-cmp misses a difference in %v", name, f.changed)
			}
			want := slices.ContainsFunc(f.changed, func(field string) bool { return slices.Contains(ignored, field) })
			if got := cmp.Equal(base, other, opts); got != want {
				t.Errorf("%s: after a change of %v, Equal with InfoOptions = %v, want %v", name, f.changed, got, want)
			}
		}
	}
}

// TestInfoOptionsLetOtherOptionsApply checks that an Equal method does not disable the options that a test combines with
// InfoOptions, in any type whose fields go-cmp could compare by itself.
func TestInfoOptionsLetOtherOptionsApply(t *testing.T) {
	hidden, opts := hiddenStates(t), gossiptest.InfoOptions()
	for name, typ := range reachableTypes() {
		if slices.ContainsFunc(reflect.VisibleFields(typ), func(f reflect.StructField) bool { return !f.IsExported() }) {
			continue
		}
		base := reflect.New(typ)
		(&filler{t: t, hidden: hidden}).fill(base.Elem())
		for i := range typ.NumField() {
			field := typ.Field(i)
			with := func(value reflect.Value) any {
				v := reflect.New(typ)
				v.Elem().Set(base.Elem())
				v.Elem().Field(i).Set(value)
				return v.Interface()
			}
			if !cmp.Equal(base.Interface(), with(reflect.Zero(field.Type)), opts, cmpopts.IgnoreFields(base.Elem().Interface(), field.Name)) {
				t.Errorf("IgnoreFields does not apply to %s.%s", name, field.Name)
			}
			if field.Type != reflect.TypeFor[error]() {
				continue
			}
			for _, err := range []error{fmt.Errorf("a: %w", io.EOF), &calls.Error{Err: io.EOF}, errorList{io.EOF}} {
				cause, got := with(reflect.ValueOf(io.EOF)), with(reflect.ValueOf(err))
				if !cmp.Equal(got, with(reflect.ValueOf(err)), opts) || cmp.Equal(got, cause, opts) {
					t.Errorf("%s.%s: a %T differs from itself, or equals its cause", name, field.Name, err)
				}
				// EquateErrors compares a struct that is itself an error as a whole, so pass the struct and not the pointer.
				elem := func(p any) any { return reflect.ValueOf(p).Elem().Interface() }
				for _, want := range []any{cause, with(reflect.ValueOf(cmpopts.AnyError))} {
					if !cmp.Equal(elem(want), elem(got), opts, cmpopts.EquateErrors()) {
						t.Errorf("EquateErrors does not apply to a %T in %s.%s", err, name, field.Name)
					}
				}
			}
		}
	}
}

// An errorList is an error on which == panics.
type errorList []error

func (errorList) Error() string     { return "several errors" }
func (l errorList) Unwrap() []error { return l }

var errDisk = errors.New("disk full")

// withErrors holds the fields of type error in structs without an Equal method. Each function makes the API return such
// a struct with the field set.
var withErrors = map[string]func(t *testing.T) any{
	"gossip.Status.StoreError": func(t *testing.T) any {
		n := gossiptest.NewNode(t, &gossiptest.NodeOptions{Configure: func(c *gossip.Config) {
			c.KeepInfos = []string{"k"}
			c.Store = &gossipfake.Store{PutFunc: func(context.Context, string, []byte) error { return errDisk }}
		}})
		time.Sleep(time.Second)
		return n.Status()
	},
	"gossip.Status.AddressError": func(t *testing.T) any {
		network := gossiptest.NewNetwork(nil, nil)
		gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network})
		gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network})
		n := gossiptest.NewNode(t, &gossiptest.NodeOptions{Network: network, Configure: func(c *gossip.Config) {
			c.Transport = &gossipfake.Transport{Base: c.Transport, AddrFunc: func() transport.Addr { return transport.MakeAddr("mem", "nobody") }}
		}})
		time.Sleep(2 * time.Minute)
		return n.Status()
	},
	"gossip.KeyInfo.Err": func(t *testing.T) any {
		n, key := undecodable(t)
		return maps.Collect(key.ReadFamily(n))["a"]
	},
	"gossip.KeyEvent.Err": func(t *testing.T) any {
		n, key := undecodable(t)
		changes, err := key.For("a").Follow(t.Context(), n, nil)
		if err != nil {
			t.Fatal(err)
		}
		for e := range changes {
			return e
		}
		return nil
	},
	"gossip.RefusedEntry.Err": func(t *testing.T) any {
		err := gossiptest.NewNode(t, nil).AddInfos(t.Context(), maps.All(map[string]gossip.Info{"": {}}))
		refusal, ok := errors.AsType[*gossip.BulkError](err)
		if !ok {
			t.Fatalf("AddInfos() = %v, want a BulkError", err)
		}
		return refusal.Refused[0]
	},
	"ratelimit.Stats.Err": func(t *testing.T) any {
		l, err := ratelimit.New(gossiptest.NewNode(t, nil).Gossip, "api", 1, time.Second)
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
		return l.Stats()
	},
	"gossiptest.StoreVerdict.Err": func(*testing.T) any { return gossiptest.StoreVerdict{Err: errDisk} },
}

// arbitraryErrors lists the fields of withErrors that can hold an error of any type, for which go-cmp needs InfoOptions or
// cmpopts.EquateErrors. Wrapping the error would break programs that use == or a type assertion on the field.
var arbitraryErrors = []string{
	"gossip.Status.StoreError", "gossip.RefusedEntry.Err", "gossiptest.StoreVerdict.Err", "ratelimit.Stats.Err",
}

// undecodable returns a node, and a family of keys whose member "a" has a value that cannot be decoded.
func undecodable(t *testing.T) (*gossiptest.Node, gossip.Key[int]) {
	n, key := gossiptest.NewNode(t, nil), gossip.NewKey("k", gossip.JSON[int](), nil)
	if err := n.Put(t.Context(), key.For("a").String(), []byte("{"), nil); err != nil {
		t.Fatal(err)
	}
	return n, key
}

// TestErrorsInValues checks that go-cmp can compare the errors that the API puts into structs, and that an expectation
// can still name their cause.
func TestErrorsInValues(t *testing.T) {
	for name, get := range withErrors {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				got := get(t)
				field := name[strings.LastIndexByte(name, '.')+1:]
				cause, _ := reflect.ValueOf(got).FieldByName(field).Interface().(error)
				if cause == nil {
					t.Fatalf("the field is nil in %+v", got)
				}
				for errors.Unwrap(cause) != nil {
					cause = errors.Unwrap(cause)
				}
				with := func(err error) any {
					v := reflect.New(reflect.TypeOf(got)).Elem()
					v.Set(reflect.ValueOf(got))
					v.FieldByName(field).Set(reflect.ValueOf(err))
					return v.Interface()
				}
				for _, opts := range []cmp.Options{nil, {gossiptest.InfoOptions()}} {
					if diff := cmp.Diff(with(cause), got, opts, cmpopts.EquateErrors()); diff != "" {
						t.Errorf("EquateErrors does not apply:\n%s", diff)
					}
					if slices.Contains(arbitraryErrors, name) && opts == nil {
						opts = append(opts, cmpopts.EquateErrors())
					}
					if diff := cmp.Diff(got, got, opts); diff != "" {
						t.Errorf("the value differs from itself:\n%s", diff)
					}
					if cmp.Diff(with(errLookalike), got, opts) == "" {
						t.Error("the value equals one with another error")
					}
				}
			})
		})
	}
}
