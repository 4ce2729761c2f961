package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/grapevine-go/grapevine/gossip"
)

const (
	maxText     = 1 << 20      // bytes of a value that is saved as text, in which one may take six
	maxLine     = 2 * maxValue // bytes
	maxBadLines = 10           // lines with errors at which an import gives up
)

// export serves the infos of users, one a line. Without the last line, a backup was cut.
func (a *api) export(w http.ResponseWriter, r *http.Request) {
	prefix := r.FormValue("prefix")
	if reserved(prefix) {
		fail(w, r, errReserved.Error(), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	n := 0
	for key, i := range a.g.Infos(prefix) {
		if reserved(key) {
			continue
		}
		line := saved{Key: key, Written: i.Stamp}
		if i.TTL > 0 {
			line.Expires = i.Stamp.Add(i.TTL)
		}
		if len(i.Value) <= maxText && utf8.Valid(i.Value) {
			text := string(i.Value)
			line.Text = &text
		} else {
			line.RawBytes = i.Value
		}
		if writeLine(w, line) != nil {
			return // the client is gone
		}
		n++
	}
	writeLine(w, saved{Infos: &n})
}

// imported counts what has become of the infos in a backup.
type imported struct {
	Written int `json:"written"` // also counts those that were there already
	Newer   int `json:"newer"`   // changed since, and left so
	Deleted int `json:"deleted"` // deleted since, and left so
	Expired int `json:"expired"` // passed over

	// Forgotten counts written keys that are older than --tombstone-ttl and were missing from a non-empty
	// cluster. They may have been deleted, because an import overrides deletions of that age.
	Forgotten int `json:"forgotten,omitempty"`

	NoEnd bool `json:"no_end,omitempty"` // the last line of a backup is missing
}

func (i imported) String() string {
	return fmt.Sprintf("written: %d, newer ones that stayed: %d, deleted since: %d, expired: %d",
		i.Written, i.Newer, i.Deleted, i.Expired)
}

// restore writes the infos of a backup whose keys begin with the parameter prefix. Where lines have errors,
// restore writes all other lines, and returns the errors.
func (a *api) restore(r *http.Request) (any, error) {
	query := r.URL.Query()
	prefix, overwrite, undelete := query.Get("prefix"), query.Get("overwrite") == "true", query.Get("undelete") == "true"
	if undelete {
		if err := a.lacks(); err != nil { // it would take other keys for deleted, and replace newer values
			return nil, err
		}
	}
	// Windows saves text as UTF-16, or with a byte-order mark.
	lines := bufio.NewReader(transform.NewReader(r.Body, unicode.BOMOverride(transform.Nop)))
	var done imported
	isNew := true // the cluster, which has no keys of users
	for key := range a.g.Infos("") {
		if isNew = reserved(key); !isNew {
			break
		}
	}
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
				_, missing := a.g.GetInfo(line.Key)
				before, again := revived[line.Key] // by an older backup in the same file
				revives := undelete && (missing != nil || again && line.Written.After(before))
				if revives {
					revived[line.Key] = line.Written
				}
				written := done.Written
				err = a.restoreOne(r.Context(), line, overwrite || revives, &done)
				isOld := !line.Written.IsZero() && time.Since(line.Written) > a.tombstoneTTL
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
func (a *api) restoreOne(ctx context.Context, line saved, isNew bool, done *imported) error {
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
	if err := a.add(ctx, line.Key, info); err != nil {
		return err
	}
	if !line.Written.IsZero() {
		e, err := a.g.Explain(line.Key)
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
