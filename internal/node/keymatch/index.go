package keymatch

import (
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/shrink"
)

// An Index maps patterns to values, and finds the values whose patterns match a key. Exact and prefix patterns are
// found by map lookup. Any other pattern is tested only on the keys that contain its longest literal text, unless there
// are so few of those patterns that testing them all is cheaper. Add and Remove take constant time.
//
// The zero value is an empty Index. An Index is not safe for concurrent use.
type Index[T comparable] struct {
	exact, prefixed table[T]

	// Each of the remaining patterns is in both of these.
	byPart   table[T]
	others   []patternOf[T]
	othersAt positions[T]
}

type patternOf[T comparable] struct {
	pattern *Pattern
	value   T
}

// Match appends the values whose patterns match key to found, and returns the extended slice. Their order depends only
// on key and on the earlier calls of Add and Remove.
func (x *Index[T]) Match(key string, found []T) []T {
	for _, e := range x.exact.byText[key] {
		found = append(found, e.value)
	}
	for _, n := range x.prefixed.lengths {
		if n <= len(key) {
			for _, e := range x.prefixed.byText[key[:n]] {
				found = append(found, e.value)
			}
		}
	}
	if lookups := len(key) * len(x.byPart.lengths); len(x.others) <= lookups {
		return appendMatching(found, x.others, key)
	}
	for _, n := range x.byPart.lengths {
		for i := 0; i+n <= len(key); i++ {
			part := key[i : i+n]
			if list := x.byPart.byText[part]; list != nil && strings.Index(key, part) == i { // a part may occur twice
				found = appendMatching(found, list, key)
			}
		}
	}
	return found
}

func appendMatching[T comparable](found []T, list []patternOf[T], key string) []T {
	for _, e := range list {
		if e.pattern.Match(key) {
			found = append(found, e.value)
		}
	}
	return found
}

// Add associates v with p, which must not have that association yet. The Index retains p.
func (x *Index[T]) Add(p *Pattern, v T) {
	e := patternOf[T]{p, v}
	t, text := x.tableOf(p)
	t.add(text, e)
	if t != &x.exact && !slices.Contains(t.lengths, len(text)) {
		t.lengths = append(t.lengths, len(text))
	}
	if t == &x.byPart {
		x.others = x.othersAt.add(x.others, e)
	}
}

// Remove removes the association of v with p, which must be the pointer that was passed to Add.
func (x *Index[T]) Remove(p *Pattern, v T) {
	e := patternOf[T]{p, v}
	t, text := x.tableOf(p)
	t.remove(text, e)
	if t == &x.byPart {
		x.others = x.othersAt.remove(x.others, e)
	}
}

// tableOf returns the table for p, and the text under which that table lists p.
func (x *Index[T]) tableOf(p *Pattern) (*table[T], string) {
	switch p.form {
	case exact:
		return &x.exact, p.text
	case prefixed:
		return &x.prefixed, p.text
	case expression:
		return &x.byPart, p.part
	}
	return &x.byPart, p.text
}

// A table lists patterns by a literal text.
type table[T comparable] struct {
	byText map[string][]patternOf[T] // has no empty lists
	peak   shrink.Peak
	at     positions[T]

	// lengths holds the distinct lengths of the texts, except for exact patterns. It is reset only when the table is
	// empty, because an unused length costs Match few lookups.
	lengths []int
}

func (t *table[T]) add(text string, e patternOf[T]) {
	if t.byText == nil {
		t.byText = make(map[string][]patternOf[T])
	}
	t.byText[text] = t.at.add(t.byText[text], e)
}

func (t *table[T]) remove(text string, e patternOf[T]) {
	if list := t.at.remove(t.byText[text], e); len(list) > 0 {
		t.byText[text] = list
	} else {
		shrink.Delete(&t.byText, &t.peak, text)
		if len(t.byText) == 0 {
			t.lengths = nil
		}
	}
}

// maxSearched is the number of elements at the start of a list that are found by searching. Most lists are shorter, and
// need no memory for positions.
const maxSearched = 16

// positions records the indexes of the elements of one or more lists, from maxSearched on.
type positions[T comparable] struct {
	of   map[patternOf[T]]int
	peak shrink.Peak
}

// add returns list with e appended.
func (p *positions[T]) add(list []patternOf[T], e patternOf[T]) []patternOf[T] {
	p.set(e, len(list))
	return append(list, e)
}

// remove replaces e, if list has it, with the last element, and returns the shortened list.
func (p *positions[T]) remove(list []patternOf[T], e patternOf[T]) []patternOf[T] {
	i, ok := p.of[e]
	if !ok {
		if i = slices.Index(list[:min(len(list), maxSearched)], e); i < 0 {
			return list
		}
	}
	last := len(list) - 1
	list[i] = list[last]
	p.set(list[i], i)
	shrink.Delete(&p.of, &p.peak, e)
	list[last] = patternOf[T]{}
	return shrink.Slice(list[:last])
}

func (p *positions[T]) set(e patternOf[T], i int) {
	if i < maxSearched {
		delete(p.of, e)
		return
	}
	if p.of == nil {
		p.of = make(map[patternOf[T]]int)
	}
	p.of[e] = i
}
