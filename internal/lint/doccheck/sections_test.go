package doccheck_test

import (
	"slices"
	"testing"
	"testing/fstest"

	"github.com/grapevine-go/grapevine/internal/lint/doccheck"
)

// Many doc comments leave their exact promises to a section of a page, so renaming that section would hide them.
func TestCitedSections(t *testing.T) {
	sources, err := doccheck.Files(root, ".go")
	if err != nil {
		t.Fatal(err)
	}
	const fixtures = "internal/lint/doccheck/sections_test.go"
	sources = slices.DeleteFunc(sources, func(source string) bool { return source == fixtures })
	for _, err := range doccheck.Sections(root, sources) {
		t.Error(err)
	}
}

func TestSectionFindings(t *testing.T) {
	for comment, want := range map[string]int{
		`// See "Two words" in docs/page.md.`:                    0,
		`// See "Local" in DESIGN.md.`:                           0,
		"// See \"Two\n\t// words\" in docs/page.md.":            0,
		"// See \"Gone\" in\n// docs/page.md.":                   1,
		`// See "Local" in docs/missing.md.`:                     1,
		`// See "Gone", "Lost" and "Two words" in docs/page.md.`: 2,
	} {
		fsys := fstest.MapFS{
			"docs/page.md":  {Data: []byte("## Two words\n\nGone\n")},
			"pkg/DESIGN.md": {Data: []byte("# Local\n")},
			"pkg/a.go":      {Data: []byte(comment)},
		}
		if got := doccheck.Sections(fsys, []string{"pkg/a.go"}); len(got) != want {
			t.Errorf("Sections of %q = %v, want %d errors", comment, got, want)
		}
	}
}
