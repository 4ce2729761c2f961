package server

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/gossip"
)

const (
	maxText     = 1 << 20          // bytes of a value that is saved as text, in which one may take six
	maxLine     = 2 * api.MaxValue // bytes
	maxBadLines = 10               // lines with errors at which an import gives up
)

// export serves the infos of users, one a line. Without the last line, a backup was cut.
func (s *Server) export(w http.ResponseWriter, r *http.Request) {
	prefix := r.FormValue("prefix")
	if reserved(prefix) {
		writeError(w, r, errReserved.Error(), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	n := 0
	for key, i := range s.Node.Infos(prefix) {
		if reserved(key) {
			continue
		}
		line := backupLine{Key: key, Written: i.Stamp}
		if i.TTL > 0 {
			line.Expires = i.Stamp.Add(i.TTL)
		}
		if len(i.Value) <= maxText && utf8.Valid(i.Value) {
			text := string(i.Value)
			line.Text = &text
		} else {
			line.RawBytes = i.Value
		}
		if api.WriteLine(w, line) != nil {
			return // the client is gone
		}
		n++
	}
	api.WriteLine(w, backupLine{Infos: &n})
}

// restore writes the infos of a backup whose keys begin with the parameter prefix. Where lines have errors,
// restore writes all other lines, and returns the errors.
func (s *Server) restore(r *http.Request) (any, error) {
	query := r.URL.Query()
	prefix, overwrite, undelete := query.Get("prefix"), query.Get("overwrite") == "true", query.Get("undelete") == "true"
	if undelete {
		if err := s.requireCaughtUp(); err != nil { // it would take other keys for deleted, and replace newer values
			return nil, err
		}
	}
	// Windows saves text as UTF-16, or with a byte-order mark.
	lines := bufio.NewReader(transform.NewReader(r.Body, unicode.BOMOverride(transform.Nop)))
	var done api.Imported
	isNew := true // the cluster, which has no keys of users
	for key := range s.Node.Infos("") {
		if isNew = reserved(key); !isNew {
			break
		}
	}
	tombstoneTTL := cmp.Or(s.Config.Timers.TombstoneTTL, gossip.DefaultTombstoneTTL)
	revived := make(map[string]time.Time) // when the line was written that has brought a key back
	var bad []error
	var readErr error
	number, infos, cut := 0, 0, true
	for len(bad) < maxBadLines && readErr == nil {
		var text []byte
		text, readErr = readLine(lines)
		number++
		if len(text) == 0 {
			continue
		}
		line, err := parseLine(text)
		cut = err == nil && line.Infos == nil // unless another line follows
		switch {
		case cut:
			if strings.HasPrefix(line.Key, prefix) {
				_, missing := s.Node.GetInfo(line.Key)
				before, again := revived[line.Key] // by an older backup in the same file
				revives := undelete && (missing != nil || again && line.Written.After(before))
				if revives {
					revived[line.Key] = line.Written
				}
				written := done.Written
				err = s.restoreOne(r.Context(), line, overwrite || revives, &done)
				isOld := !line.Written.IsZero() && time.Since(line.Written) > tombstoneTTL
				if missing != nil && isOld && !isNew && !overwrite && !revives && done.Written > written {
					done.Forgotten++
				}
			}
			infos++
		case err != nil:
			infos++
		case *line.Infos != infos:
			err = fmt.Errorf("there were %d infos, and here are %d: lines are missing or new", *line.Infos, infos)
			infos = 0
		default:
			infos = 0 // another backup may follow
		}
		if err != nil {
			bad = append(bad, fmt.Errorf("line %d: %w", number, err))
		}
	}
	switch {
	case len(bad) == maxBadLines:
		bad = append(bad, errors.New("the lines after these were not read"))
	case readErr != io.EOF:
		bad = append(bad, fmt.Errorf("line %d: %w", number, readErr))
	case cut && infos == 0:
		bad = append(bad, errors.New("there is nothing to import: give a file that \"gossipd export\" has written"))
	}
	done.NoEnd = cut
	io.Copy(io.Discard, r.Body) // the client reads the response once it has sent all
	if len(bad) > 0 {
		return nil, fmt.Errorf("%w\nAll other lines count (%v). Correct these, and import all again",
			errors.Join(bad...), done)
	}
	return done, nil
}

// restoreOne writes an info as of when it was written, so that it replaces older ones only, or as a new one.
func (s *Server) restoreOne(ctx context.Context, line backupLine, isNew bool, done *api.Imported) error {
	now := time.Now()
	if !line.Expires.IsZero() && !line.Expires.After(now) {
		done.Expired++
		return nil
	}
	value := line.RawBytes
	if line.Text != nil {
		value = []byte(*line.Text)
	}
	if isNew {
		line.Written = time.Time{}
	}
	info := gossip.Info{Value: value, Stamp: line.Written}
	if !line.Expires.IsZero() {
		from := line.Written
		if from.IsZero() {
			from = now
		}
		info.TTL = line.Expires.Sub(from)
	}
	if err := s.add(ctx, line.Key, info); err != nil {
		return err
	}
	if !line.Written.IsZero() {
		e, err := s.Node.Explain(line.Key)
		switch {
		case err != nil:
			done.Deleted++
			return nil
		case !e.Info.Stamp.Equal(line.Written) || !bytes.Equal(e.Info.Value, value):
			done.Newer++
			return nil
		}
	}
	done.Written++
	return nil
}

// saved is a line of a backup: an info, or the end, which has only Infos.
type backupLine struct {
	Key      string    `json:"key,omitempty"`
	Text     *string   `json:"text,omitempty"`      // the value, if it is UTF-8 and no larger than maxText
	RawBytes []byte    `json:"raw_bytes,omitempty"` // any other value, in base64
	Written  time.Time `json:"written,omitzero"`    // left out: now
	Expires  time.Time `json:"expires,omitzero"`    // left out: never
	Infos    *int      `json:"infos,omitempty"`     // number of lines before this one
}

// readLine returns the next line without the space around it. At the end, the error is io.EOF.
func readLine(r *bufio.Reader) (line []byte, err error) {
	for {
		part, err := r.ReadSlice('\n')
		line = append(line, part...)
		switch {
		case len(line) > maxLine:
			return nil, fmt.Errorf("more than %d bytes", maxLine)
		case err != bufio.ErrBufferFull:
			return bytes.TrimSpace(line), err
		}
	}
}

func parseLine(text []byte) (line backupLine, err error) {
	if !utf8.Valid(text) {
		return line, errors.New("these characters are not UTF-8: save the file as UTF-8")
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&line); err != nil {
		return line, lineError(err)
	}
	switch {
	case d.More():
		return line, errors.New("more than a JSON object: write one a line")
	case line.Infos != nil:
		return line, nil
	case line.Key == "":
		return line, errors.New("no key")
	case reserved(line.Key):
		return line, errReserved
	case (line.Text == nil) == (line.RawBytes == nil):
		return line, errors.New("write either text or raw_bytes")
	case !line.Expires.IsZero() && !line.Expires.After(line.Written):
		return line, errors.New("expires is not after written")
	}
	return line, nil
}

// lineError says in plain words why a line is not JSON as in a backup.
func lineError(err error) error {
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, new(*time.ParseError)):
		return fmt.Errorf("%w: write a time such as 2026-01-31T13:45:00Z", err)
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("this is only a part")
	case errors.As(err, &kind):
		err = fmt.Errorf("%s is a %s", cmp.Or(kind.Field, "this"), kind.Value)
	}
	return fmt.Errorf("%w: write a JSON object in each line, as \"gossipd export\" does", err)
}
