package infodb_test

import (
	"encoding/json"
	"testing"
)

// TestDerivedIndexIsNotShorter starts with an unreadable primary index, after a first merge has crashed between the two copies of its
// index. The fence of that start may arrive after a later run has confirmed chunk 4, which would then be outside the range.
func TestDerivedIndexIsNotShorter(t *testing.T) {
	s := threeChunks(t)
	s.plant(primaryKey, index(1, 5))
	s.plant(copyKey, index(1, 4))
	s.refuse("get", primaryKey)
	if got, _, err := start(t, s); got != "abc" || err != nil {
		t.Fatalf("start = %q, %v, want abc", got, err)
	}
	s.refuses = nil
	for _, key := range []string{primaryKey, copyKey} {
		text, err := s.Get(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
		var got struct{ First, Next uint64 }
		if err := json.Unmarshal(text, &got); err != nil || got.First != 1 || got.Next < 5 {
			t.Errorf("%s = %s, %v, want a range that includes chunks 1 to 4", key, text, err)
		}
	}
}
