package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// read applies a config file with the given text on top of the command-line args, and returns the flags that are
// set.
func read(t *testing.T, text string, args ...string) (string, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "gossipd.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := new(cobra.Command)
	s := new(Settings)
	s.AddFlags(cmd)
	var set []string
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := s.readConfig(path, cmd.Flags()); err != nil {
			return err
		}
		cmd.Flags().Visit(func(f *pflag.Flag) { set = append(set, f.Name+"="+f.Value.String()) })
		return nil
	}
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs(args)
	err := cmd.Execute()
	slices.Sort(set)
	return strings.Join(set, " "), err
}

// utf16LE encodes s as UTF-16 with a byte-order mark, which Notepad calls "Unicode".
func utf16LE(s string) string {
	var b strings.Builder
	for _, u := range utf16.Encode([]rune("\ufeff" + s)) {
		b.WriteByte(byte(u))
		b.WriteByte(byte(u >> 8))
	}
	return b.String()
}

func TestConfig(t *testing.T) {
	const plain = "cluster: demo\nseeds:\n  - a:1\n  - b:1\n"
	const want = "cluster=demo seeds=a:1,b:1"
	for _, c := range []struct {
		name, text, want string
		args             []string
	}{
		{name: "plain", text: plain, want: want},
		{name: "limiters as a mapping", text: "rate-limits:\n  api: 600/1m\n  login: 5/m\n", want: "rate-limits=api=600/1m,login=5/m"},
		{name: "a list of mappings", text: "rate-allowances:\n  - api: 1\n  - login=0\n", want: "rate-allowances=api=1,login=0"},
		{name: "byte-order mark", text: "\ufeff" + plain, want: want},
		{name: "Windows", text: strings.ReplaceAll(plain, "\n", "\r\n"), want: want},
		{name: "UTF-16", text: utf16LE(plain), want: want},
		{name: "tabs", text: "cluster:\tdemo\t\nseeds:\n\t- a:1\n\t- b:1", want: want},
		{name: "non-breaking spaces", text: strings.ReplaceAll(plain, " ", "\u00a0"), want: want},
		{name: "quotes", text: "cluster: 'demo'\nseeds: [\"a:1\", b:1]", want: want},
		{name: "typographic quotes", text: "cluster: “demo”\nseeds: [a:1, b:1]", want: want},
		{name: "one seed", text: "seeds: a:1", want: "seeds=a:1"},
		{name: "number", text: "name: 007", want: "name=007"},
		{name: "empty setting", text: "cluster: demo\nname:\n", want: "cluster=demo"},
		{name: "only comments", text: "# cluster: demo\n", want: ""},
		{name: "prefixes", text: "keep:\n  - config:\n  - silence: # two\n", want: "keep=config:,silence:"},
		{name: "prefixes without dashes", text: "keep:\n  config:\n  silence:\n", want: "keep=config:,silence:"},
		{name: "prefixes in brackets", text: "keep: [config:, silence:]", want: "keep=config:,silence:"},
		{name: "one prefix", text: "keep: config:  # one\r\ncluster: demo", want: "cluster=demo keep=config:"},
		{name: "prefixes with a comma", text: "keep: config:, silence:", want: "keep=config:,silence:"},
		{name: "lines", text: "keep: |\n  config:\n\n  silence:\r\n", want: "keep=config:,silence:"},
		{name: "lines of a flag", text: "cluster: demo", args: []string{"--seeds=a:1\nb:1\n"}, want: "cluster=demo seeds=a:1,b:1"},
		{name: "two flags", text: "cluster: demo", args: []string{"--seeds=a:1, b:1", "--seeds=c:1"}, want: "cluster=demo seeds=a:1,b:1,c:1"},
		{name: "a space before the port", text: "seeds:\n- db.example: 7946", want: "seeds=db.example:7946"},
		{name: "alias", text: "name: &n a\ncluster: *n", want: "cluster=a name=a"},
		{name: "alias of a list", text: "keep: &k [a, b]\nprotect-deletions: [*k, c]", want: "keep=a,b protect-deletions=a,b,c"},
		{name: "long list", text: "keep:\n" + strings.Repeat("  - a\n", 9000), want: "keep=a" + strings.Repeat(",a", 8999)},
		{name: "colon after a backslash", text: `store: C:\new:`, want: `store=C:\new:`},
		{name: "any port", text: "metrics: :9946\nlisten: 10.0.0.1:7946", want: "listen=10.0.0.1:7946 metrics=:9946"},
		{name: "tag prefix", text: "%TAG !y! tag:yaml.org,2002:\n---\ncluster: !y!str demo", want: "cluster=demo"},
		{name: "yes", text: "keep-id: yes", want: "keep-id=true"},
		{name: "Yes and NO", text: "keep-id: Yes\nstrict: NO", want: "keep-id=true strict=false"},
		{name: "IPv6", text: "listen: [::1]:7946 # local\nseeds: [::1]:1, [fe80::1%eth0]:2", want: "listen=[::1]:7946 seeds=[::1]:1,[fe80::1%eth0]:2"},
		{name: "IPv6 items", text: "seeds:\n  - [::1]:1\n  - '[::2]:1'", want: "seeds=[::1]:1,[::2]:1"},
		{name: "IPv6 in brackets", text: "seeds: [[::1]:1, a:1, [::2]:1]", want: "seeds=[::1]:1,a:1,[::2]:1"},
		{name: "asterisks", text: "keep: * # all\ntls-names: *.a.example, *.b.example", want: "keep=* tls-names=*.a.example,*.b.example"},
		{name: "asterisk items", text: "keep: [*]\ntls-names:\n- *.example", want: "keep=* tls-names=*.example"},
		{name: "separators", text: "---\n" + plain + "---\n# end\n---\n", want: want},
		{name: "only a separator", text: "---\n", want: ""},
		{name: "size", text: "max-value: 4 MiB\nmax-keys: 5", want: "max-keys=5 max-value=4194304"},
		{name: "zeros before a number", text: "max-keys: 0100", want: "max-keys=100"},
		{name: "flags win", text: plain, args: []string{"--seeds=c:1"}, want: "cluster=demo seeds=c:1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got, err := read(t, c.text, c.args...); got != c.want || err != nil {
				t.Errorf("config %q sets %q, %v, want %q", c.text, got, err, c.want)
			}
		})
	}
}

