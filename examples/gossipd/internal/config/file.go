package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/files"
)

// ReadFile applies the config file named by --config, if any, to flags, and looks for empty and unexpanded settings
// in both. It must be called once, after the command line has been parsed. Errors are reported later by
// [Settings.NodeConfig], together with all other configuration errors.
func (s *Settings) ReadFile(flags *pflag.FlagSet) {
	flags.Visit(func(f *pflag.Flag) {
		// An invalid --dns-server is empty too, but has its own error.
		if len(s.flagErrs) == 0 || f.Value.String() != "" {
			s.doubts = append(s.doubts, doubtsAbout("--"+f.Name, f.Name, f.Value.String())...)
		}
		isFlag := func(name string) bool { return flags.Lookup(name) != nil }
		s.doubts = append(s.doubts, swallowedFlag(f.Name, f.Value.String(), isFlag)...)
	})
	if s.file != "" {
		s.fileErr = s.readConfig(s.file, flags)
	}
}

// readConfig reads a YAML file and sets the flag named by each key, unless that flag was set on the command line.
// It adds to s.doubts. The returned error lists the problems with their line numbers.
func (s *Settings) readConfig(path string, flags *pflag.FlagSet) error {
	unwrapLenient(flags)
	data, err := readText(path)
	if err != nil {
		return fmt.Errorf("%w: check --config", err)
	}
	if err := checkText(data); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	for i, line := range bytes.Split(data, []byte("\n")) {
		if !utf8.Valid(line) || bytes.ContainsRune(line, 0) {
			return fmt.Errorf("%s:%d: invalid UTF-8: save the file as UTF-8", path, i+1)
		}
		if bytes.HasPrefix(line, []byte("```")) { // a code fence pasted from Markdown
			return fmt.Errorf("%s:%d: remove this Markdown code fence", path, i+1)
		}
	}
	// YAML does not allow tabs for indentation, or the non-breaking spaces that come with text copied from web
	// pages. Replace both with ordinary spaces.
	data = []byte(strings.NewReplacer("\t", "  ", "\u00a0", " ").Replace(string(data)))
	settings, err := onlyDocument(quoteValues(data))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if settings == nil {
		return nil
	}
	if settings.Kind != yaml.MappingNode {
		return fmt.Errorf("%s:%d: use one \"name: value\" setting per line", path, settings.Line)
	}
	var errs []error
	given := make(map[string]bool)
	flags.Visit(func(f *pflag.Flag) { given[f.Name] = true })
	lines := make(map[string]int)
	var total tally
	for i := 0; i < len(settings.Content) && len(errs) <= maxProblems && !total.isOverLimit(); i += 2 {
		key, value := settings.Content[i], settings.Content[i+1]
		name := trimQuotes(key.Value)
		flag := flags.Lookup(name)
		switch {
		case name == "config" || name == "check" || name == "help":
			errs = append(errs, fmt.Errorf("%s:%d: --%s is only valid on the command line: remove this line", path, key.Line, name))
		case flag == nil:
			errs = append(errs, fmt.Errorf("%s:%d: unknown setting %.80q: %ssee \"gossipd run --help\"",
				path, key.Line, name, suggest(name, flagNamesOf(flags, ""))))
		case lines[name] != 0:
			errs = append(errs, fmt.Errorf("%s:%d: %s is already set on line %d: remove one of them", path, key.Line, name, lines[name]))
		case !given[name]:
			if err := setFlag(flags, flag, value, &total); err != nil {
				errs = append(errs, fmt.Errorf("%s:%d: %s: %w", path, value.Line, name, err))
				break
			}
			// "seeds: []" is how YAML spells a deliberately empty list.
			if value.Kind == yaml.SequenceNode && len(value.Content) == 0 && !slices.Contains(securitySettings, name) {
				break
			}
			text := trimQuotes(strings.Join(scalars(value, ":"), " "))
			s.doubts = append(s.doubts, doubtsAbout(fmt.Sprintf("%s:%d: %s", path, key.Line, name), name, text)...)
		}
		lines[name] = key.Line
	}
	return joinFirst(errs)
}

// onlyDocument returns the root of the YAML document in data, or nil if there is none. It ignores empty documents,
// such as the one after a final "---".
func onlyDocument(data []byte) (root *yaml.Node, err error) {
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	for {
		var doc yaml.Node
		switch err := decoder.Decode(&doc); {
		case err == io.EOF:
			return root, nil
		case err != nil:
			return nil, fmt.Errorf("%w: use one \"name: value\" setting per line, and quote values that start with "+
				"a special character", err)
		case doc.Content[0].Tag == "!!null":
		case root != nil:
			return nil, errors.New("multiple YAML documents: remove the \"---\" separator")
		default:
			root = doc.Content[0]
		}
	}
}

