package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A doubt is a setting that is valid, but looks like the result of a template or script that lacked a variable. It is
// an error if it is dangerous, or with --strict. Otherwise it is a warning, because the value may be intended.
type doubt struct {
	setting string // where the setting was made: "--name", or "gossipd.yaml:3: name"
	problem string // what is wrong, and what to do about it

	isDangerous bool // the node could lose or expose data, or give wrong answers
}

// securitySettings lists the flags that admit more nodes, or turn encryption off, if they are empty.
var securitySettings = []string{"tls-cert", "tls-key", "tls-ca", "tls-server-name", "tls-names", "shared-keys"}

// dataSettings lists the flags without whose intended value a node loses keys or deletions, or misses its cluster.
var dataSettings = []string{"store", "keep", "protect-deletions", "seeds"}

var (
	// placeholder matches what shells, Kubernetes, template engines and cmd.exe leave of a variable that they did
	// not expand.
	placeholder = regexp.MustCompile(`\$\{[^}]*\}|\$\([^)]*\)|\{\{.*?\}\}|<no value>|%[A-Z_][A-Z0-9_]+%`)
	// bareVariable matches a shell variable without braces.
	bareVariable = regexp.MustCompile(`\$[A-Z_][A-Z0-9_]*`)
)

// doubtsAbout returns the doubts about the value of the flag with the given name. setting says where it was set.
func doubtsAbout(setting, name, value string) []doubt {
	variable := placeholder.FindString(value)
	if variable == "" && name != "keep" && name != "protect-deletions" { // a key prefix may start with a dollar sign, as in $SYS
		variable = bareVariable.FindString(value)
	}
	if variable != "" && name == "seeds" && strings.ContainsAny(value, "@?") {
		variable = "a variable" // the match may be a part of a password
	}
	isSecurity := slices.Contains(securitySettings, name)
	isDangerous := isSecurity || slices.Contains(dataSettings, name)
	switch {
	case variable != "":
		return []doubt{{setting, fmt.Sprintf("contains %s, but gossipd does not expand variables: replace it with its value", variable), isDangerous}}
	case strings.TrimSpace(value) != "":
		return nil
	case isSecurity:
		return []doubt{{setting, "is empty, so it would not protect this node: give it a value, or remove it", true}}
	}
	// A node without seeds is ready immediately, and would answer as if the cluster had no keys. An empty --keep means all keys.
	return []doubt{{setting, "is empty: give it a value, or remove it", name == "store" || name == "seeds"}}
}

// swallowedFlag returns a doubt if the value of the named flag looks like another flag. A script with an unset
// variable produces "--zone --store=data", for example, in which the second flag would silently have no effect.
func swallowedFlag(name, value string, isFlag func(name string) bool) []doubt {
	other, hasDashes := strings.CutPrefix(value, "--")
	if other, _, _ = strings.Cut(other, "="); !hasDashes || !isFlag(other) {
		return nil
	}
	return []doubt{{"--" + name, "has taken the flag --" + other + " as its value: give it a value, or remove it", true}}
}
