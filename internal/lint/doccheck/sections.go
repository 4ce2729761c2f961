package doccheck

import (
	"bytes"
	"fmt"
	"io/fs"
	"path"
	"regexp"
)

var (
	commentBreak  = regexp.MustCompile(`\n\s*// *`)
	quotedTitle   = regexp.MustCompile(`"([^"\n]+)"`)
	citedSections = regexp.MustCompile(`((?:"[^"\n]+"(?:,| and) )*"[^"\n]+") (?:in|of) ([\w/-]+\.md)`)
)

// Sections checks that every section that the given Go files cite is a heading of its page. A citation has the form
// "Compatibility" in docs/internals/protocol.md, may list several titles, and may span the lines of a comment. The page is relative
// to the directory of the Go file, or else to the nearest directory above it that has such a page.
func Sections(fsys fs.FS, sources []string) []error {
	var errs []error
	for _, source := range sources {
		text, err := fs.ReadFile(fsys, source)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if !bytes.Contains(text, []byte(".md")) {
			continue
		}
		unwrapped := commentBreak.ReplaceAllString(string(text), " ")
		for _, citation := range citedSections.FindAllStringSubmatch(unwrapped, -1) {
			page := nearest(fsys, path.Dir(source), citation[2])
			for _, title := range quotedTitle.FindAllStringSubmatch(citation[1], -1) {
				if err := follow(fsys, ".", page+"#"+anchor(title[1])); err != nil {
					errs = append(errs, fmt.Errorf("%s: %w", source, err))
				}
			}
		}
	}
	return errs
}

// nearest returns the path of name in dir, or in the nearest directory above dir that has it. If none does, it returns name.
func nearest(fsys fs.FS, dir, name string) string {
	for ; dir != "."; dir = path.Dir(dir) {
		if _, err := fs.Stat(fsys, path.Join(dir, name)); err == nil {
			break
		}
	}
	return path.Join(dir, name)
}
