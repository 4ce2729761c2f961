package resolver

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/grapevine-go/grapevine/transport"
)

const (
	maxList    = 1 << 20 // bytes of a file or of an HTTP response
	maxAddress = 1 << 10 // bytes of an address in it
)

// list is a list of addresses. Those of names are yet to be looked up.
type list struct {
	port  string // of an address without one; "": such an address is an error
	addrs []transport.Addr
	names []name
}

// name is a host name whose IP addresses are looked up, and the port of each.
type name struct {
	host, port string
	dialable   bool // it was written without a kind: if no name server knows it, the Dialer of a node may
}

// add adds the address that spec describes, as it is for [Parse]: of kind tcp, unix, lb or dns, or an address
// alone.
func (l *list) add(spec string) error {
	kind, address, ok := strings.Cut(spec, "=")
	if !ok {
		kind, address = "", spec
		path, isUnix := strings.CutPrefix(spec, "unix:")
		if isUnix && !isPort(path) { // with a port, it is a host named unix
			kind, address, ok = "unix", path, true
		}
	}
	switch {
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
	address = addPort(address, l.port)
	host, port, err := splitHostPort(address)
	if err != nil {
		return err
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

// addPort returns address with port, if address is a host alone: a name, or an IP address with or without
// brackets.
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

// splitHostPort checks the form of "host:port" without looking anything up.
func splitHostPort(address string) (host, port string, err error) {
	host, port, err = net.SplitHostPort(address)
	if err != nil {
		var form *net.AddrError
		if errors.As(err, &form) {
			return "", "", errors.New(form.Err) // the address is in the message already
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

// parseList parses what a file or an HTTP server says: lines, or a JSON array of strings. port is that of
// addresses without one, see list.
func parseList(data []byte, port string) (list, error) {
	l := list{port: port}
	if len(data) > maxList {
		return l, fmt.Errorf("more than %d bytes", maxList)
	}
	data = toUTF8(data)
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
			return list{}, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return l, nil
}

// addEntry adds what one entry of a list describes, which is nothing if it is empty.
func (l *list) addEntry(spec string) error {
	spec = strings.TrimSpace(spec)
	switch {
	case spec == "":
		return nil
	case len(spec) > maxAddress:
		return fmt.Errorf("%.40q…: more than %d bytes", spec, maxAddress)
	}
	if err := l.add(spec); err != nil {
		return fmt.Errorf("%q: %w", spec, err)
	}
	return nil
}

// uncomment returns line up to a "#" that begins it or stands behind a space.
func uncomment(line string) string {
	for i, c := range line {
		if c == '#' && strings.TrimRightFunc(line[:i], unicode.IsSpace) != line[:i] || c == '#' && i == 0 {
			return line[:i]
		}
	}
	return line
}

// toUTF8 removes a byte-order mark, and decodes UTF-16 that has one: some editors on Windows write it.
func toUTF8(data []byte) []byte {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(data, []byte("\xff\xfe")):
		order = binary.LittleEndian
	case bytes.HasPrefix(data, []byte("\xfe\xff")):
		order = binary.BigEndian
	default:
		return bytes.TrimPrefix(data, []byte("\xef\xbb\xbf"))
	}
	var units []uint16
	for data = data[2:]; len(data) >= 2; data = data[2:] {
		units = append(units, order.Uint16(data))
	}
	return []byte(string(utf16.Decode(units)))
}
