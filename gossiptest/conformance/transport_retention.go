package conformance

import (
	"context"
	"fmt"
	"io"
	"reflect"
	"runtime"
	"slices"
	"weak"

	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/transport"
)

// A linkCensus tells which links are still reachable, without keeping them so. Unlike the size of the heap, it shows a
// leak however small a link is, and while other tests are running. The zero value is empty.
type linkCensus struct {
	seen map[weak.Pointer[byte]]bool
	ends [][]weak.Pointer[byte] // for each end of a link, the objects that it shares with no earlier one
}

// add records ends of links, and the links that they wrap.
func (c *linkCensus) add(ends ...transport.Link) {
	if c.seen == nil {
		c.seen = make(map[weak.Pointer[byte]]bool)
	}
	for _, l := range ends {
		var own []weak.Pointer[byte]
		for layer := range plugin.Layers(bareLink(l)) {
			for _, p := range closers(reflect.ValueOf(layer)) {
				if !c.seen[p] {
					c.seen[p], own = true, append(own, p)
				}
			}
		}
		if len(own) > 0 {
			c.ends = append(c.ends, own)
		}
	}
}

// closers returns the pointers in v to objects that have a Close method. It follows no pointer, because the plugin may be
// writing to the object.
func closers(v reflect.Value) (all []weak.Pointer[byte]) {
	const tiny = 16 // the runtime may put smaller objects into one allocation with others
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() && v.Type().Implements(reflect.TypeFor[io.Closer]()) && v.Type().Elem().Size() >= tiny {
			all = append(all, weak.Make((*byte)(v.UnsafePointer())))
		}
	case reflect.Interface:
		return closers(v.Elem())
	case reflect.Struct:
		for _, field := range v.Fields() {
			all = append(all, closers(field)...)
		}
	}
	return all
}

// wantCollected fails the case if the links of c, which must be closed, stay reachable. It examines only the older half,
// because a transport may remember a limited number of recent links.
func (tr *transportTrial) wantCollected(ctx context.Context, c *linkCensus, what string) {
	const slack = 40
	older := c.ends[:len(c.ends)/2]
	if len(older) <= slack {
		tr.notChecked("whether closed links become garbage, because too few of them are distinct pointers")
		return
	}
	tr.mustAfter(what, tr.retry(ctx, tr.patience(), func() error {
		runtime.GC()
		kept := 0
		for _, objects := range older {
			if slices.ContainsFunc(objects, func(p weak.Pointer[byte]) bool { return p.Value() != nil }) {
				kept++
			}
		}
		if kept > slack+len(older)/20 {
			return fmt.Errorf("%d of the first %d ends of links are still reachable, for example from a map or a timer of the transport",
				kept, len(older))
		}
		return nil
	}))
}
