package resolver

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/redact"
)

// This file recognizes the seeds that can never resolve. DNS would report them as missing names, and a node would wait for them
// as it does during an outage.

// invalid returns the error for a spec that cannot be used, without the secrets in spec. It matches gossip.ErrConfig.
func invalid(what, spec string, reason error) error {
	return configError{fmt.Errorf("%s %q: %w", what, redact.URL(spec), reason)}
}

// A configError matches gossip.ErrConfig without repeating its text, which grapevine.Start adds once for all problems.
type configError struct{ error }

func (e configError) Unwrap() []error { return []error{e.error, plugin.ErrConfig} }

var (
	errList = errors.New("this is a list: write each address as a separate seed")
	errURL  = errors.New(`this is a URL: write "host:port" for a node, or put "http-lb=" before the URL of a server that lists the nodes`)

	// variable matches what shells, Kubernetes, template engines and cmd.exe leave of a variable that they did not expand.
	variable = regexp.MustCompile(`\$[{(]|(?:^|[=:])\$\w|\{\{|<no value>|(?:^|[=:])%[A-Za-z_]\w*%`)
)

// checkExpanded returns an error if spec contains a variable, outside its passwords and queries.
func checkExpanded(spec string) error {
	if variable.MatchString(redact.URL(spec)) {
		return errors.New("a variable has not been expanded: replace it with its value")
	}
	return nil
}

// checkHost returns an error unless host is empty, an IP address or a possible DNS name.
func checkHost(host string) error {
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return nil
	}
	if strings.ContainsAny(host, ",;") {
		return errList
	}
	switch prefix, name, _ := strings.Cut(host, "+"); prefix { // the syntax of Thanos, Cortex and Loki
	case "dns":
		if name != "" {
			return fmt.Errorf(`write "dns=%s" instead of "dns+%[1]s"`, name)
		}
	case "dnssrv", "dnssrvnoa":
		if name != "" {
			return fmt.Errorf(`write "srv=%s", without a port, instead of "%s+%[1]s"`, name, prefix)
		}
	}
	for _, r := range host {
		isOrdinary := unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-._", r)
		if !isOrdinary && (r < utf8.RuneSelf || unicode.In(r, unicode.Pi, unicode.Pf)) { // those are typographic quotes
			return fmt.Errorf("a host name cannot contain %q: write one host name or IP address, without quotes", r)
		}
	}
	switch {
	case strings.HasPrefix(host, ".") || strings.Contains(host, ".."):
		return errors.New("a part of the host name is empty: check its dots, and the variables that it was built from")
	case isPort(host):
		return errors.New(`this is a port: write "host:port"`)
	case strings.Contains(host, ".") && strings.Trim(host, "0123456789.") == "":
		return errors.New("invalid IP address: write four numbers from 0 to 255, without leading zeros")
	}
	return nil
}

// checkOwn returns an error if address, which is in the network of Options.Own, cannot be the address of a node. Only the
// transport knows the valid ones. But if it uses TCP or plain names, as on a broker, they are neither URLs nor lists.
func (o *Options) checkOwn(address string) error {
	network := o.Own.Network()
	hasNames := !strings.ContainsAny(o.Own.String(), ":/,")
	isURL := strings.HasPrefix(address, "//")
	isList := strings.ContainsAny(address, ",;") || strings.Contains(strings.Join(strings.Fields(address), " "), " "+network+":")
	switch {
	case network == "tcp" && isURL:
		return errURL
	case network == "tcp" && isList, !hasNames && strings.Contains(address, ","+network+":"):
		return errList
	case hasNames && isURL:
		return fmt.Errorf("this is a URL, but a seed names a node and not its broker: write %s:NAME", network)
	case hasNames && isList:
		return fmt.Errorf("%w, as %s:NAME", errList, network)
	}
	return nil
}
