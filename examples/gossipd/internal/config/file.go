package config

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"
)

func (s *Settings) ReadFile(flags *pflag.FlagSet) {
	if s.file != "" {
		s.fileErr = readConfig(s.file, flags)
	}
}

// readConfig reads a YAML file and sets the flag of each key, unless the command line has set it.
// The error lists every problem with its line.
func readConfig(path string, flags *pflag.FlagSet) error {
	makeStrict(flags)
	data, err := readText(path)
	if err != nil {
		return fmt.Errorf("%w: correct --config", err)
	}
	for i, line := range bytes.Split(data, []byte("\n")) {
		if !utf8.Valid(line) || bytes.ContainsRune(line, 0) {
			return fmt.Errorf("%s:%d: these characters are not UTF-8: save the file as UTF-8", path, i+1)
		}
		if bytes.HasPrefix(line, []byte("```")) { // of Markdown
			return fmt.Errorf("%s:%d: delete this line, which is not YAML", path, i+1)
		}
	}
	// YAML refuses tabs that indent, and the non-breaking spaces of web pages.
	data = []byte(strings.NewReplacer("\t", "  ", "\u00a0", " ").Replace(string(data)))
	data = endsInColon.ReplaceAll(data, []byte(`$1'$2'$3`))
	var doc, second yaml.Node
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	if err := decoder.Decode(&doc); err == io.EOF { // only comments
		return nil
	} else if err != nil {
		return fmt.Errorf("%s: %w: write settings as \"name: value\", one a line, and a value that begins with a sign "+
			"in quotation marks", path, err)
	}
	if decoder.Decode(&second) != io.EOF {
		return fmt.Errorf("%s: two documents: delete the line \"---\" between them", path)
	}
	settings := doc.Content[0]
	if settings.Kind != yaml.MappingNode {
		return fmt.Errorf("%s:%d: write settings as \"name: value\", one a line", path, settings.Line)
	}
	var errs []error
	given := make(map[string]bool)
	flags.Visit(func(f *pflag.Flag) { given[f.Name] = true })
	lines := make(map[string]int)
	for i := 0; i < len(settings.Content); i += 2 {
		key, value := settings.Content[i], settings.Content[i+1]
		name := trimQuotes(key.Value)
		flag := flags.Lookup(name)
		switch {
		case name == "config" || name == "check" || name == "help":
			errs = append(errs, fmt.Errorf("%s:%d: --%s is for the command line only: delete this line", path, key.Line, name))
		case flag == nil:
			errs = append(errs, fmt.Errorf("%s:%d: no setting is called %q: %ssee \"gossipd run --help\"",
				path, key.Line, name, suggest(name, flagNamesOf(flags, ""))))
		case lines[name] != 0:
			errs = append(errs, fmt.Errorf("%s:%d: %s is set in line %d already: delete one of them", path, key.Line, name, lines[name]))
		case !given[name]:
			if err := setFlag(flags, flag, value); err != nil {
				errs = append(errs, fmt.Errorf("%s:%d: %s: %w", path, value.Line, name, err))
			}
		}
		lines[name] = key.Line
	}
	return errors.Join(errs...)
}

// endsInColon finds settings such as "keep: config:", which YAML refuses without quotation marks.
var endsInColon = regexp.MustCompile(`(?m)^([ \w-]+: +)([^-\s"'#&*!|>\[{][^'#\n]*:)( *(?: #.*)?)$`)

// set gives a flag the value of a setting, or each one of a list. An empty setting leaves the
// default.
func setFlag(flags *pflag.FlagSet, flag *pflag.Flag, value *yaml.Node) error {
	if err := value.Decode(new(any)); err != nil { // an alias contains itself, for example
		return fmt.Errorf("%w: write the value itself", err)
	}
	if value.Kind == yaml.AliasNode {
		value = value.Alias
	}
	if _, isList := flag.Value.(*list); !isList && value.Kind != yaml.ScalarNode {
		return errors.New("write one value")
	}
	_, usage := pflag.UnquoteUsage(flag)
	words := strings.NewReplacer()
	if flag.Value.Type() == "bool" {
		usage, words = "true or false", strings.NewReplacer("yes", "true", "on", "true", "no", "false", "off", "false")
	}
	for _, text := range scalars(value) {
		if err := flags.Set(flag.Name, words.Replace(trimQuotes(text))); err != nil {
			return fmt.Errorf("%w: write %s", cleanParseError(err), usage)
		}
	}
	return nil
}

// texts returns the values in a node. YAML reads "- config:" and "- db.example: 7946" as mappings, which are
// meant as text.
func scalars(node *yaml.Node) (all []string) {
	switch {
	case node.Kind == yaml.MappingNode:
		for i := 0; i < len(node.Content); i += 2 {
			all = append(all, node.Content[i].Value+":"+strings.Join(scalars(node.Content[i+1]), ","))
		}
	case node.Kind == yaml.AliasNode:
		return scalars(node.Alias)
	case node.Kind == yaml.ScalarNode && node.Tag != "!!null":
		all = append(all, node.Value)
	default:
		for _, item := range node.Content {
			all = append(all, scalars(item)...)
		}
	}
	return all
}

// clean removes what word processors and web pages add around a word: typographic quotes and
// unusual spaces.
func trimQuotes(s string) string {
	return strings.TrimSpace(strings.Trim(strings.TrimSpace(s), "“”„‘’"))
}

// readText reads a file as UTF-8, with "\n" at the end of each line. Editors and shells on Windows may save
// it with a byte-order mark, or as UTF-16.
func readText(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return []byte(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(toUTF8(data))), nil
}

func toUTF8(data []byte) string {
	var order binary.ByteOrder = binary.LittleEndian
	switch {
	case bytes.HasPrefix(data, []byte("\xff\xfe")):
	case bytes.HasPrefix(data, []byte("\xfe\xff")):
		order = binary.BigEndian
	default:
		return string(bytes.TrimPrefix(data, []byte("\ufeff")))
	}
	units := make([]uint16, len(data)/2)
	for i := range units {
		units[i] = order.Uint16(data[2*i:])
	}
	return string(utf16.Decode(units[1:]))
}
