// Package plugin finds the optional interfaces of a transport, link, resolver or clock behind its wrappers. It also
// has the few other declarations that the bundled plugins share with the node.
//
// A wrapper of a plugin of type P exposes what it wraps with a method "Unwrap() P", as a wrapper of an
// http.ResponseWriter does.
package plugin

import (
	"iter"
	"reflect"
	"strings"
)

// maxLayers ends a chain of Unwrap methods that has a cycle.
const maxLayers = 100

// Layers iterates over p and the plugins that it wraps, from the outside in.
func Layers[P any](p P) iter.Seq[P] {
	return func(yield func(P) bool) {
		for p, n := p, 0; n < maxLayers && any(p) != nil && yield(p); n++ {
			wrapper, ok := any(p).(interface{ Unwrap() P })
			if !ok {
				return
			}
			p = wrapper.Unwrap()
		}
	}
}

// As returns the outermost layer of p that implements I. Do not use it for an interface that carries frames, because those
// would bypass the outer layers.
func As[I, P any](p P) (found I, ok bool) {
	for layer := range Layers(p) {
		if found, ok = any(layer).(I); ok {
			break
		}
	}
	return found, ok
}

// Hidden returns the I that p does not offer, although one of its layers is a struct that embeds a P which does. Such a
// wrapper has no Unwrap method. Hidden only serves to warn of that mistake, so it does not recognize other wrappers.
func Hidden[I, P any](p P) (none I, isHidden bool) {
	if _, ok := As[I](p); ok {
		return none, false
	}
	for range maxLayers {
		var innermost P
		for innermost = range Layers(p) {
		}
		wrapper := reflect.Indirect(reflect.ValueOf(innermost))
		if wrapper.Kind() != reflect.Struct {
			return none, false
		}
		field, ok := wrapper.Type().FieldByName(reflect.TypeFor[P]().Name())
		if !ok || !field.Anonymous || len(field.Index) != 1 {
			return none, false
		}
		if p, ok = wrapper.Field(field.Index[0]).Interface().(P); !ok {
			return none, false
		}
		if hidden, ok := As[I](p); ok {
			return hidden, true
		}
	}
	return none, false
}

// A Member is the node at the other end of a link. Package transport has the same type for its users.
type Member struct {
	NodeID uint64
	Name   string
}

// A MemberRecorder is a layer of a link that wants to know the node at the other end. Only this module can implement it.
type MemberRecorder interface {
	// Expect is called before the first Recv, with a function that finds the member in the first frame.
	Expect(identify func(frame []byte) (Member, bool))

	// SetMember is for a link whose first frame an outer layer has to decode. It is called after the node has received
	// that frame, and before the next Recv.
	SetMember(Member)
}

// NameSeparator separates the names in transport.Peer.AllNames.
const NameSeparator = "\x00"

// JoinNames returns transport.Peer.AllNames for a peer with the given names. It is empty if a name contains the separator,
// because that name would count as two.
func JoinNames(names []string) string {
	all := strings.Join(names, NameSeparator)
	if len(names) < 2 || strings.Count(all, NameSeparator) != len(names)-1 {
		return ""
	}
	return all
}
