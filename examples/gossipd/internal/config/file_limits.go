package config

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
)

// These limits bound the time and memory that a config file takes. Its size alone does not: the parser needs hundreds of bytes
// for a value of one byte, and an alias repeats a value of any size.
const (
	maxMarks      = 30_000    // lines, tabs and the punctuation marks of YAML, which bound the parser's tokens
	maxValues     = 10_000    // in all settings, with aliases expanded
	maxValueBytes = 256 << 10 // the total size of those values
	maxDepth      = 16        // levels of lists, mappings and aliases in one setting
	maxTagBytes   = 512       // the total size of the %TAG directives
	maxProblems   = 50        // errors that are reported for one file or list
)

// tagDirective matches the definition of a prefix, which the parser would copy into every value that uses it.
var tagDirective = regexp.MustCompile(`%TAG[ \t\xa0]+!.*`)

// checkText returns an error if data is too costly to parse. It also counts the marks in comments and quotes, because
// only the parser can tell where those end.
func checkText(data []byte) error {
	n := bytes.Count(data, []byte("- ")) + bytes.Count(data, []byte("-\u00a0")) // any other dash is text, or precedes a mark
	for _, mark := range "\n\u0085\u2028\u2029\t,:?[]{}'\"&*!" {
		n += bytes.Count(data, []byte(string(mark)))
	}
	switch {
	case n > maxMarks:
		return fmt.Errorf("more than %d lines, tabs and punctuation marks: shorten the file", maxMarks)
	case len(bytes.Join(tagDirective.FindAll(data, maxTagBytes), nil)) > maxTagBytes:
		return fmt.Errorf("the %%TAG directives exceed %d bytes: remove them", maxTagBytes)
	}
	return nil
}

// A tally counts the values of a config file.
type tally struct{ values, bytes int }

func (t *tally) isOverLimit() bool { return t.values > maxValues || t.bytes > maxValueBytes }

// add counts node and its contents, and returns an error unless [scalars] can expand them. The argument parents lists the
// nodes that enclose node.
//
// [yaml.Node.Decode] makes similar checks, but it compares all pairs of keys, and builds an error for each equal pair.
func (t *tally) add(node *yaml.Node, parents []*yaml.Node) error {
	t.values += 1 + strings.Count(node.Value, ",") + strings.Count(node.Value, "\n") // a list splits its items there
	t.bytes += len(node.Value)
	switch {
	case t.isOverLimit():
		return fmt.Errorf("the settings exceed %d values or %v, counting each use of an alias: use fewer or shorter values",
			maxValues, api.Size(maxValueBytes))
	case slices.Contains(parents, node):
		return fmt.Errorf("the anchor %.80q contains itself: use a literal value", node.Anchor)
	case len(parents) > maxDepth:
		return fmt.Errorf("nested more than %d levels deep: use a flat list", maxDepth)
	case node.Kind == yaml.AliasNode:
		return t.add(node.Alias, append(parents, node))
	case node.Kind == yaml.MappingNode:
		if err := checkKeys(node); err != nil {
			return err
		}
	}
	parents = append(parents, node)
	for _, child := range node.Content {
		if err := t.add(child, parents); err != nil {
			return err
		}
	}
	return nil
}

// checkKeys returns an error for the first key of mapping that is repeated, or is not a name.
func checkKeys(mapping *yaml.Node) error {
	lines := make(map[string]int)
	for pair := range slices.Chunk(mapping.Content, 2) {
		key := pair[0]
		switch {
		case key.Kind != yaml.ScalarNode:
			return fmt.Errorf("the key on line %d is not a name: use a literal value", key.Line)
		case key.Tag == "!!merge":
			return fmt.Errorf("the merge key on line %d is not supported: use a list, such as [*common, other]", key.Line)
		case lines[key.Value] != 0:
			return fmt.Errorf("%.80q on line %d is already set on line %d: remove one of them", key.Value, key.Line, lines[key.Value])
		}
		lines[key.Value] = key.Line
	}
	return nil
}

// joinFirst is like [errors.Join], but keeps only the first maxProblems errors. It may modify errs.
func joinFirst(errs []error) error {
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) > maxProblems {
		errs = append(errs[:maxProblems], errors.New("too many problems: fix those above to see the others"))
	}
	return errors.Join(errs...)
}
