package resolver

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	textunicode "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/grapevine-go/grapevine/internal/redact"
	"github.com/grapevine-go/grapevine/transport"
)

const (
	maxList    = 1 << 20 // maximum size in bytes of a file or HTTP response
	maxAddress = 1 << 10 // maximum size in bytes of one entry in a list
)

// A list holds parsed addresses, and host names that still have to be resolved.
type list struct {
	opts  *Options // for the default port and the node's own network; may be nil
	addrs []transport.Addr
	names []name
}

// A name is a host name to resolve, together with the port to use with each of its IP addresses.
type name struct {
	host, port string
	// dialable is true if the name was written without a prefix such as "dns=". If DNS cannot resolve such a name,
	// the node passes the name itself to its transport, because a custom Dialer may be able to resolve it.
	dialable bool
}

// add parses spec and adds it to the list. The spec has the syntax of [Parse], and must be a bare address, an
// address in the network of Options.Own, or of kind tcp, unix, lb or dns.
func (l *list) add(spec string) error {
	if err := checkExpanded(spec); err != nil {
		return err
	}
	if addr, ok := l.opts.ownNetwork(spec); ok && addr.Network() != "tcp" { // a TCP address is checked below
		l.addrs = append(l.addrs, addr)
		return l.opts.checkOwn(addr.String())
	}
	kind, address, ok := strings.Cut(spec, "=")
	if !ok {
		kind, address = "", spec
		path, isUnix := strings.CutPrefix(spec, "unix:")
		if isUnix && !isPort(path) { // "unix:7946" is a host named unix, not a socket path
			kind, address, ok = "unix", path, true
		}
	}
	// This case comes first, because the other errors quote parts of spec.
	if kind != "unix" && (strings.Contains(spec, "://") || redact.URL(spec) != spec) {
		return fmt.Errorf("%w%s", errURL, l.opts.ownForm())
	}
	switch {
	case kind != "unix" && strings.ContainsAny(spec, ",;"):
		return errList
	case strings.Contains(address, "="):
		return errors.New(`more than one "="`)
	case address == "":
		return errors.New("empty address")
	case ok && kind == "unix":
		l.addrs = append(l.addrs, transport.MakeAddr("unix", address))
		return nil
	case ok && kind != "tcp" && kind != "lb" && kind != "dns":
		return fmt.Errorf("%w %q: a list allows dns, lb, tcp and unix", ErrKind, kind)
	}
	address = addPort(address, l.opts.port())
	host, port, err := splitHostPort(address)
	if err == nil && kind != "tcp" { // a transport with its own dialer may know other names than DNS does
		err = checkHost(host)
	}
	if err != nil {
		return fmt.Errorf("%w%s", err, l.opts.ownForm())
	}
	if host == "" && kind == "dns" {
		return errors.New("no host")
	}
	_, notIP := netip.ParseAddr(host)
	if host != "" && notIP != nil && (kind == "" || kind == "dns") {
		l.names = append(l.names, name{host: host, port: port, dialable: kind == ""})
	} else {
		l.addrs = append(l.addrs, transport.MakeAddr("tcp", address))
	}
	return nil
}

// addPort appends the given port to an address that has none, that is, to a host name or an IP address with or
// without brackets. It returns any other address unchanged.
func addPort(address, port string) string {
	host := address
	if strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host = host[1 : len(host)-1]
	}
	_, notIP := netip.ParseAddr(host)
	if port == "" || notIP != nil && strings.ContainsAny(address, ":[]") {
		return address
	}
	return net.JoinHostPort(host, port)
}

// splitHostPort splits and validates "host:port". It does not resolve the host.
func splitHostPort(address string) (host, port string, err error) {
	host, port, err = net.SplitHostPort(address)
	if err != nil {
		if form, ok := errors.AsType[*net.AddrError](err); ok {
			return "", "", errors.New(form.Err) // drop the address, which the caller's message already quotes
		}
		return "", "", err
	}
	if strings.ContainsFunc(host, unicode.IsSpace) {
		return "", "", fmt.Errorf("space in host %q", host)
	}
	if !isPort(port) {
		return "", "", fmt.Errorf("port %q is not a number from 1 to 65535", port)
	}
	return host, port, nil
}

func isPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n != 0
}

// parseList parses the contents of a file or HTTP response: either one address per line or a JSON array of strings.
// The options may be nil.
func parseList(data []byte, opts *Options) (list, error) {
	l := list{opts: opts}
	if len(data) > maxList {
		return l, fmt.Errorf("more than %d bytes", maxList)
	}
	// Some Windows editors write a byte-order mark or UTF-16. The decoders do not fail, but replace invalid bytes.
	data, _, _ = transform.Bytes(textunicode.BOMOverride(transform.Nop), data)
	var specs []string
	err := json.Unmarshal(data, &specs)
	if err == nil {
		for i, spec := range specs {
			if err := l.addEntry(spec); err != nil {
				return list{}, fmt.Errorf("entry %d of the JSON array: %w", i+1, err)
			}
		}
		return l, nil
	}
	if json.Valid(data) {
		return l, errors.New(`JSON must be an array of strings such as ["10.0.0.1:7946"]`)
	}
	if bytes.HasPrefix(bytes.TrimSpace(data), []byte(`["`)) {
		return l, fmt.Errorf("JSON: %w", err)
	}
	lines := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(data))
	for i, line := range strings.Split(lines, "\n") {
		if err := l.addEntry(uncomment(line)); err != nil {
			if regexp.MustCompile(`(?m)^\s*\[\s*"`).MatchString(lines) {
				err = errors.New("a JSON array must not be combined with comments or other lines")
			}
			return list{}, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return l, nil
}

// addEntry adds one line or JSON element to the list. It ignores blank entries.
func (l *list) addEntry(spec string) error {
	spec = strings.TrimSpace(spec)
	switch {
	case spec == "":
		return nil
	case len(spec) > maxAddress:
		return fmt.Errorf("%.40q…: more than %d bytes", redact.URL(spec), maxAddress)
	}
	if err := l.add(spec); err != nil {
		return fmt.Errorf("%q: %w", redact.URL(spec), err)
	}
	return nil
}

// uncomment removes a trailing comment from line. A comment starts with a "#" at the start of the line or after
// whitespace.
func uncomment(line string) string {
	for i, c := range line {
		if c == '#' && strings.TrimRightFunc(line[:i], unicode.IsSpace) != line[:i] || c == '#' && i == 0 {
			return line[:i]
		}
	}
	return line
}
