package store

import (
	"cmp"
	"slices"
	"strings"
)

// words holds the first words of a key, each with the separator that ends it. The remaining elements are empty.
type words [maxWords]string

// split divides key into words.
func split(key string) (w words) {
	for i, from, n := 0, 0, 0; i < len(key) && n < len(w); i++ {
		if isSeparator(key[i]) || i == len(key)-1 {
			w[n], from, n = key[from:i+1], i+1, n+1
		}
	}
	return w
}

// isSeparator reports whether the byte c of a key ends a word. All ASCII characters but letters and digits do.
func isSeparator(c byte) bool {
	return c < 0x80 && (c < '0' || c > '9') && (c|0x20 < 'a' || c|0x20 > 'z')
}

// separator returns the separator at the end of word, or "".
func separator(word string) string {
	if n := len(word); n > 0 && isSeparator(word[n-1]) {
		return word[n-1:]
	}
	return ""
}

func hasDigit(word string) bool { return strings.ContainsAny(word, "0123456789") }

// isName reports whether word may name a kind of key. A word with a digit is taken for an identifier or a date.
func isName(word string) bool { return word != separator(word) && !hasDigit(word) }

// A shape tells keys apart that have no name in common, such as random identifiers and "flag:debug". It says whether a key has
// a colon or slash, and whether it has a digit before and after the first one. There are so few shapes that every large set
// of keys has a common one. The zero value is the shape of no key.
type shape struct {
	parts    uint8 // 1 or 2
	hasDigit [2]bool
}

func (w *words) shape() shape {
	s := shape{parts: 1}
	for _, word := range w {
		s.hasDigit[s.parts-1] = s.hasDigit[s.parts-1] || hasDigit(word)
		if end := separator(word); end == ":" || end == "/" {
			s.parts = 2
		}
	}
	return s
}

// A pattern selects the keys that have certain names at certain positions, and a certain shape. A zero field or element
// matches any key.
type pattern struct {
	names words
	shape shape
}

func (p *pattern) matches(w *words) bool {
	for i, name := range &p.names {
		if name != "" && name != w[i] {
			return false
		}
	}
	return p.shape == shape{} || p.shape == w.shape()
}

// wildcard stands for any word in the prefix of a group.
const wildcard = "*"

// HasAnyPrefix reports whether key begins with one of the prefixes, in which the wildcard stands for any text.
func HasAnyPrefix(key string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool {
		part, more, _ := strings.Cut(prefix, wildcard)
		rest, ok := strings.CutPrefix(key, part)
		for ok && more != "" {
			part, more, _ = strings.Cut(more, wildcard)
			_, rest, ok = strings.Cut(rest, part)
		}
		return ok
	})
}

// prefix describes p for an operator, as in "user:*:job". example is a key that matches p.
func (p *pattern) prefix(example *words) string {
	var b strings.Builder
	end := 0
	for i, name := range &p.names {
		switch word := example[i]; {
		case name != "":
			b.WriteString(name)
			end = b.Len()
		case word == separator(word):
			b.WriteString(word)
		default:
			b.WriteString(wildcard + separator(word))
		}
	}
	return cmp.Or(b.String()[:end], wildcard)
}

// refine returns a narrower pattern that matches n keys of the sample, all of which match p. It adds the most common name,
// and the other names that the keys with that name share. If p is zero and no name occurs in enough keys, it adds
// the most common shape instead. Shapes are the last resort, because they also divide keys of one kind.
func (p *pattern) refine(sample []words, enough int) (_ pattern, example *words, n int) {
	counts, best := map[pattern]int{}, *p
	count := func(x pattern) {
		counts[x]++
		if counts[x] > n {
			best, n = x, counts[x]
		}
	}
	for _, w := range sample {
		for i, word := range &w {
			if x := *p; x.names[i] == "" && isName(word) {
				x.names[i] = word
				count(x)
			}
		}
	}
	if n < enough && *p == (pattern{}) {
		for _, w := range sample {
			count(pattern{shape: w.shape()})
		}
	}
	var shared words
	for i := range sample {
		if w := &sample[i]; best.matches(w) {
			if example == nil {
				example, shared = w, *w
			}
			for j := range shared {
				if shared[j] != w[j] || !isName(shared[j]) {
					shared[j] = ""
				}
			}
		}
	}
	for i, name := range &shared {
		best.names[i] = strings.Clone(name) // a word would keep its record in memory
	}
	return best, example, n
}
