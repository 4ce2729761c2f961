package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A doubt is a setting that is valid, but looks like the result of a template or script that lacked a variable. It is
// a warning by default, because the value may be intended, and an error with --strict.
type doubt struct {
	setting string // where the setting was made: "--name", or "gossipd.yaml:3: name"
	problem string // what is wrong, and what to do about it
}

// securitySettings lists the flags that admit more nodes, or turn encryption off, if they are empty.
var securitySettings = []string{"tls-cert", "tls-key", "tls-ca", "tls-server-name", "tls-names", "shared-keys"}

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
	switch {
	case variable != "":
		return []doubt{{setting, fmt.Sprintf("contains %s, but gossipd does not expand variables: replace it with its value", variable)}}
	case strings.TrimSpace(value) != "":
		return nil
	case slices.Contains(securitySettings, name):
		return []doubt{{setting, "is empty, so it does not protect this node: give it a value, or remove it"}}
	}
	return []doubt{{setting, "is empty: give it a value, or remove it"}}
}
