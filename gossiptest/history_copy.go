package gossiptest

// This file makes the deep copies that a History records. General libraries for that either skip unexported fields, or also copy
// the pointers whose identity is their meaning, such as sentinel errors.

import (
	"reflect"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/grapevine-go/grapevine"
	"github.com/grapevine-go/grapevine/gossip"
)

// deepCopy returns a copy of v that later changes of v do not affect. [History.Do] lists the parts that the two share.
func deepCopy[T any](v T) (result T) {
	copies{}.assign(reflect.ValueOf(&result).Elem(), reflect.ValueOf(&v).Elem())
	return result
}

// copies maps each pointer, map and slice that has been copied to its copy, so that cycles end and keep their shape.
type copies map[original]reflect.Value

type original struct {
	typ    reflect.Type
	addr   unsafe.Pointer
	length int // of a slice
}

// assign sets dst, which must be zero, to a deep copy of src. Both must be addressable.
func (c copies) assign(dst, src reflect.Value) {
	t := src.Type()
	if t == reflect.TypeFor[sync.Mutex]() || t == reflect.TypeFor[sync.RWMutex]() {
		return // a copy of a locked mutex would stay locked
	}
	if isShared(src) {
		dst.Set(src)
		return
	}
	switch t.Kind() {
	case reflect.Struct:
		// A pointer may lead into the middle of another value, as the last element of a container/list does.
		c[original{typ: reflect.PointerTo(t), addr: src.Addr().UnsafePointer()}] = dst.Addr()
		for i := range t.NumField() {
			c.assign(openField(dst, i), openField(src, i))
		}
	case reflect.Array:
		c.assignElements(dst, src)
	case reflect.Interface:
		if !src.IsNil() {
			dst.Set(c.of(src.Elem()))
		}
	case reflect.Pointer, reflect.Map, reflect.Slice:
		if !src.IsNil() {
			c.assignReference(dst, src)
		}
	default:
		dst.Set(src)
	}
}

// assignReference is assign for a pointer, map or slice that is not nil.
func (c copies) assignReference(dst, src reflect.Value) {
	t := src.Type()
	key := original{typ: t, addr: src.UnsafePointer()}
	if t.Kind() == reflect.Slice {
		key.length = src.Len()
	}
	if earlier, ok := c[key]; ok {
		dst.Set(earlier)
		return
	}
	c[key] = dst
	switch t.Kind() {
	case reflect.Pointer:
		dst.Set(reflect.New(t.Elem()))
		c.assign(dst.Elem(), src.Elem())
	case reflect.Map:
		dst.Set(reflect.MakeMapWithSize(t, src.Len()))
		for k, v := range src.Seq2() {
			dst.SetMapIndex(k, c.of(v)) // a copy of a pointer would be another key
		}
	case reflect.Slice:
		dst.Set(reflect.MakeSlice(t, src.Len(), src.Len()))
		c.assignElements(dst, src)
	}
}

func (c copies) assignElements(dst, src reflect.Value) {
	if src.Type().Elem().Kind() == reflect.Uint8 {
		reflect.Copy(dst, src)
		return
	}
	for i := range src.Len() {
		c.assign(dst.Index(i), src.Index(i))
	}
}

// of returns a deep copy of v, which need not be addressable.
func (c copies) of(v reflect.Value) reflect.Value {
	dst, src := reflect.New(v.Type()).Elem(), reflect.New(v.Type()).Elem()
	src.Set(v)
	c.assign(dst, src)
	return dst
}

// openField returns the i'th field of the addressable struct v, in a form that can be read and set even if it is unexported.
func openField(v reflect.Value, i int) reflect.Value {
	f := v.Field(i)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
}

// isShared reports whether a deep copy of v would mean something else than v, or would copy a running system.
func isShared(v reflect.Value) bool {
	t := v.Type()
	if t.Implements(reflect.TypeFor[error]()) && v.Comparable() { // errors.Is compares such errors with ==
		return true
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch t {
	case reflect.TypeFor[time.Location](), reflect.TypeFor[Sim](), reflect.TypeFor[Host](), reflect.TypeFor[gossip.Gossip](),
		reflect.TypeFor[grapevine.Node]():
		return true
	}
	if t.Kind() != reflect.Struct {
		return false
	}
	switch t.PkgPath() {
	case "context", "os", "reflect", "testing", "unique": // a netip.Addr holds a unique.Handle
		return true
	}
	return strings.HasPrefix(t.PkgPath(), "google.golang.org/protobuf/internal/") // the descriptors behind a message
}
