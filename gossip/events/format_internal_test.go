package events

import (
	"testing"
	"time"
)

func FuzzEntries(f *testing.F) {
	f.Add(string(head{incarnation: 7, capacity: 8, offset: 3, last: 900, retention: time.Minute}.encode()))
	f.Add(string(head{incarnation: 7, capacity: 8, offset: 3, name: "web-1", isGuess: true}.encode()))
	f.Add(string(head{incarnation: 7, capacity: 8, form: aliasForm, isUpper: true}.encode()))
	f.Add(string(encodeRecord(7, 900, []byte("payload"))))
	f.Fuzz(func(t *testing.T, value string) {
		if h, ok := parseHead(value); ok {
			if again, ok := parseHead(string(h.encode())); !ok || again != h || h.capacity == 0 {
				t.Errorf("head %+v becomes %+v, %t", h, again, ok)
			}
		}
		if r, ok := parseRecord(value); ok {
			if again, ok := parseRecord(string(encodeRecord(r.run, r.seq, []byte(r.payload)))); !ok || again != r {
				t.Errorf("record %+v becomes %+v, %t", r, again, ok)
			}
		}
	})
}
