package advice

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestTranslateKeepsQuotedData(t *testing.T) {
	const text, want = `put "a \"Limits.Value": 9 bytes exceed Limits.Value (1)`, `put "a \"Limits.Value": 9 bytes exceed --max-value (1)`
	if got := Translate(text); got != want {
		t.Errorf("Translate(%q) = %q, want %q", text, got, want)
	}
}

func TestTranslateKeepsPathsAndFlags(t *testing.T) {
	for _, data := range []string{
		"/etc/MaxTopics/gossipd.yaml", "/srv/the Storefront.jsonl", `C:\AllowPlaintext\key`, "MaxPayload/backup", "--AllowPlaintext",
		`key="a/b Limits.Key"`,
	} {
		text, want := "cannot use "+data+": raise Limits.Bytes", "cannot use "+data+": raise --max-bytes"
		if got := Translate(text); got != want {
			t.Errorf("Translate(%q) = %q, want %q", text, got, want)
		}
	}
}

// goAdvice matches advice to use a name of the Go API.
var goAdvice = regexp.MustCompile(`\b([Rr]aise|[Ll]ower|[Ss]et|[Uu]se|call|correct|remove|Keep|through|with|write|in) ` +
	`(its |5 \* )?([A-Za-z]+\.[A-Z]\w+|[A-Z][a-z]+[A-Z]\w+|Announce|Bar|Forget|Leave|Put|Run)\b`)

// unreachable has a part of each message with such advice that the users of gossipd do not see.
var unreachable = []string{
	// gossipd validates or sets these itself.
	"Config.Name", "Config.ClusterID", "KeepNodeID", "KeepSentinel", "Repair requires", "NoWait is set", "Info.Expires",
	"create Options.TLS", "in the result of GetConfigForClient", "set WatchOptions.Prefix", "inspect.Options{Private: true}", "open the page at localhost",
	// gossipd shares no store.
	"a node without SharedStore has used it",
	// gossipd derives no typed keys.
	"call For with each part",
	// gossipd makes no calls.
	"Config.Setup", "Options.MaxConcurrent",
	// Only the plugins and callbacks of a Go program can make this mistake.
	"runtime.Goexit",
}

// TestLibraryAdviceIsTranslated reads the library's source, so that it notices new and reworded messages.
func TestLibraryAdviceIsTranslated(t *testing.T) {
	messages := libraryStrings(t)
	for _, text := range messages {
		isUnreachable := slices.ContainsFunc(unreachable, func(part string) bool { return strings.Contains(text, part) })
		if found := goAdvice.FindString(Translate(text)); found != "" && !isUnreachable {
			t.Errorf("gossipd would advise %q: add %q to phrases, or to unreachable", found, text)
		}
	}

	all := strings.Join(messages, "\n")
	for pair := range slices.Chunk(phrases, 2) {
		if !strings.Contains(all, pair[0]) {
			t.Errorf("the library no longer says %q", pair[0])
		}
	}
}

// libraryStrings returns the string constants in the library's packages that gossipd depends on, apart from those
// that only describe metrics or implement calls.
func libraryStrings(t *testing.T) (all []string) {
	const module = "github.com/grapevine-go/grapevine/"
	out, err := exec.Command("go", "list", "-deps", "-f", `{{range .GoFiles}}{{$.ImportPath}} {{$.Dir}}/{{.}}{{"\n"}}{{end}}`, "../..").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		importPath, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		name, isLibrary := strings.CutPrefix(importPath, module)
		if !isLibrary || strings.HasPrefix(name, "examples/") || name == "gossip/metrics" || name == "gossip/calls" {
			continue
		}
		f, err := parser.ParseFile(token.NewFileSet(), filepath.FromSlash(file), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f, func(n ast.Node) bool {
			text := concatenate(n)
			if text != "" {
				all = append(all, text)
			}
			return text == ""
		})
	}
	return all
}

// concatenate returns the string literals in n, if n is one or a sum.
func concatenate(n ast.Node) string {
	switch n := n.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(n.Value) // empty for a number
		return text
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			return concatenate(n.X) + concatenate(n.Y)
		}
	}
	return ""
}
