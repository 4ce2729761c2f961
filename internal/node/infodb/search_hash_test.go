package infodb_test

import (
	"hash/maphash"
	"reflect"
	"strings"

	"github.com/grapevine-go/grapevine/internal/core"
)

// hash identifies everything on which the further behavior of p depends, between two of its operations.
func (p *process) hash(seed maphash.Seed) uint64 {
	type summary struct {
		state, db, all, changed      uint64
		mustRewrite, hasDeletedIndex bool
	}
	return maphash.Comparable(seed, summary{
		state:           p.state.hash(seed),
		db:              hashValue(seed, reflect.ValueOf(p.db)),
		all:             hashRecords(seed, p.all),
		changed:         hashRecords(seed, p.changed),
		mustRewrite:     p.mustRewrite,
		hasDeletedIndex: p.store.hasDeletedIndex,
	})
}

func hashRecords(seed maphash.Seed, recs map[string]*core.Record) (sum uint64) {
	type summary struct {
		key, value  string
		stamp, born int64
		state       int
	}
	for key, rec := range recs {
		sum += maphash.Comparable(seed, summary{key, rec.Value(), rec.Stamp().Wall, rec.Born, int(rec.State)})
	}
	return sum
}

// hashValue hashes all that v refers to, apart from functions and the store. It uses reflection, so that it cannot miss a
// new field.
func hashValue(seed maphash.Seed, v reflect.Value) (sum uint64) {
	add := func(x uint64) { sum = maphash.Comparable(seed, [2]uint64{sum, x}) }
	switch v.Kind() {
	case reflect.Func:
	case reflect.Bool:
		if v.Bool() {
			return 1
		}
	case reflect.Int, reflect.Int64:
		return uint64(v.Int())
	case reflect.Uint32, reflect.Uint64:
		return v.Uint()
	case reflect.String:
		return maphash.String(seed, v.String())
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() && v.Type() != reflect.TypeFor[*faultyStore]() {
			add(hashValue(seed, v.Elem()))
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return maphash.Bytes(seed, v.Bytes())
		}
		for i := range v.Len() {
			add(hashValue(seed, v.Index(i)))
		}
	case reflect.Map:
		for iter := v.MapRange(); iter.Next(); {
			sum += maphash.Comparable(seed, [2]uint64{hashValue(seed, iter.Key()), hashValue(seed, iter.Value())})
		}
	case reflect.Struct:
		if t := v.Type(); t.PkgPath() == "sync/atomic" && strings.HasPrefix(t.Name(), "Pointer[") {
			// The first field of an atomic.Pointer[T] is an array of *T, and the last one is the pointer.
			return hashValue(seed, reflect.NewAt(t.Field(0).Type.Elem().Elem(), v.Field(v.NumField()-1).UnsafePointer()))
		}
		for i := range v.NumField() {
			add(hashValue(seed, v.Field(i)))
		}
	default:
		panic("cannot hash a " + v.Type().String())
	}
	return sum
}