func TestConfigErrors(t *testing.T) {
	for _, c := range []struct {
		name, text string
		want       []string
	}{
		{name: "unknown", text: "# x\nclutser: demo", want: []string{`gossipd.yaml:2: unknown setting "clutser"`}},
		{name: "twice", text: "name: a\nname: b", want: []string{"gossipd.yaml:2: name is already set on line 1"}},
		{name: "switch", text: "keep-id: 7", want: []string{"gossipd.yaml:1: keep-id: ", "flag: must be true or false (expected: true or false)"}},
		{name: "number", text: "max-keys: 1e6", want: []string{"gossipd.yaml:1: max-keys: ", "flag: not an integer (expected: maximum number"}},
		{name: "no setting", text: "check: true", want: []string{"gossipd.yaml:1: --check is only valid on the command line: remove this line"}},
		{name: "list", text: "name: [a]", want: []string{"gossipd.yaml:1: name: expected a single value"}},
		{name: "all at once", text: "x: 1\nlog-level: loud", want: []string{"gossipd.yaml:1: ", "gossipd.yaml:2: log-level: "}},
		{name: "other format", text: "cluster = demo", want: []string{`gossipd.yaml:1: use one "name: value" setting per line`}},
		{name: "two documents", text: "name: a\n---\ncluster: b", want: []string{`gossipd.yaml: multiple YAML documents: remove the "---" separator`}},
		{name: "recursive alias", text: "seeds: &a [*a]", want: []string{"gossipd.yaml:1: seeds: ", "contains itself"}},
		{name: "no YAML", text: "name: {a", want: []string{"gossipd.yaml: yaml: line "}},
		{name: "special character", text: "name: @home", want: []string{"quote values that start with a special character"}},
		{name: "Markdown", text: "```yaml\nname: a\n```", want: []string{"gossipd.yaml:1: remove this Markdown code fence"}},
		{name: "code page", text: "name: a\n# f\xfcr", want: []string{"gossipd.yaml:2: invalid UTF-8"}},
		{name: "UTF-16 without mark", text: utf16LE("name: a")[2:], want: []string{"gossipd.yaml:1: invalid UTF-8"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := read(t, c.text)
			for _, want := range c.want {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("config %q: error %v, want %q in it", c.text, err, want)
				}
			}
		})
	}
}

// TestSampleConfigFile checks that gossipd.yaml names only settings that exist.
func TestSampleConfigFile(t *testing.T) {
	sample, err := os.ReadFile("../../gossipd.yaml")
	if err != nil {
		t.Fatal(err)
	}
	all := strings.NewReplacer("# tls", "tls", "# keep", "keep", "# -", "-").Replace(string(sample)) // uncomment the optional settings
	const want = "cluster=demo keep=config: listen=10.0.0.1:7946 name=web-1 " +
		"seeds=10.0.0.1:7946,gossip.example:7946,srv=_gossip._tcp.example,file=/etc/gossipd.seeds shared-keys=/etc/gossipd/shared.key " +
		"store=/var/lib/gossipd " +
		"tls-ca=/etc/gossipd/ca.pem tls-cert=/etc/gossipd/node.pem tls-key=/etc/gossipd/node.key"
	if got, err := read(t, all); got != want || err != nil {
		t.Errorf("sample sets %q, %v, want %q", got, err, want)
	}
}
