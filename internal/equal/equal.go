// Package equal implements the Equal methods of public types that hold errors or values of unknown types.
//
// go-cmp panics at an unexported field unless its struct has an Equal method, and nearly every error has unexported
// fields. An Equal method has a price, however: go-cmp then no longer shows which field differs, and ignores options
// such as cmpopts.IgnoreFields. A large struct whose only obstacle is an error therefore has none.
package equal

import (
	"errors"
	"reflect"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/runtime/protoimpl"
)

// Errors reports whether a and b have the same contents and wrap the same sentinels. Two results of errors.New differ
// even if their texts are the same, because errors.Is tells them apart.
func Errors(a, b error) bool { return reflect.DeepEqual(a, b) && sameSentinels(a, b) }

// sameSentinels compares the sentinels in the trees of two errors that are deeply equal.
func sameSentinels(a, b error) bool {
	switch x := a.(type) {
	case interface{ Unwrap() error }:
		return isNil(a) || sameSentinels(x.Unwrap(), errors.Unwrap(b))
	case interface{ Unwrap() []error }:
		return isNil(a) || slices.EqualFunc(x.Unwrap(), b.(interface{ Unwrap() []error }).Unwrap(), sameSentinels)
	}
	return reflect.TypeOf(a) != reflect.TypeOf(errors.ErrUnsupported) || a == b
}

func isNil(err error) bool {
	v := reflect.ValueOf(err)
	return v.Kind() == reflect.Pointer && v.IsNil()
}

// Values reports whether a and b are equal. Like go-cmp, it uses the Equal methods of the values and of their parts.
// Unlike go-cmp, it never panics: it compares errors with [Errors], protobuf messages with proto.Equal, and other
// structs that have unexported fields with reflect.DeepEqual.
func Values(a, b any) bool {
	return visited{}.equal(reflect.ValueOf(a), reflect.ValueOf(b))
}

// visited holds the pairs of references that a comparison has followed, so that it ends even if there is a cycle.
type visited map[reference]bool

type reference struct {
	typ    reflect.Type
	a, b   uintptr
	length int // of a slice
}

// isRepeated records that two pointers, maps or slices are being compared, and reports whether they have been before.
func (seen visited) isRepeated(a, b reflect.Value, length int) bool {
	r := reference{a.Type(), a.Pointer(), b.Pointer(), length}
	repeated := seen[r]
	seen[r] = true
	return repeated
}

func (seen visited) equal(a, b reflect.Value) bool {
	if !a.IsValid() || !b.IsValid() || a.Type() != b.Type() {
		return !a.IsValid() && !b.IsValid()
	}
	switch a.Kind() {
	case reflect.Interface:
		return seen.equal(a.Elem(), b.Elem())
	case reflect.Pointer, reflect.Map, reflect.Slice:
		if a.IsNil() || b.IsNil() {
			return a.IsNil() == b.IsNil()
		}
	}
	if m := a.MethodByName("Equal"); m.IsValid() {
		if t := m.Type(); t.NumIn() == 1 && t.NumOut() == 1 && b.Type().AssignableTo(t.In(0)) && t.Out(0).Kind() == reflect.Bool {
			return m.Call([]reflect.Value{b})[0].Bool()
		}
	}
	switch x := a.Interface().(type) {
	case proto.Message:
		if isGenerated(a.Type()) {
			return proto.Equal(x, b.Interface().(proto.Message))
		}
	case error:
		return Errors(x, b.Interface().(error))
	case []byte:
		return string(x) == string(b.Bytes())
	}
	return seen.equalParts(a, b)
}

// isGenerated reports whether a type that implements proto.Message is a generated message. A struct that embeds a message
// also implements the interface, but proto.Equal would ignore its other fields.
func isGenerated(t reflect.Type) bool {
	return t.Kind() == reflect.Pointer && t.Elem().Kind() == reflect.Struct && t.Elem().NumField() > 0 &&
		t.Elem().Field(0).Type == reflect.TypeFor[protoimpl.MessageState]()
}

// equalParts compares the elements or fields of two values of the same type that are not nil.
func (seen visited) equalParts(a, b reflect.Value) bool {
	switch a.Kind() {
	case reflect.Pointer:
		return seen.isRepeated(a, b, 0) || seen.equal(a.Elem(), b.Elem())
	case reflect.Slice, reflect.Array:
		same := a.Len() == b.Len()
		if same && a.Kind() == reflect.Slice && seen.isRepeated(a, b, a.Len()) {
			return true
		}
		for i := 0; same && i < a.Len(); i++ {
			same = seen.equal(a.Index(i), b.Index(i))
		}
		return same
	case reflect.Map:
		same := a.Len() == b.Len()
		if same && seen.isRepeated(a, b, 0) {
			return true
		}
		for entry := a.MapRange(); same && entry.Next(); {
			same = seen.equal(entry.Value(), b.MapIndex(entry.Key()))
		}
		return same
	case reflect.Struct:
		for i := range a.NumField() {
			if !a.Type().Field(i).IsExported() {
				return reflect.DeepEqual(a.Interface(), b.Interface())
			}
		}
		for i := range a.NumField() {
			if !seen.equal(a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	}
	return reflect.DeepEqual(a.Interface(), b.Interface())
}
