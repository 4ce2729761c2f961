package metrics_test

import (
	"encoding/json"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
)

var (
	metricName  = regexp.MustCompile(`grapevine_[a-z_]+`)
	labelValues = regexp.MustCompile(`\b(by|cause|direction|peer_zone|reason|state)=~?"([^"]*)"`)
)

// TestNames checks that every metric and label value mentioned in the alerts, the dashboard and the
// manual exists, and that the reference explains every metric and every refusal reason.
func TestNames(t *testing.T) {
	exists := make(map[string]bool)
	synctest.Test(t, func(t *testing.T) {
		for series := range gather(t, complete(t)) {
			exists[metricName.FindString(series)] = true
			for _, m := range labelValues.FindAllStringSubmatch(series, -1) {
				exists[m[0]] = true
			}
		}
	})
	const reference = "../../docs/operations.md"
	for _, file := range []string{"alerts.yml", "dashboard.json", reference} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if file == reference { // the reference leaves some metrics to the package comment
			text = append(text, packageComment(t)...)
		}
		plain := strings.ReplaceAll(string(text), `\"`, `"`) // undo JSON escaping
		named := map[string]bool{}
		for _, name := range metricName.FindAllString(plain, -1) {
			named[name] = true
			if !exists[name] {
				t.Errorf("%s names %s, which does not exist", file, name)
			}
		}
		for _, m := range labelValues.FindAllStringSubmatch(plain, -1) {
			for value := range strings.SplitSeq(m[2], "|") {
				if label := m[1] + `="` + value + `"`; !exists[label] {
					t.Errorf("%s: no metric has %s", file, label)
				}
			}
		}
		for name := range exists {
			if file == reference && strings.HasPrefix(name, "grapevine_") &&
				!named[strings.TrimSuffix(name, "_bucket")] {
				t.Errorf("%s does not explain %s", file, name)
			}
			reason, ok := strings.CutPrefix(name, `reason="`)
			if ok && file == reference && !strings.Contains(plain, "`"+strings.TrimSuffix(reason, `"`)+"`") {
				t.Errorf("%s does not explain %s", file, name)
			}
		}
	}
}

func packageComment(t *testing.T) string {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), "collector.go", nil, parser.PackageClauseOnly|parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	return f.Doc.Text()
}

// TestClustersAreKeptApart checks that no alert aggregates over several clusters, and that every query of the dashboard
// can be limited to one. Clusters in different namespaces often have the same job.
func TestClustersAreKeptApart(t *testing.T) {
	for file, c := range map[string]struct{ find, want string }{
		"alerts.yml":     {`\bby \([^)]*\)`, "by (cluster, namespace, "},
		"dashboard.json": {`grapevine_[a-z_]+\{[^}]*\$job[^}]*\}`, `{cluster=~\"$cluster\",namespace=~\"$namespace\",`},
	} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		found := regexp.MustCompile(c.find).FindAllString(string(text), -1)
		if len(found) == 0 {
			t.Errorf("%s has no match for %s", file, c.find)
		}
		for _, part := range found {
			if !strings.Contains(part, c.want) {
				t.Errorf("%s has %s, want %s in it", file, part, c.want)
			}
		}
	}
}

// TestAlertsAreComplete checks that each alert has an expression, a summary, a description and a test.
func TestAlertsAreComplete(t *testing.T) {
	text, err := os.ReadFile("alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	tests, err := os.ReadFile("alerts_test.yml")
	if err != nil {
		t.Fatal(err)
	}
	alerts := strings.Split(string(text), "- alert: ")[1:]
	if len(alerts) == 0 {
		t.Fatal("no alerts")
	}
	for _, alert := range alerts {
		name, _, _ := strings.Cut(alert, "\n")
		if !strings.Contains(string(tests), `alertname="`+name+`"`) {
			t.Errorf("alerts_test.yml has no test in which %s fires", name)
		}
		for _, part := range []string{"expr: ", "severity: ", "summary: ", "description: "} {
			if strings.Count(alert, part) != 1 {
				t.Errorf("%s has %d occurrences of %q, want 1", name, strings.Count(alert, part), part)
			}
		}
	}
}

// TestPanelsAreComplete checks that each dashboard panel has a unit, a description and an expression.
func TestPanelsAreComplete(t *testing.T) {
	text, err := os.ReadFile("dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title, Description string
			FieldConfig        struct{ Defaults struct{ Unit string } }
			Targets            []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &dashboard); err != nil || len(dashboard.Panels) == 0 {
		t.Errorf("dashboard.json: %d panels, %v", len(dashboard.Panels), err)
	}
	for _, p := range dashboard.Panels {
		if p.Title == "" || p.Description == "" || p.FieldConfig.Defaults.Unit == "" || len(p.Targets) == 0 {
			t.Errorf("a panel has no title, description, unit or expression: %+v", p)
		}
	}
}
