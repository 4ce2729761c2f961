package server

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/api"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/files"
	"github.com/grapevine-go/grapevine/examples/gossipd/internal/limiters"
	"github.com/grapevine-go/grapevine/gossip"
	"github.com/grapevine-go/grapevine/gossip/events"
	"github.com/grapevine-go/grapevine/gossip/members"
	"github.com/grapevine-go/grapevine/internal/nodeview"
)

const (
	// maxText is the size in bytes of the largest value that is exported as text. Larger values use base64, because
	// JSON escaping can take six bytes per input byte.
	maxText     = 1 << 20
	maxBadLines = 10 // an import stops after this many invalid lines

	// maxFuture is how far in the future an imported timestamp may be without a warning. It allows for the
	// difference between the clocks of the exporting and the importing machine.
	maxFuture = time.Minute

	// catchUpTimeout is how long an import waits for a node that is joining. It ends before a client gives up, which takes a minute.
	catchUpTimeout = 45 * time.Second
)

// export streams a backup of the entries, one JSON object per line. A trailer line with the number of
// entries lets an import detect a truncated backup. The backup omits the system keys other than bans, and also announced
// keys, because a restored copy would show a user as online who has no connection.
//
// If the node may be missing keys, export fails. The command "gossipd export" still gets the keys that the node has, because
// they may be all that is left. That response has the reason as a warning, and is cut off before the trailer, so that no
// import takes it for a whole backup.
func (s *Server) export(w http.ResponseWriter, r *http.Request) {
	prefix := r.FormValue("prefix")
	if reserved(prefix) {
		writeError(w, r, errReserved.Error(), http.StatusBadRequest)
		return
	}
	incomplete := cmp.Or(s.requireAllKeys(r.Context()), s.requireNoLag())
	if incomplete == nil && r.FormValue("allow_partitioned") != "true" {
		incomplete = s.requireContact()
	}
	if isCommand := r.UserAgent() == api.UserAgent; incomplete != nil && !isCommand {
		respondError(w, r, incomplete)
		return
	}
	if err := s.reserveSnapshot(r, listedKeyCost); err != nil {
		writeError(w, r, err.Error(), statusCode(err))
		return
	}

	w.Header().Set("Content-Type", "application/x-ndjson")
	warn(r.Context(), cmp.Or(incomplete, s.checkNotOnlyBans(prefix)))
	out := api.ASCIIWriter{W: w}
	n := 0
	for key, i := range s.Node.Infos(prefix) {
		if !isBackedUp(key, i) {
			continue
		}
		line := backupLine{Key: key, Written: backupTime{i.Stamp}}
		if i.TTL > 0 {
			line.Expires.Time = i.Stamp.Add(i.TTL)
		}
		if writeBackupLine(out, line, i.Value) != nil {
			return // the client disconnected
		}
		n++
	}
	if incomplete != nil {
		_ = http.NewResponseController(w).Flush() // fails only if the client disconnected
		panic(http.ErrAbortHandler)
	}
	api.WriteLine(w, backupLine{Infos: &n})
}

// requireNoLag returns an error that wraps errMissingKeys if the node has been missing writes of its peers for several seconds.
func (s *Server) requireNoLag() error {
	if s.Node.Status().Lag.Since.IsZero() {
		return nil
	}
	return fmt.Errorf(`%w, because it is behind its peers: see "gossipd status"`, errMissingKeys)
}

// requireContact returns an error that wraps errMissingKeys if the node is cut off from other nodes, which may have newer keys.
//
// Status.Partitioned is not enough, because a node without seeds expects no link, and may write the sentinel itself.
func (s *Server) requireContact() error {
	st := s.Node.Status()
	mayRun := func(m members.Member) bool {
		return m.NodeID != st.NodeID && m.State != members.StateLeft && !s.barred(m.NodeID)
	}
	hasLink := slices.ContainsFunc(st.Links, func(k gossip.LinkStatus) bool { return k.Admitted && !k.Caller })
	if !st.Partitioned && (hasLink || !slices.ContainsFunc(s.Members.Members(), mayRun)) {
		return nil
	}
	return fmt.Errorf("%w, because it is cut off from other nodes: export from another node, or, if this one is all that is left, "+
		"add --allow-partitioned (in a URL, allow_partitioned=true)", errMissingKeys)
}

