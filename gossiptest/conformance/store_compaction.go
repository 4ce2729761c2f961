package conformance

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// The check in this file crashes a store while it copies its live data to a temporary file, as a log does to compact itself.
//
// A crash at a random moment rarely hits a compaction, and the file that it leaves behind does harm only later: a store that
// reuses the file without truncating it keeps the old tail, and loses whatever it appends after that. So the check learns the
// name and contents of the temporary file from a compaction that completes. It adds that file to a copy of the files from
// before the compaction, opens the copy, and makes the store compact less data than the file holds.

// A fileChange is something that has happened to a file. The zero kind stands for any other change.
type fileChange struct {
	kind     changeKind
	path, to string // to is the new path after a rename
}

func (c fileChange) isRename() bool { return c.kind == fileRenamed }

type changeKind int

const (
	fileCreated changeKind = iota + 1
	fileWritten
	fileRenamed
)

// A compaction is the replacement of a file by a temporary one.
type compaction struct {
	dir      string
	before   map[string][]byte // the files in dir before the compaction, by path
	possible ledger            // what the store may contain after a crash during the compaction
	temp     string            // the path of the temporary file
	data     []byte            // its contents
}

// A spaceUse follows the files of a store whose first large value is replaced, to see whether the store writes over old values.
// A database of pages does, such as SQLite or bbolt, and so has no garbage to compact.
type spaceUse struct {
	first, last map[string][]byte // the contents of the files, by path; first has largeValue(0)
	mayCompact  bool              // a file was renamed, removed or shortened, or could not be read
}

// note records the current contents of the files, and some of their changes.
func (u *spaceUse) note(files map[string][]byte, changes []fileChange) {
	u.mayCompact = u.mayCompact || files == nil || slices.ContainsFunc(changes, fileChange.isRename)
	for path, data := range u.last {
		u.mayCompact = u.mayCompact || len(files[path]) < len(data)
	}
	if u.first == nil {
		u.first = files
	}
	u.last = files
}

// isReused reports whether the first large value has been overwritten in place. The sizes of the files do not show that,
// because a log may allocate its space in advance. The result is false for a store that encrypts its values.
func (u *spaceUse) isReused() bool {
	if u.mayCompact {
		return false
	}
	const samples, size = 4, 32 // more than one sample, because the end of a page may split some
	value := largeValue(0)
	for i := range samples {
		sample := value[i*len(value)/samples:][:size]
		for path, data := range u.first {
			if bytes.Contains(data, sample) && !bytes.Contains(u.last[path], sample) {
				return true
			}
		}
	}
	return false
}

// crashDuringCompaction is a part of the crash-during-put case.
func (tr *storeTrial) crashDuringCompaction(ctx context.Context) {
	if files := readFiles(tr.dirs[len(tr.dirs)-1]); files != nil && len(files) == 0 {
		return // any compaction is a matter for the store's server
	}
	var space spaceUse
	c, why := tr.findCompaction(ctx, &space)
	if c == nil && space.isReused() {
		tr.notChecked("a crash during compaction, which the store does not seem to need, because it reuses the space in its files")
		return
	}
	if c == nil {
		tr.atRisk(risk{"a crash during compaction, if the store compacts its files",
			"a temporary file that the crash leaves behind can replace or corrupt stored values", why})
		return
	}

	// If the old tail is much longer than the live data, the store may take it for garbage, and repair the damage with another
	// compaction. So the first value is only a little shorter than the one in the file.
	tr.resumeCompaction(ctx, c, len(c.data), largeValue(0)[:largestValue*3/4])
	tr.resumeCompaction(ctx, c, len(c.data), nil) // the old record of a deleted key must not return
	tr.resumeCompaction(ctx, c, len(c.data)/2, []byte("short"))
}

