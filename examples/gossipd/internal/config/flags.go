package config

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// addFlags gives cmd the flags of "gossipd run", which set the fields of s. The help of cmd shows them in
// groups.
func (s *Settings) AddFlags(cmd *cobra.Command) {
	var groups []*pflag.FlagSet
	group := func(title string) *pflag.FlagSet {
		f := pflag.NewFlagSet(title, pflag.ContinueOnError)
		f.SortFlags = false
		groups = append(groups, f)
		return f
	}
	host, _ := os.Hostname() // if there is none, --name is needed
	f := group("Settings")
	f.StringVar(&s.file, "config", "", "YAML `file` with the flags below")
	f.BoolVar(&s.CheckOnly, "check", false, "say what is wrong with the settings, and start nothing")

	f = group("This node")
	f.StringVar(&s.Cluster, "cluster", "", "`name` of the cluster, the same on all nodes (required)")
	f.StringVar(&s.Name, "name", host, "`name` of this node: unique, and the same after a restart")
	f.StringVar(&s.Listen, "listen", "127.0.0.1:7946", "`address` for other nodes; :7946 for all interfaces")
	f.StringVar(&s.Advertise, "advertise", "", "`address` that other nodes dial, if not that of --listen")

	f = group("Other nodes")
	f.Var(&s.seeds, "seeds", "`where` to find them, see above, with commas between")
	f.TextVar(&s.DNSServer, "dns-server", netip.AddrPort{},
		"`IP:PORT` that answers DNS names, such as 127.0.0.1:8600 of Consul")

	f = group("Data")
	f.StringVar(&s.Store, "store", "", "`folder` for what this node remembers over a restart")
	f.Var(&s.keep, "keep",
		"`prefixes` of keys that survive a restart of all nodes, such as config:, or \"*\" for all keys")
	f.BoolVar(&s.KeepID, "keep-id", false,
		"the folder says which node this is: for containers with a new name at each start")
	f.Var(&s.maxKeys, "max-keys",
		"`number` of keys that a node holds, the same on all nodes; 0: 1048576")
	f.Var(&s.maxValue, "max-value",
		"`size` of the largest value, such as 4MiB, the same on all nodes; 0: 1MiB")
	f.Var((*Duration)(&s.tombstoneTTL), "tombstone-ttl",
		"a deletion blocks imports and defaults for this `duration`, and is retained 30 times as long; 0: 1d")
	f.Var(&s.maxTombstones, "max-tombstones",
		"`number` of deletions that a node retains; 0: 131072, and more during --tombstone-ttl")

	f = group("TLS")
	f.StringVar(&s.cert, "tls-cert", "", "certificate of this node, a PEM `file`")
	f.StringVar(&s.key, "tls-key", "", "its private key, a PEM `file`")
	f.StringVar(&s.ca, "tls-ca", "", "authority whose certificates this node accepts, a PEM `file`")
	f.StringVar(&s.serverName, "tls-server-name", "",
		"`name` in the certificates of all nodes, in place of the address of each")
	f.Var(&s.tlsNames, "tls-names",
		"`patterns` of names in certificates, such as *.gossip.example; each is a --name")
	f.StringVar(&s.sharedKeys, "shared-keys", "",
		"`file` of secret keys that all nodes share, in place of certificates")

	f = group("Operation")
	f.StringVar(&s.APIGroup, "api-group", "", "`group` whose users may call the control API, too, if that is a Unix socket")
	f.StringVar(&s.Metrics, "metrics", "",
		"`address` with nothing but /metrics, and /live and /ready for probes; :9946 for all interfaces")
	f.Var(&s.trustedOrigins, "trusted-origins",
		"`addresses` of the live page behind a proxy, such as https://ops.example")
	f.TextVar(&s.LogLevel, "log-level", slog.LevelInfo, "debug, info, warn or error")
	f.StringVar(&s.logFormat, "log-format", "text", "text or json")

	cmd.SetUsageFunc(func(cmd *cobra.Command) error {
		out := cmd.OutOrStderr()
		fmt.Fprintf(out, "Examples:\n%s\n", cmd.Example)
		for _, g := range groups {
			fmt.Fprintf(out, "\n%s:\n%s", g.Name(), g.FlagUsages())
		}
		fmt.Fprintf(out, "\nControl:\n%s", cmd.InheritedFlags().FlagUsages())
		return nil
	})
	for _, g := range groups {
		cmd.Flags().AddFlagSet(g)
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		f.Value = lenientValue{f.Value, func(text string, err error) {
			err = fmt.Errorf("invalid argument %q for \"--%s\" flag: %w", text, f.Name, err)
			s.flagErrs = append(s.flagErrs, FlagError(cmd, err))
		}}
	})
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { // of an unknown flag, which ends the parsing
		return Error{Err: errors.Join(append(s.flagErrs, FlagError(cmd, err))...)}
	})
}

