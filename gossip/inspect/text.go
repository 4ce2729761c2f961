package inspect

import (
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/clipperhouse/uax29/v2/graphemes"
)

// short formats a name as a single line of at most n characters, and escapes it as visible does.
func short(n int, text string) string { return visible(truncate(n, text, false)) }

// truncate collapses the spaces, tabs and line breaks in text, and cuts it to n characters. It ends the result with an
// ellipsis if it has cut the text, or if isCut says that the caller has.
func truncate(n int, text string, isCut bool) string {
	isSpace := func(r rune) bool { return r < utf8.RuneSelf && unicode.IsSpace(r) }
	start := head(utf8.UTFMax*n, text) // bounds the work for a long text
	line := strings.Join(strings.FieldsFunc(start, isSpace), " ")
	if isCut || start != text || utf8.RuneCountInString(line) > n {
		return head(n-1, line) + "…"
	}
	return line
}

// shortKey formats a key as a single line of about n characters. It elides the middle of a long key, because long
// keys usually differ at the end. Unlike short, it preserves spaces and escapes tabs, line breaks and
// backslashes, so that distinct keys look distinct.
func shortKey(n int, key string) string {
	if utf8.RuneCountInString(key) > n {
		key = head(n/2, key) + "…" + tail(n/2-1, key)
	}
	return visible(keyEscaper.Replace(key))
}

// keyEscaper keeps a key on one line, and a backslash in it from looking like the start of an escape sequence.
var keyEscaper = strings.NewReplacer("\n", `\n`, "\t", `\t`, `\`, `\\`)

// head returns the grapheme clusters that fit into the first n characters of text. A part of a cluster would look like
// another character, such as a letter without its accent.
func head(n int, text string) string {
	for clusters := graphemes.FromString(text); clusters.Next(); {
		n -= utf8.RuneCountInString(clusters.Value())
		if n < 0 {
			return text[:clusters.Start()]
		}
	}
	return text
}

// tail returns the grapheme clusters that fit into the last n characters of text.
func tail(n int, text string) string {
	excess := utf8.RuneCountInString(text) - n
	for clusters := graphemes.FromString(text); clusters.Next(); {
		if excess <= 0 {
			return text[clusters.Start():]
		}
		excess -= utf8.RuneCountInString(clusters.Value())
	}
	return ""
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
