package printable_test

import (
	"errors"
	"testing"

	"github.com/grapevine-go/grapevine/internal/printable"
)

func TestEscapes(t *testing.T) {
	for text, want := range map[string]string{
		`no "key" in C:\größe 世界`: `no "key" in C:\größe 世界`,
		"one\r\ntwo\x00":          `one\r\ntwo\x00`,
		"\x1b[2J\u009b2J":         `\x1b[2J\u009b2J`,
		"\u2028\u202e":            `\u2028\u202e`,
		"\x9b\ufffd":              `\x9b` + "\ufffd",
	} {
		if got := printable.String(text); got != want || printable.String(got) != got {
			t.Errorf("String(%q) = %q, want %q, which must need no further escapes", text, got, want)
		}
		cause := errors.New(text)
		if err := printable.Error(cause); err.Error() != want || !errors.Is(err, cause) {
			t.Errorf("Error(%q) = %q, want %q, wrapping its argument", text, err, want)
		}
	}
}
