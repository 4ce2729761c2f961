// Package localstore tells a node that its store has no replica, without making the node depend on that store's package.
package localstore

import (
	"reflect"

	"github.com/grapevine-go/grapevine/storage"
)

// A Mark is the first field of a store that has no replica. Such a store never loses a Put that has succeeded, and returns only
// durable values from Get.
type Mark struct{}

// Is reports whether store points to a struct whose first field is a Mark.
//
// The result is false for a wrapper, which may add a replica or a cache. A marker method would not do, because a wrapper that embeds the
// store would inherit it.
func Is(store storage.Store) bool {
	t := reflect.TypeOf(store)
	if t == nil || t.Kind() != reflect.Pointer || t.Elem().Kind() != reflect.Struct {
		return false
	}
	return t.Elem().NumField() > 0 && t.Elem().Field(0).Type == reflect.TypeFor[Mark]()
}
