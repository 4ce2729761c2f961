package inspect

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// visible replaces each unprintable character in text with an escape sequence. Keys and values come from peers, and
// a character such as a right-to-left override could make one key look like another.
func visible(text string) string {
	var b strings.Builder
	for _, r := range text {
		if unicode.IsPrint(r) || r == '\n' || r == '\t' {
			b.WriteRune(r)
		} else {
			quoted := strconv.QuoteRune(r)
			b.WriteString(quoted[1 : len(quoted)-1])
		}
	}
	return b.String()
}

// short collapses the white space in text and truncates it to n characters.
func short(n int, text string) string {
	text = strings.Join(strings.Fields(text[:min(len(text), utf8.UTFMax*n+utf8.UTFMax)]), " ")
	if utf8.RuneCountInString(text) > n {
		text = string([]rune(text)[:n-1]) + "…"
	}
	return visible(text)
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
