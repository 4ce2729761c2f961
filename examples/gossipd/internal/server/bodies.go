package server

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
)

// maxValue returns the size in bytes of the largest value that the node accepts.
func (s *Server) maxValue() int { return cmp.Or(s.Config.Limits.Value, api.DefaultMaxValue) }

// readValue reads the value in the body of r; see readBody.
func (s *Server) readValue(r *http.Request) ([]byte, error) {
	limit := s.maxValue()
	return s.readBody(r, limit, func(size any) error {
		return withAdvice(fmt.Errorf("%w: %v bytes exceed the limit of %d", gossip.ErrTooLarge, size, limit))
	})
}

// readBody reads the body of r, which may have up to limit bytes. It rejects an oversized body with the result of
// tooLarge: without reading it if the request has a Content-Length, and otherwise as soon as the body passes the limit.
// The memory stays reserved until the request ends.
func (s *Server) readBody(r *http.Request, limit int, tooLarge func(size any) error) ([]byte, error) {
	return readWithin(s.clients.values, r, limit, tooLarge)
}

// readWithin is like readBody, and takes the memory from b.
func readWithin(b *budget, r *http.Request, limit int, tooLarge func(size any) error) ([]byte, error) {
	if r.ContentLength > int64(limit) {
		return nil, tooLarge(r.ContentLength)
	}
	reserve := func(size int) error {
		if size <= smallBody {
			return nil
		}
		return clientOf(r).reserve(r.Context(), b, 2*size) // the body is copied once
	}
	if r.ContentLength >= 0 {
		if err := reserve(int(r.ContentLength)); err != nil {
			return nil, err
		}
		value := make([]byte, r.ContentLength)
		_, err := io.ReadFull(r.Body, value)
		return value, err
	}

	// A body of unknown length reserves for the limit, but only once it has turned out not to be small.
	body := io.LimitReader(r.Body, int64(limit)+1)
	value, err := io.ReadAll(io.LimitReader(body, smallBody+1))
	if err == nil && len(value) > smallBody {
		if err := reserve(limit); err != nil {
			return nil, err
		}
		value, err = io.ReadAll(io.MultiReader(bytes.NewReader(value), body))
		clientOf(r).shrink(2 * len(value))
	}
	if len(value) > limit {
		return nil, tooLarge(fmt.Sprint("at least ", len(value)))
	}
	return value, err
}

// carriesValue reports whether the body of r is for a handler that limits its size itself.
func carriesValue(r *http.Request) bool {
	return r.Method == http.MethodPut || r.Method == http.MethodPost && (r.URL.Path == publishPath || r.URL.Path == resumePath)
}

// rejectBody sends an error response, and then discards whatever remains of the request body.
// Many clients read the response only after they have sent the body, and would otherwise report a broken pipe.
func rejectBody(w http.ResponseWriter, r *http.Request, f api.Failure, status int) {
	c := clientOf(r)
	c.release()
	conn := http.NewResponseController(w)
	conn.EnableFullDuplex() // if unsupported, the response is only delayed
	writeFailure(w, r, f, status)
	// A client that expects "100 Continue" does not send its body until the server has begun to read.
	isWaiting := !c.hasRead && strings.EqualFold(r.Header.Get("Expect"), "100-continue")
	if conn.Flush() == nil && !isWaiting {
		io.Copy(io.Discard, r.Body)
	}
}

