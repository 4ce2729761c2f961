package gossiptest

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/grapevine-go/grapevine/internal/sim/report"
)

// A printed report fills at most maxRows rows of a terminal that is rowWidth columns wide.
const maxRows, rowWidth = 100, 160

// A section is a part of a report. Its text consists of whole lines.
type section struct {
	weight int // the section's share of the rows, if the report is too long
	text   string
}

// Weights of sections.
const (
	fileOnly = -1 // never printed
	verbatim = 0  // never shortened
	minor    = 1
	major    = 4
)

func joinSections(sections []section) string {
	var b strings.Builder
	for _, s := range sections {
		b.WriteString(s.text)
	}
	return b.String()
}

// failWith fails the test with a report.
func (r *runner) failWith(sections ...section) {
	r.t.Helper()
	if r.unabridged {
		r.fail(joinSections(sections))
		return
	}
	r.fail(r.printable(sections...))
}

// printable returns the text to print for a report. If the report is too long, printable writes it to a file, and
// returns an abridged report that names the file.
func (r *runner) printable(sections ...section) string {
	full := joinSections(sections)
	sections = slices.DeleteFunc(slices.Clone(sections), func(s section) bool { return s.weight == fileOnly })
	if rows(full) <= maxRows && joinSections(sections) == full {
		return full
	}
	path, err := r.writeReport(full)
	if err != nil {
		return fmt.Sprintf("%s\n  the report is printed in full, because it could not be saved: %v\n", strings.TrimRight(full, "\n"), err)
	}
	return abridge(append(sections, section{verbatim, "  full report: " + path + "\n"}))
}

// writeReport writes text to a new file that outlives the test, and returns its path. The file is among the test's
// artifacts if go test keeps them, and otherwise in the system's temporary directory.
func (r *runner) writeReport(text string) (string, error) {
	f, err := os.CreateTemp(r.artifactDir(), fmt.Sprintf("gossiptest-%.40s-*.txt", r.filePrefix()))
	if err != nil {
		return "", err
	}
	if _, err := f.WriteString(text); err != nil {
		f.Close()
		return "", err
	}
	return f.Name(), f.Close()
}

// abridge shortens the sections in place until they fit in maxRows, and joins them. Rows are shared by weight, and a
// section that needs less than its share leaves the rest to the others.
func abridge(sections []section) string {
	need := make([]int, len(sections))
	for i, s := range sections {
		if s.weight != verbatim {
			sections[i].text = clipLines(foldStacks(s.text))
		}
		need[i] = rows(sections[i].text)
	}
	allowed := func(i, share int) int {
		if sections[i].weight == verbatim {
			return need[i]
		}
		return min(need[i], max(share*sections[i].weight, 3)) // 3 rows hold a clipped line and a note
	}
	share := maxRows
	for ; share > 1; share-- {
		total := 0
		for i := range sections {
			total += allowed(i, share)
		}
		if total <= maxRows {
			break
		}
	}
	for i, s := range sections {
		sections[i].text = omitMiddle(s.text, allowed(i, share))
	}
	return joinSections(sections)
}

// rows returns the number of terminal rows that text fills.
func rows(text string) (n int) {
	for line := range strings.Lines(text) {
		n += 1 + (len(strings.TrimSuffix(line, "\n"))-1)/rowWidth
	}
	return n
}

// clipLines shortens each line to two rows, and ends it with a newline. It keeps the end of a line, where an error
// has its cause.
func clipLines(text string) string {
	const head, tail = 200, 80 // in bytes
	var b strings.Builder
	for line := range strings.Lines(text) {
		if line = strings.TrimSuffix(line, "\n"); len(line) > 2*rowWidth {
			line = strings.ToValidUTF8(fmt.Sprintf("%s ... (%d bytes omitted) ... %s", line[:head], len(line)-head-tail, line[len(line)-tail:]), "")
		}
		b.WriteString(line + "\n")
	}
	return b.String()
}

// omitMiddle shortens text to limit rows. It keeps the beginning, which says what happened, and the end, which has the
// latest events or the advice.
func omitMiddle(text string, limit int) string {
	if rows(text) <= limit {
		return text
	}
	lines := slices.Collect(strings.Lines(text))
	from, to, left := 0, len(lines), limit-1
	for ; from == 0 || left-rows(lines[from]) >= limit/2; from++ {
		left -= rows(lines[from])
	}
	for ; left >= rows(lines[to-1]); to-- {
		left -= rows(lines[to-1])
	}
	return strings.Join(slices.Replace(lines, from, to, fmt.Sprintf("    ... (%d lines omitted)\n", to-from)), "")
}

// These patterns match the runtime's stack traces, which may be indented.
const (
	framePattern = ` *(.+)\n *\t(?:.*/)?(.+:\d+).*\n` // the call, and its file and line
	stackPattern = `( *)goroutine (\d+) .*:\n(?:` + framePattern + `| *\.\.\..* elided\.\.\.\n)+(?: *\n)?`
)

// foldStacks shortens the goroutine stacks in text. In each series of stacks, it merges those with the same calls and
// keeps only a few, so that the explanations between the series stay in the report.
func foldStacks(text string) string {
	const shown = 4
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	stack, frame := regexp.MustCompile(stackPattern), regexp.MustCompile(framePattern)
	return regexp.MustCompile(`(?m)^(?:`+stackPattern+`)+`).ReplaceAllStringFunc(text, func(series string) string {
		var order []string
		heads, count, margin := map[string]string{}, map[string]int{}, ""
		all := stack.FindAllStringSubmatch(series, -1)
		// Prefer low goroutine IDs, because the oldest goroutine of a host is the one that executes Run.
		slices.SortFunc(all, func(a, b []string) int { return cmp.Or(len(a[2])-len(b[2]), cmp.Compare(a[2], b[2])) })
		for _, m := range all {
			margin = m[1]
			calls := report.Indent(briefCalls(frame.FindAllStringSubmatch(m[0], -1)), margin+"  ")
			count[calls]++
			if count[calls] > 1 {
				continue
			}
			heads[calls] = firstLine(m[0])
			order = append(order, calls)
		}
		var b strings.Builder
		left := len(all)
		for _, calls := range order[:min(shown, len(order))] {
			b.WriteString(heads[calls])
			if n := count[calls]; n > 1 {
				fmt.Fprintf(&b, " (and %d like it)", n-1)
			}
			b.WriteString("\n" + calls)
			left -= count[calls]
		}
		if left > 0 {
			fmt.Fprintf(&b, "%s... (%d goroutines omitted)\n", margin, left)
		}
		return b.String()
	})
}

// briefCalls formats the matches of framePattern in one stack, one per line and without arguments. It keeps the
// innermost calls outside the runtime, and the go statement.
func briefCalls(frames [][]string) string {
	const shown = 6
	var calls []string
	for _, f := range frames {
		name, _, _ := strings.Cut(f[1], " in goroutine ")
		if function, _, _ := strings.CutLast(name, "("); function != "" && strings.HasSuffix(name, ")") {
			name = function
		}
		if !strings.HasPrefix(name, "runtime.") && !strings.HasPrefix(name, "internal/") {
			calls = append(calls, name+" "+f[2])
		}
	}
	if len(calls) > shown+2 {
		calls = slices.Replace(calls, shown, len(calls)-1, "...")
	}
	return strings.Join(calls, "\n")
}