// specialStart matches the start of a value that YAML would take for a list or an alias: an IPv6 address with a port,
// or an asterisk that no alias name follows.
const specialStart = `(?:\[[0-9A-Fa-f.]*:[0-9A-Fa-f:.]*(?:%[\w.-]+)?\]:\d+|\*\B)`

// These match values that are natural to write, but that YAML rejects unless they are quoted.
var (
	endsInColon   = regexp.MustCompile(`(?m)^([ \w-]+: +)([^-\s"'#&*!|>\[{][^'#\n]*:)( *(?: #.*)?)$`)          // keep: config:
	startsSpecial = regexp.MustCompile(`(?m)^([ \w-]+: +| *- +)(` + specialStart + `[^'#\n]*?)( *(?: #.*)?)$`) // keep: *
	unquotedList  = regexp.MustCompile(`(?m)^[ \w-]+: +\[[^'"#\n]*\]`)
	specialItem   = regexp.MustCompile(`([\[,] *)(` + specialStart + `[^\s,\]]*)`) // seeds: [[::1]:7946]
)

// quoteValues adds quotes to the values in a config file that need them. It does not change line numbers.
func quoteValues(data []byte) []byte {
	data = endsInColon.ReplaceAll(data, []byte(`$1'$2'$3`))
	data = startsSpecial.ReplaceAll(data, []byte(`$1'$2'$3`))
	return unquotedList.ReplaceAllFunc(data, func(line []byte) []byte { return specialItem.ReplaceAll(line, []byte(`$1'$2'`)) })
}

// boolWords maps YAML's words for true and false, in lower case, to those that a flag accepts.
var boolWords = map[string]string{"yes": "true", "on": "true", "no": "false", "off": "false"}

// setFlag sets flag to a YAML value, or to each item of a YAML list, and adds the value to total. An empty value keeps the default.
func setFlag(flags *pflag.FlagSet, flag *pflag.Flag, value *yaml.Node, total *tally) error {
	if err := total.add(value, nil); err != nil {
		return err
	}
	if value.Kind == yaml.AliasNode {
		value = value.Alias
	}
	if _, isList := flag.Value.(*list); !isList && value.Kind != yaml.ScalarNode {
		if flag.Name == "meta" {
			return errors.New("expected a single value: enclose JSON in single quotes")
		}
		return errors.New("expected a single value")
	}
	_, usage := pflag.UnquoteUsage(flag)
	separator := ":"
	if flag.Name == "rate-limits" || flag.Name == "rate-allowances" {
		separator = "=" // "api: 600/1m" stands for api=600/1m
	}
	for _, text := range scalars(value, separator) {
		text = trimQuotes(text)
		if flag.Value.Type() == "bool" {
			usage, text = "true or false", cmp.Or(boolWords[strings.ToLower(text)], text)
		}
		if err := flags.Set(flag.Name, text); err != nil {
			return fmt.Errorf("%w (expected: %s)", cleanParseError(err), usage)
		}
	}
	return nil
}

// scalars returns the values in node as strings. YAML parses list items that contain a colon, such as "- config:"
// and "- db.example: 7946", as mappings. This function turns them back into the text that the user meant, with
// separator in place of the colon.
func scalars(node *yaml.Node, separator string) (all []string) {
	switch {
	case node.Kind == yaml.MappingNode:
		for i := 0; i < len(node.Content); i += 2 {
			all = append(all, node.Content[i].Value+separator+strings.Join(scalars(node.Content[i+1], separator), ","))
		}
	case node.Kind == yaml.AliasNode:
		return scalars(node.Alias, separator)
	case node.Kind == yaml.ScalarNode && node.Tag != "!!null":
		all = append(all, node.Value)
	default:
		for _, item := range node.Content {
			all = append(all, scalars(item, separator)...)
		}
	}
	return all
}

// trimQuotes removes surrounding whitespace and the typographic quotes that word processors insert.
func trimQuotes(s string) string {
	return strings.TrimSpace(strings.Trim(strings.TrimSpace(s), "“”„‘’"))
}

// maxTextFile is the maximum size in bytes of a config file or a file of shared keys.
const maxTextFile = 1 << 20

// readText returns the contents of a text file as UTF-8 with "\n" line endings. It also accepts a byte-order mark
// and UTF-16, which editors and shells on Windows often produce.
func readText(path string) ([]byte, error) {
	data, err := files.Read(path, maxTextFile)
	if err != nil {
		return nil, err
	}
	if format, _ := files.Compression(data); format != "" && !utf8.Valid(data) { // a shared key may begin like bzip2
		return nil, fmt.Errorf("%s is compressed with %s, but must be plain text", path, format)
	}
	text, _, _ := transform.String(unicode.BOMOverride(transform.Nop), string(data)) // does not fail, but replaces invalid bytes
	return []byte(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)), nil
}