// readLine returns the next line of an import, with surrounding whitespace removed. It returns the last line
// together with io.EOF. A line that cannot hold an acceptable entry is skipped without being buffered in full, and is
// reported by tooLong.
func (s *Server) readLine(r *http.Request, lines *bufio.Reader) (line []byte, tooLong bool, err error) {
	c, limit := clientOf(r), s.maxLine()
	c.release()
	line, err = lines.ReadSlice('\n')
	if err != bufio.ErrBufferFull {
		return bytes.TrimSpace(line), false, err
	}
	// Reading and decoding copy the line several times.
	if err := c.reserve(r.Context(), s.clients.values, 4*limit); err != nil {
		return nil, false, err
	}
	parts, size := [][]byte{bytes.Clone(line)}, len(line)
	for err == bufio.ErrBufferFull {
		line, err = lines.ReadSlice('\n')
		if tooLong = tooLong || size+len(line) > limit; tooLong {
			parts = nil
			c.release()
			continue
		}
		parts, size = append(parts, bytes.Clone(line)), size+len(line)
	}
	return bytes.TrimSpace(bytes.Join(parts, nil)), tooLong, err
}

// maxLine returns the maximum length of a backup line, in bytes. JSON escaping can take six bytes per byte of the
// value, and maxRequest leaves room for the other fields.
func (s *Server) maxLine() int { return min(6*s.maxValue(), 2*api.MaxValue) + maxRequest }

// writeJSON writes v as JSON, followed by end.
func writeJSON(w io.Writer, v any, end string) error {
	// Take a large value out of the entry, and encode it separately.
	var value []byte
	var hasText bool
	takeValue := func(raw *[]byte) {
		if len(*raw) > pieceSize {
			value, hasText, *raw = *raw, utf8.Valid(*raw), []byte{}
		}
	}
	switch entry := v.(type) {
	case api.Info:
		takeValue(&entry.RawBytes)
		v = entry
	case api.Explanation:
		takeValue(&entry.RawBytes)
		v = entry
	case api.Presence:
		takeValue(&entry.RawBytes)
		v = entry
	case api.Event:
		takeValue(&entry.RawBytes)
		v = entry
	}
	text, err := api.Marshal(v)
	if err != nil {
		return err
	}
	if value != nil {
		// The separator cannot occur inside a JSON string, where its quotes would be escaped.
		before, after, _ := bytes.Cut(text, []byte(`,"raw_bytes":""`))
		if _, err := w.Write(before); err != nil {
			return err
		}
		if hasText {
			if err := writeText(w, value); err != nil {
				return err
			}
		}
		if err := writeRawBytes(w, value); err != nil {
			return err
		}
		text = after
	}
	_, err = w.Write(append(text, end...))
	return err
}

// writeText writes the JSON field "text" with a leading comma. It encodes value, which must be valid UTF-8, in
// pieces, because package json would buffer up to six times its size.
func writeText(w io.Writer, value []byte) error {
	_, err := io.WriteString(w, `,"text":"`)
	for len(value) > 0 && err == nil {
		n := min(len(value), pieceSize)
		for n < len(value) && !utf8.RuneStart(value[n]) {
			n--
		}
		quoted, _ := api.Marshal(string(value[:n])) // cannot fail for a string
		_, err = w.Write(quoted[1 : len(quoted)-1])
		value = value[n:]
	}
	if err == nil {
		_, err = io.WriteString(w, `"`)
	}
	return err
}

// writeRawBytes writes the JSON field "raw_bytes" with a leading comma.
func writeRawBytes(w io.Writer, value []byte) error {
	b := bufio.NewWriterSize(w, min(2*len(value), pieceSize)) // Flush returns the first error
	b.WriteString(`,"raw_bytes":"`)
	encoder := base64.NewEncoder(base64.StdEncoding, b)
	encoder.Write(value)
	encoder.Close()
	b.WriteString(`"`)
	return b.Flush()
}

// writeSorted writes a JSON array or object between the two given brackets, and calls writeElement for each entry of m in
// the order of the keys. It stops at the first error.
func writeSorted[V any](out *bufio.Writer, brackets string, m map[string]V, writeElement func(string, V) error) error {
	out.WriteByte(brackets[0])
	for i, name := range slices.Sorted(maps.Keys(m)) {
		if i > 0 {
			out.WriteByte(',')
		}
		if err := writeElement(name, m[name]); err != nil {
			return err
		}
	}
	return out.WriteByte(brackets[1])
}