// findCompaction overwrites values in a new store until that replaces a file. If it does not, the second result says why.
// It records in space what happens to the files meanwhile.
func (tr *storeTrial) findCompaction(ctx context.Context, space *spaceUse) (_ *compaction, why string) {
	if tr.harness.Flaky == nil {
		return nil, "set Flaky, with which the suite opens its own copies"
	}
	var dir string
	tr.onTest(ctx, func() { dir = tr.newDir() })
	tr.openFlaky(ctx, dir)
	l := ledger{}
	tr.must(l.write(ctx, tr.s, "churn", []byte("value")), l.write(ctx, tr.s, "kept", []byte("value")),
		l.write(ctx, tr.s, "large", largeValue(0)))
	w := watchDir(dir)
	if w == nil {
		return nil, "that needs Linux with inotify"
	}
	defer w.close()

	// observe returns the compaction that step causes, or nil. The step writes the given values to key.
	observe := func(step func(), key string, values ...[]byte) *compaction {
		c := &compaction{dir: dir, before: readFiles(dir), possible: maps.Clone(l)}
		earlier := w.changes()
		isConsistent := c.before != nil && len(earlier) == 0
		c.possible[key] = keyWrites{stored: l[key].stored, pending: values}
		step()
		tr.waitIdle(ctx) // the store may compact in the background
		changes := w.changes()
		space.note(c.before, slices.Concat(earlier, changes))
		c.temp, c.data = findTemporary(changes)
		if !isConsistent || c.temp == "" {
			return nil
		}
		return c
	}
	put := func(key string, values ...[]byte) *compaction {
		return observe(func() {
			for _, value := range values {
				tr.must(l.write(ctx, tr.s, key, value))
			}
		}, key, values...)
	}

	// Stores compact after some amount of garbage, after some number of writes, or when they are closed or opened.
	tr.waitIdle(ctx)
	for i, hasTime := 1, tr.budget(time.Second); i <= 6 || i <= scaled(14, 6) && hasTime(); i++ {
		if c := put("large", largeValue(i)); c != nil {
			return c, ""
		}
	}
	for i, hasTime := 0, tr.budget(2*time.Second); i == 0 || i < scaled(11, 1) && hasTime(); i++ {
		var values [][]byte
		for k := range scaled(100, 10) {
			values = append(values, fmt.Append(nil, i, k))
		}
		if c := put("churn", values...); c != nil {
			return c, ""
		}
	}
	if tr.harness.Reopen != nil {
		if c := observe(func() { tr.reopen(ctx) }, "churn"); c != nil {
			return c, ""
		}
	}
	return nil, "the suite saw no temporary file replace another, so lower the store's threshold, or test another kind of compaction yourself"
}

// findTemporary returns the first file that changes create, write and rename, with the contents that it has now under its
// last name. It ignores files that are too small to hold the store's data, such as a manifest, and returns "" if none is left.
func findTemporary(changes []fileChange) (path string, data []byte) {
	for i, rename := range changes {
		if rename.kind != fileRenamed {
			continue
		}
		isNew := slices.Contains(changes[:i], fileChange{kind: fileCreated, path: rename.path})
		isWritten := slices.Contains(changes[:i], fileChange{kind: fileWritten, path: rename.path})
		if !isNew || !isWritten {
			continue
		}
		last := rename.to
		for _, later := range changes[i+1:] {
			if later.kind == fileRenamed && later.path == last {
				last = later.to
			}
		}
		if data, err := os.ReadFile(last); err == nil && len(data) >= largestValue/2 {
			return rename.path, data
		}
	}
	return "", nil
}

// resumeCompaction opens the store as a crash leaves it when c has written size bytes. It then replaces the large value with
// value, or deletes it if value is nil, and writes until the store has compacted again.
func (tr *storeTrial) resumeCompaction(ctx context.Context, c *compaction, size int, value []byte) {
	var image string
	tr.onTest(ctx, func() { image = tr.newDir() })
	files := maps.Clone(c.before)
	files[c.temp] = c.data[:size]
	tr.must(tr.dirErr, writeSnapshot(files, c.dir, image))
	tr.openFlaky(ctx, image)
	what := fmt.Sprintf("after a crash during compaction that left %d bytes in %s", size, filepath.Base(c.temp))
	tr.settleUnder(ctx, tr.cited(), tr.s, c.possible, what)

	// Stop right after the next compaction, because the one after that would repair the damage.
	w := watchDir(image)
	if w != nil {
		defer w.close()
	}
	isDone := func() bool {
		brief, cancel := context.WithTimeout(ctx, 10*tick) // a store that polls is never idle
		defer cancel()
		tr.waitIdle(brief)
		_, err := os.Stat(image + c.temp[len(c.dir):])
		return err != nil || w == nil || slices.ContainsFunc(w.changes(), fileChange.isRename)
	}
	m, data := model{"kept": []byte("value")}, newNoise(largestValue/8)
	tr.mustAfter(what, m.write(ctx, tr.s, "large", value))
	for i, hasTime := 0, tr.budget(2*time.Second); (i < 32 || i < scaled(1200, 32) && hasTime()) && !isDone(); i++ {
		length := 10
		if i < 128 { // as much garbage as findCompaction has made, in values that are shorter than the file
			length = largestValue / 8
		}
		tr.mustAfter(what, m.write(ctx, tr.s, "churn", data.piece(i, length)))
	}
	tr.mustAfter(what, m.write(ctx, tr.s, "later", []byte("value")))
	tr.waitIdle(ctx)

	what += ", more writes"
	tr.cite(durableRule)
	tr.verify(ctx, m, 1, what)
	tr.verify(ctx, m, 0, what) // may be the first compaction of a store that compacts when it is closed
	tr.cite(atomicRule)
}