// lenient is the value of a flag that notes errors. pflag would end at the first one, and hide those of other
// flags.
type lenientValue struct {
	pflag.Value
	report func(text string, err error)
}

func (l lenientValue) Set(text string) error {
	if err := l.Value.Set(text); err != nil {
		l.report(text, err)
	}
	return nil
}

// makeStrict has flags return their errors from now on, for a config file, whose errors name the line.
func makeStrict(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		if l, ok := f.Value.(lenientValue); ok {
			f.Value = l.Value
		}
	})
}

// nearest advises those of names that look like word. It returns "" if none does.
func suggest(word string, names []string) string {
	all := &cobra.Command{SuggestionsMinimumDistance: 2}
	for _, name := range names {
		all.AddCommand(&cobra.Command{Use: name, Run: func(*cobra.Command, []string) {}})
	}
	near := all.SuggestionsFor(word)
	if word == "" || len(near) == 0 {
		return ""
	}
	return fmt.Sprintf("write %s, or ", strings.Join(near, " or "))
}

// namesOf returns the names of flags, each behind a prefix.
func flagNamesOf(flags *pflag.FlagSet, prefix string) (names []string) {
	flags.VisitAll(func(f *pflag.Flag) { names = append(names, prefix+f.Name) })
	return names
}

// flagError adds to an error about the flags of cmd what to do about it.
func FlagError(cmd *cobra.Command, err error) error {
	advice := ""
	if unknown := new(pflag.NotExistError); errors.As(err, &unknown) {
		word := cmp.Or(unknown.GetSpecifiedShortnames(), unknown.GetSpecifiedName()) // the first is for -name
		advice = suggest("--"+word, flagNamesOf(cmd.Flags(), "--"))
		if advice == "" && cmd.Name() == "put" { // a value such as -5
			advice = "write -- before a value that begins with a dash, or "
		}
	}
	return fmt.Errorf("%w: %ssee %q", cleanParseError(err), advice, cmd.CommandPath()+" --help")
}

// plainNumber removes the name of a Go function from the error of a flag.
func cleanParseError(err error) error {
	if n := new(strconv.NumError); errors.As(err, &n) {
		why := n.Err.Error()
		switch {
		case n.Func == "ParseBool":
			why = "this is neither true nor false"
		case errors.Is(n, strconv.ErrSyntax):
			why = "this is no whole number"
		}
		return errors.New(strings.Replace(err.Error(), n.Error(), why, 1))
	}
	return err
}

// synonyms are commands of other programs, and what does the same here.
var synonyms = map[string]string{"rm": "delete", "remove": "delete", "del": "delete", "set": "put", "add": "put", "ls": "list",
	"backup": "export", "restore": "import", "stop": "leave", "start": "run", "nodes": "members", "version": "--version"}

// commandError says that there is no command of this name.
func CommandError(root *cobra.Command, name string) error {
	if same := synonyms[name]; same != "" {
		return fmt.Errorf("no command is called %q: write %s, or see \"gossipd --help\"", name, same)
	}
	var names []string
	for _, cmd := range root.Commands() {
		names = append(names, cmd.Name())
	}
	return fmt.Errorf("no command is called %q: %ssee \"gossipd --help\"", name, suggest(name, names))
}