// checkNotOnlyBans returns an error if a backup of prefix would consist of bans. A store keeps the bans whatever --keep says, so a node
// that has lost all of its keys can still have them. Such a backup must not replace an earlier one, any more than an empty backup.
func (s *Server) checkNotOnlyBans(prefix string) (err error) {
	for key, info := range s.Node.InfosAfter(prefix, "") {
		if isBan(key) {
			err = errors.New("it has only bans, because this node has no other keys to back up")
		} else if isBackedUp(key, info) {
			return nil
		}
	}
	return err
}

func isBackedUp(key string, info gossip.Info) bool {
	return !isSystemKey(key) && !info.Announced && !limiters.IsReport(key, info)
}

var banPattern = regexp.MustCompile(`^barred:\d+$`)

func isBan(key string) bool { return reserved(key) && banPattern.MatchString(key) }

// systemKey matches the reserved keys that nodes use, apart from those of events and bans.
var systemKey = regexp.MustCompile(`^((node|duplicate):\d+|suspect:\d+:-?\d+|cluster-id|sentinel|network-uptime|system-db)$`)

// isSystemKey reports whether key is left out of backups. Clients cannot change any key with a reserved prefix, but a
// Go program in the same cluster can store its data in keys such as "node:7:load", which a backup must not lose.
func isSystemKey(key string) bool {
	return reserved(key) && (systemKey.MatchString(key) || events.IsKey(key))
}

// writeBackupLine writes line, which must have a key and no value, with the given value.
func writeBackupLine(w io.Writer, line backupLine, value []byte) error {
	line.Text = new("")
	text, err := json.Marshal(line)
	if err != nil {
		return err
	}
	// The separator cannot occur inside a JSON string, where its quotes would be escaped.
	before, after, _ := bytes.Cut(text, []byte(`,"text":""`))
	if _, err := w.Write(before); err != nil {
		return err
	}
	if len(value) <= maxText && utf8.Valid(value) {
		err = writeText(w, value)
	} else {
		err = writeRawBytes(w, value)
	}
	if err == nil {
		_, err = w.Write(append(after, '\n'))
	}
	return err
}

