package inspect

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// visible returns a key, or text that may quote one, with an escape sequence for each character that could disguise the
// key. Keys come from peers, and an invisible character or an unusual space would make one key look like another.
func visible(text string) string {
	return escape(text, func(before, r, after rune) bool {
		switch {
		case r == '\u200c': // separates the letters of a Persian word, which changes their shape
			return !unicode.Is(unicode.Arabic, before) || !unicode.Is(unicode.Arabic, after)
		case r == '\u200d': // joins two emoji into one
			return !isEmoji(before) && before != emojiSelector || !isEmoji(after)
		case r == emojiSelector:
			return !isEmoji(before)
		}
		return !unicode.IsPrint(r) || unicode.In(r, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector)
	})
}

// emojiSelector makes the preceding symbol appear as an emoji.
const emojiSelector = '\ufe0f'

// isEmoji reports whether r is a pictograph or a skin tone, or another symbol beyond ASCII.
func isEmoji(r rune) bool { return r >= utf8.RuneSelf && unicode.In(r, unicode.So, unicode.Sk) }

// readable returns a value as it was written. It escapes only the control characters, and those that override the
// direction of the text after them.
func readable(text string) string {
	return escape(text, func(_, r, _ rune) bool {
		return unicode.IsControl(r) || '\u202a' <= r && r <= '\u202e' || '\u2066' <= r && r <= '\u2069'
	})
}

// escape replaces each character of text for which needsEscape is true with an escape sequence, except for line breaks and
// tabs. It also passes the neighbors of the character, which are 0 at the ends of text.
func escape(text string, needsEscape func(before, r, after rune) bool) string {
	var b strings.Builder
	runes := []rune("\x00" + text + "\x00")
	for i := 1; i < len(runes)-1; i++ {
		if r := runes[i]; r == '\n' || r == '\t' || !needsEscape(runes[i-1], r, runes[i+1]) {
			b.WriteRune(r)
		} else {
			quoted := strconv.QuoteRuneToASCII(r)
			b.WriteString(quoted[1 : len(quoted)-1])
		}
	}
	return b.String()
}

// short formats a name as a single line of at most n characters, and escapes it as visible does.
func short(n int, text string) string { return visible(truncate(n, text)) }

// shortValue is like short, for a value.
func shortValue(n int, text string) string { return readable(truncate(n, text)) }

// truncate collapses the spaces, tabs and line breaks in text, and cuts it to n characters.
func truncate(n int, text string) string {
	isSpace := func(r rune) bool { return r < utf8.RuneSelf && unicode.IsSpace(r) }
	text = strings.Join(strings.FieldsFunc(text[:min(len(text), utf8.UTFMax*n+utf8.UTFMax)], isSpace), " ")
	if utf8.RuneCountInString(text) > n {
		text = string([]rune(text)[:n-1]) + "…"
	}
	return text
}

// shortKey formats a key as a single line of about n characters. It elides the middle of a long key, because long
// keys usually differ at the end. Unlike short, it preserves spaces and escapes tabs and line breaks, so that
// distinct keys look distinct.
func shortKey(n int, key string) string {
	if r := []rune(key); len(r) > n {
		key = string(r[:n/2]) + "…" + string(r[len(r)-n/2+1:])
	}
	return strings.NewReplacer("\n", `\n`, "\t", `\t`).Replace(visible(key))
}

// count formats an integer with commas as thousands separators.
func count(n any) string {
	text := fmt.Sprint(n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

func size(n uint64) string {
	switch {
	case n < 1000:
		return fmt.Sprintf("%d B", n)
	case n < 1e6:
		return fmt.Sprintf("%.1f kB", float64(n)/1e3)
	case n < 1e9:
		return fmt.Sprintf("%.1f MB", float64(n)/1e6)
	}
	return fmt.Sprintf("%.1f GB", float64(n)/1e9)
}

// seconds converts a number of seconds, as used in the JSON, to a Duration.
func seconds(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }

// ago formats an age of n seconds in a single coarse unit, so that the text rarely changes between refreshes.
func ago(n float64) string {
	switch d := seconds(n); {
	case d < time.Second:
		return "0 s"
	case d < time.Minute:
		return fmt.Sprintf("%d s", d/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	default:
		return fmt.Sprintf("%s days", count(int(d/(24*time.Hour))))
	}
}

// span formats a duration with about two significant digits.
func span(d time.Duration) string {
	switch {
	case d >= 10*time.Second:
		return ago(d.Seconds())
	case d >= time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d >= 10*time.Millisecond:
		return fmt.Sprintf("%.0f ms", 1000*d.Seconds())
	}
	return fmt.Sprintf("%.1f ms", 1000*d.Seconds())
}
