package core_test

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var rewrite = flag.Bool("rewrite", false, "update the expected output in testdata/*.txt")

// TestTranscripts is a golden test. It runs the commands in each testdata/*.txt file against a small cluster, and
// compares the resulting frames and events with the recorded ones. testdata/README.md describes the format.
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob(filepath.Join("testdata", "*.txt"))
	if err != nil || len(files) == 0 {
		t.Fatalf("there are no transcripts: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			text, line, s := "", 1, newStage(t)
			for _, par := range paragraphs(string(b)) {
				said := s.play(file, line, par.commands)
				if diff := cmp.Diff(par.said, said); diff != "" && !*rewrite {
					t.Errorf("%s:%d: after\n%s\nthe output differs (-want +got):\n%s", file, line, par.commands, diff)
				}
				line += strings.Count(par.String(), "\n")
				par.said = said
				text += par.String()
			}
			if *rewrite && !t.Failed() {
				if err := os.WriteFile(file, []byte(strings.TrimSuffix(text, "\n")), 0o666); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// A paragraph is a block of a transcript, delimited by blank lines.
type paragraph struct {
	commands string // commands and comments, each line with its newline
	said     string // the output of the commands
}

const rule = "----\n"

func (p paragraph) String() string {
	if p.said == "" && onlyComments(p.commands) {
		return p.commands + "\n"
	}
	return p.commands + rule + p.said + "\n"
}

func onlyComments(text string) bool {
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, "#") {
			return false
		}
	}
	return true
}

func paragraphs(text string) []paragraph {
	var ps []paragraph
	for text := range strings.SplitSeq(strings.TrimRight(text, "\n"), "\n\n") {
		var p paragraph
		p.commands, p.said, _ = strings.Cut(text+"\n", rule)
		ps = append(ps, p)
	}
	return ps
}

// Parsing a transcript and formatting it again must reproduce the text.
func TestTranscriptParagraphsRoundTrip(t *testing.T) {
	const text = "# what it is about\n\n# a comment\nnodes 1\nstart 1\n----\nsaid\n  more\n\nrun 1s\n----\n"
	ps := paragraphs(text)
	want := []paragraph{{"# what it is about\n", ""}, {"# a comment\nnodes 1\nstart 1\n", "said\n  more\n"}, {"run 1s\n", ""}}
	if diff := cmp.Diff(want, ps, cmp.AllowUnexported(paragraph{})); diff != "" {
		t.Errorf("paragraphs(%q): (-want +got)\n%s", text, diff)
	}
	again := ""
	for _, p := range ps {
		again += p.String()
	}
	if diff := cmp.Diff(text+"\n", again); diff != "" {
		t.Errorf("written again: (-want +got)\n%s", diff)
	}
}