// restore imports the backup in the request body, limited to the keys that match the prefix parameter. It skips
// invalid lines, imports the rest, and then returns an error that lists the invalid lines. A backup without a trailer is
// an error too.
func (s *Server) restore(r *http.Request) (any, error) {
	query := r.URL.Query()
	prefix, overwrite, undelete := query.Get("prefix"), query.Get("overwrite") == "true", query.Get("undelete") == "true"
	// With undelete, missing keys are rewritten with the current time. A node without all of the data would do that
	// for keys that it has not received, and would overwrite their newer values, as only overwrite may.
	if undelete && overwrite {
		if err := s.requireData(r.Context()); err != nil {
			return nil, err
		}
	} else if undelete {
		if err := s.requireAllKeys(r.Context()); err != nil {
			return nil, fmt.Errorf("nothing was imported, because --undelete could replace newer values: %w. "+
				"An import without --undelete is always safe, and also restores lost keys", err)
		}
	}

	s.awaitCatchUp(r.Context())
	lines, err := openBackup(r.Body)
	if err != nil {
		return nil, err
	}
	var done api.Imported
	isEmpty := true // whether the cluster has only reserved keys
	for key, info := range s.Node.InfosAfter("", "") {
		if isEmpty = reserved(key) || limiters.IsReport(key, info); !isEmpty {
			break
		}
	}
	tombstoneTTL := cmp.Or(s.Config.Timers.TombstoneTTL, gossip.DefaultTombstoneTTL)
	// revived maps each key that this import has undeleted to the timestamp of the line that restored it.
	revived := make(map[string]time.Time)
	var bad []error
	var readErr error
	number, infos, invalid, truncated := 0, 0, 0, true
	for len(bad) < maxBadLines && readErr == nil {
		var text []byte
		var tooLong bool
		text, tooLong, readErr = s.readLine(r, lines)
		number++
		if len(text) == 0 && !tooLong {
			continue
		}
		line, err := parseLine(text)
		if tooLong {
			err = withAdvice(fmt.Errorf("%w: the line is longer than %d bytes", gossip.ErrTooLarge, s.maxLine()))
		}
		// If this line is an entry, the backup counts as truncated until its trailer (the final line with the entry
		// count) is read.
		truncated = err == nil && line.Infos == nil
		switch {
		case truncated && isBan(line.Key):
			if strings.HasPrefix(line.Key, prefix) {
				err = s.restoreBan(r.Context(), line, &done)
			}
			infos++
		case truncated:
			if strings.HasPrefix(line.Key, prefix) {
				_, missing := s.Node.GetInfo(line.Key)
				// The input may hold several concatenated backups. The newest line for a key wins.
				before, again := revived[line.Key]
				revives := undelete && (missing != nil || again && line.Written.After(before))
				if revives {
					revived[line.Key] = line.Written.Time
				}
				isOld := !line.Written.IsZero() && time.Since(line.Written.Time) > tombstoneTTL
				isForgotten := missing != nil && isOld && !isEmpty && !overwrite && !revives
				err = s.restoreOne(r.Context(), line, overwrite || revives, isForgotten, &done)
			}
			infos++
		case err != nil:
			invalid++ // such a line may be a comment, or any number of damaged entries
		case *line.Infos < infos || *line.Infos > infos && invalid == 0:
			err = fmt.Errorf("the trailer lists %d entries, but found %d: lines were removed or added", *line.Infos, infos)
			infos, invalid = 0, 0
		default:
			infos, invalid = 0, 0 // the input may continue with another backup
		}
		if err != nil {
			bad = append(bad, fmt.Errorf("line %d: %w", number, err))
		}
	}
	switch {
	case len(bad) == maxBadLines:
		bad = append(bad, errors.New("too many errors: the remaining lines were not read"))
	case readErr != io.EOF:
		bad = append(bad, fmt.Errorf("line %d: %w", number, readErr))
	case truncated && infos+invalid == 0:
		bad = append(bad, errors.New("nothing to import: provide a file written by \"gossipd export\""))
	case truncated:
		bad = append(bad, fmt.Errorf(`the backup is truncated, because it does not end with a trailer: `+
			`if you wrote or selected these lines yourself, add the line {"infos":%d}`, infos))
	}
	if done.Future > 0 {
		slog.Warn("imported entries that are dated in the future; check the backup and this node's clock",
			"count", done.Future)
	}
	if len(bad) > 0 {
		return nil, fmt.Errorf("%w\nThe other lines were imported (%v). Fix the errors and import the whole file again",
			errors.Join(bad...), done)
	}
	return done, nil
}

// awaitCatchUp waits for a node that is joining, because the tombstones that it is about to receive would remove keys that the
// import has reported as written.
func (s *Server) awaitCatchUp(ctx context.Context) {
	for range catchUpTimeout / readyGrace {
		wait, cancel := context.WithTimeout(ctx, readyGrace)
		err := nodeview.WaitCaughtUp(wait, s.Node)
		cancel()
		if st := s.Node.Status(); err == nil || st.Partitioned || st.Incomplete {
			return
		}
	}
}

// openBackup returns the text of a backup. It accepts UTF-16 and byte-order marks, which Windows tools often produce.
func openBackup(body io.Reader) (*bufio.Reader, error) {
	raw := bufio.NewReader(body)
	head, err := raw.Peek(files.MagicSize)
	if err != nil && err != io.EOF {
		return nil, fmt.Errorf("nothing was imported: %w", err)
	}
	if format, command := files.Compression(head); format != "" {
		return nil, fmt.Errorf("nothing was imported, because the backup is compressed with %s: "+
			"decompress it, as in \"%s FILE | gossipd import\"", format, command)
	}
	return bufio.NewReaderSize(transform.NewReader(raw, unicode.BOMOverride(transform.Nop)), pieceSize), nil
}

