package search_test

import (
	"testing"

	"github.com/grapevine-go/grapevine/internal/testutil/shortrun"
)

func TestMain(m *testing.M) {
	shortrun.CollectLessOften()
	m.Run()
}
