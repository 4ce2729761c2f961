package inspect

import (
	"html/template"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/clipperhouse/uax29/v2/graphemes"
)

// This file keeps the text of users and peers from disguising itself, or the text around it.

// visible returns a key, or text that may quote one, with an escape sequence for each character that could disguise the
// key. Keys come from peers, and an invisible character or an unusual space would make one key look like another.
//
// The unit is the grapheme cluster, which a reader takes for one character. A cluster stays as it was written, unless it
// has an invisible character that is no part of its spelling.
func visible(text string) string {
	text = strings.ToValidUTF8(text, string(utf8.RuneError))
	if !strings.ContainsFunc(text, isInvisible) {
		return text // as for most text, in which finding the clusters would be the main cost
	}
	var b strings.Builder
	for clusters := graphemes.FromString(text); clusters.Next(); {
		cluster := clusters.Value()
		next, _ := utf8.DecodeRuneInString(text[clusters.End():])
		if strings.ContainsFunc(cluster, isInvisible) && !isSpelling(cluster, next) {
			cluster = escape(cluster, isInvisible)
		}
		b.WriteString(cluster)
	}
	return b.String()
}

// isInvisible reports whether r has no glyph, or looks like an ordinary space without being one.
func isInvisible(r rune) bool {
	const blankBraille = '\u2800'
	if r < utf8.RuneSelf {
		return r < ' ' || r > '~'
	}
	return !unicode.IsPrint(r) || r == blankBraille || unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector)
}

const (
	nonJoiner     = '\u200c'
	joiner        = '\u200d'
	textSelector  = '\ufe0e'
	emojiSelector = '\ufe0f'
)

// fixedEmoji matches the keycaps, and the flags of England, Scotland and Wales. Unicode recommends no other sequence of
// tag characters, and any other would hide a text behind a flag.
var fixedEmoji = regexp.MustCompile(`^([0-9#*]\x{fe0f}\x{20e3}|\x{1f3f4}\x{e0067}\x{e0062}` +
	`(\x{e0065}\x{e006e}\x{e0067}|\x{e0073}\x{e0063}\x{e0074}|\x{e0077}\x{e006c}\x{e0073})\x{e007f})$`)

// joiningScripts are the scripts in whose spelling a joiner or non-joiner selects the shape of a letter.
var joiningScripts = []*unicode.RangeTable{
	unicode.Arabic, unicode.Syriac, unicode.Nko, unicode.Mongolian, unicode.Devanagari, unicode.Bengali, unicode.Gurmukhi,
	unicode.Gujarati, unicode.Oriya, unicode.Tamil, unicode.Telugu, unicode.Kannada, unicode.Malayalam, unicode.Sinhala,
	unicode.Myanmar, unicode.Khmer,
}

// isSpelling reports whether each invisible character of a grapheme cluster stands where Unicode gives it a meaning. The
// boundaries alone do not say so, because any letter forms one cluster with all the joiners, variation selectors and tag
// characters after it. The argument next is the character that follows the cluster.
func isSpelling(cluster string, next rune) bool {
	if fixedEmoji.MatchString(cluster) {
		return true
	}
	runes := slices.Concat([]rune{0}, []rune(cluster), []rune{next})
	for i := 1; i < len(runes)-1; i++ {
		before, r, after := runes[i-1], runes[i], runes[i+1]
		var isMeant bool
		switch {
		case !isInvisible(r):
			isMeant = true
		case r == joiner && i+2 < len(runes) && isPictograph(after): // the cluster goes on, so it is a sequence of emoji
			isMeant = true
		case r == joiner || r == nonJoiner:
			isMeant = shapesWord(before, after)
		case r == textSelector || r == emojiSelector:
			isMeant = isPictograph(before)
		case unicode.Is(unicode.Variation_Selector, r):
			isMeant = unicode.In(before, unicode.Han, unicode.Mongolian) && unicode.IsLetter(before)
		}
		if !isMeant {
			return false
		}
	}
	return true
}

// isPictograph reports whether r has the property Extended_Pictographic, which is not in package unicode. Only such a
// character forms one cluster with a joiner and an emoji.
func isPictograph(r rune) bool {
	joined := string([]rune{r, joiner, '❤'})
	return graphemes.FromString(joined).First() == joined
}

// shapesWord reports whether a joiner or non-joiner between two characters belongs to a word in one of the
// joiningScripts. It is either inside the word, or follows a mark such as a virama.
func shapesWord(before, after rune) bool {
	isInWord := func(r rune) bool { return unicode.In(r, unicode.L, unicode.M, unicode.N) && !isInvisible(r) }
	if unicode.In(before, joiningScripts...) {
		return isInWord(before) && (unicode.IsMark(before) || isInWord(after))
	}
	return unicode.In(after, joiningScripts...) && isInWord(before) && isInWord(after)
}

// readable returns a value as it was written. It escapes only the control characters, and those that override the
// direction of the text after them.
func readable(text string) string {
	return escape(text, func(r rune) bool {
		return unicode.IsControl(r) || '\u202a' <= r && r <= '\u202e' || '\u2066' <= r && r <= '\u2069'
	})
}

// preformatted is like readable, for the content of a pre element. Browsers drop a line break that follows the start tag.
func preformatted(text string) string {
	if strings.HasPrefix(text, "\n") {
		text = "\n" + text
	}
	return readable(text)
}

// escape replaces each character of text for which needsEscape is true with an escape sequence, except for line breaks and
// tabs.
func escape(text string, needsEscape func(rune) bool) string {
	var b strings.Builder
	for _, r := range text {
		if r == '\n' || r == '\t' || !needsEscape(r) {
			b.WriteRune(r)
		} else {
			quoted := strconv.QuoteRuneToASCII(r)
			b.WriteString(quoted[1 : len(quoted)-1])
		}
	}
	return b.String()
}

// quotation matches a quoted string in escaped HTML.
var quotation = regexp.MustCompile(`&#34;([^\\]|\\.)*?&#34;`)

// sentence is like visible, for a sentence that may quote a key or a name. It gives each quotation that is not ASCII a
// direction of its own, so that the words of a right-to-left key are in the same order as in the list of entries.
func sentence(text string) template.HTML {
	escaped := template.HTMLEscapeString(visible(text))
	if !strings.Contains(text, `"`) {
		return template.HTML(escaped)
	}
	return template.HTML(quotation.ReplaceAllStringFunc(escaped, func(quoted string) string {
		if utf8.RuneCountInString(quoted) == len(quoted) {
			return quoted
		}
		return "<bdi>" + quoted + "</bdi>"
	}))
}