// restoreOne writes one backup entry and increments the counter in "done" that matches the outcome. If isNew is
// true, the entry is written with the current time. Otherwise it keeps its original timestamp, so that it cannot
// replace a newer value or a deletion.
func (s *Server) restoreOne(ctx context.Context, line backupLine, isNew, isForgotten bool, done *api.Imported) error {
	now := time.Now()
	if !line.Expires.IsZero() && !line.Expires.After(now) {
		done.Expired++
		return nil
	}
	value := line.RawBytes
	if line.Text != nil {
		value = []byte(*line.Text)
	}
	warn(ctx, s.limiters.CheckLimit(line.Key, value))
	if isNew {
		line.Written = backupTime{}
	}
	isFuture := line.Written.Sub(now) > maxFuture
	if isFuture {
		done.Future++
	}
	info := gossip.Info{Value: value, Stamp: line.Written.Time}
	if !line.Expires.IsZero() {
		from := line.Written.Time
		if from.IsZero() {
			from = now
		}
		info.TTL = line.Expires.Sub(from)
	}
	err := s.add(ctx, line.Key, info)
	if isFuture && errors.Is(err, gossip.ErrConfig) {
		// The node refuses a timestamp that is more than a day ahead, but the value must not be lost. With the current time instead,
		// importing the backup again would undo later writes and deletions. The entry gets the oldest timestamp that beats a default.
		info.Stamp = api.DefaultVersion.Add(time.Second)
		if info.TTL > 0 {
			info.TTL = now.Add(info.TTL).Sub(info.Stamp)
		}
		err = s.add(ctx, line.Key, info)
	}
	if errors.Is(err, gossip.ErrOldVersion) {
		done.Blocked++
	} else if err != nil {
		return err
	}

	switch e, missing := s.Node.Explain(line.Key); {
	case info.Stamp.IsZero():
		done.Written++
	case missing != nil && !isBan(line.Key):
		done.Deleted++
	case !e.Info.Stamp.Equal(info.Stamp) || !bytes.Equal(e.Info.Value, info.Value):
		done.Newer++
	default:
		done.Written++
		if isForgotten {
			done.Forgotten++
		}
	}
	return nil
}

// restoreBan is restoreOne for a ban. A ban always keeps its timestamp, because one that has been lifted would stop a member that has
// since returned. A lifted ban therefore counts as superseded, and not as a deleted key that --undelete would restore.
func (s *Server) restoreBan(ctx context.Context, line backupLine, done *api.Imported) error {
	if line.Key == banKey(s.Node.GetNodeID()) {
		warn(ctx, errors.New(`skipped a ban of this node, which would stop it: if the ban should apply, run "gossipd bar" on another node`))
		return nil
	}
	return s.restoreOne(ctx, line, false, false, done)
}

// A backupLine is one line of a backup: either an entry, or the trailer, in which only Infos is set.
type backupLine struct {
	Key      string     `json:"key,omitempty"`
	Text     *string    `json:"text,omitempty"`      // the value, if it is valid UTF-8 and at most maxText bytes long
	RawBytes []byte     `json:"raw_bytes,omitempty"` // the value otherwise, encoded as base64
	Written  backupTime `json:"written,omitzero"`    // if omitted, an import uses the current time
	Expires  backupTime `json:"expires,omitzero"`    // omitted if the entry never expires
	Infos    *int       `json:"infos,omitempty"`     // number of entries that precede the trailer
}

func parseLine(text []byte) (line backupLine, err error) {
	if !utf8.Valid(text) {
		return line, errors.New("invalid UTF-8: save the file as UTF-8")
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&line); err != nil {
		return line, lineError(err)
	}
	switch {
	case d.More():
		return line, errors.New("unexpected data after the JSON object: use one object per line")
	case line.Infos != nil:
		return line, nil
	case line.Key == "":
		return line, errors.New(`missing "key"`)
	case isSystemKey(line.Key), isBan(line.Key) && line.Written.IsZero():
		return line, errReserved
	case (line.Text == nil) == (line.RawBytes == nil):
		return line, errors.New(`exactly one of "text" and "raw_bytes" is required`)
	case !line.Expires.IsZero() && !line.Expires.After(line.Written.Time):
		return line, errors.New(`"expires" must be later than "written"`)
	}
	return line, nil
}

// lineError rewrites a JSON decoding error so that it tells the user how to fix the backup line.
func lineError(err error) error {
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, new(*timeError)):
		return err
	case strings.HasPrefix(err.Error(), "json: unknown field"): // encoding/json has no type for this error
		return fmt.Errorf(`%w: the fields are "key", "text", "raw_bytes", "written" and "expires"`, err)
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("incomplete line")
	case errors.As(err, new(base64.CorruptInputError)): // encoding/json reports this as a wrong type
		err = errors.New("raw_bytes is not valid base64")
	case errors.As(err, &kind):
		err = fmt.Errorf("%s must not be a JSON %s", cmp.Or(kind.Field, "the line"), kind.Value)
	}
	return fmt.Errorf("%w: each line must be a JSON object, as written by \"gossipd export\"", err)
}
