package conformance

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// The checks in this file crash a store while it writes a large value, which takes many more steps than a small one.
//
// A harness's Crash may copy the files one by one. While a Put changes several files, such as a database and its journal,
// that can produce a state that no crash leaves behind. The checks therefore first observe what a Put does to the files.

// largestValue is the size of the largest value that a node writes by default.
const largestValue = 1<<20 + 8<<10

// largeValue returns largestValue bytes that cannot be compressed, and have nothing in common with those for another n.
func largeValue(n int) []byte {
	value := make([]byte, largestValue)
	rand.NewChaCha8([32]byte{byte(n), 1}).Read(value)
	return value
}

// A footprint records how one Put has changed the files of a store.
type footprint struct {
	isKnown       bool              // false if the files are too large or cannot be read
	before, after map[string][]byte // the contents of the files, by path
	touched       []string          // the files that were written, created or removed, except temporary ones
	isReplaced    bool              // another file has taken the name of a file in touched
	hasNewNames   bool              // a file was created, renamed or removed, even if only a temporary one
}

// isInPlace reports whether the Put has written to one existing file, without the help of any other.
func (f footprint) isInPlace() bool { return f.isKnown && len(f.touched) == 1 && !f.hasNewNames }

// isSafeToCopy reports whether a copy of the files that overlaps the Put is like a crash.
func (f footprint) isSafeToCopy() bool {
	return f.isInPlace() || f.isKnown && (len(f.touched) == 0 || len(f.touched) == 1 && f.isReplaced)
}

// observePut puts value under the key "key". It first backdates the files, so that a write changes their times even on a
// coarse clock.
func (tr *storeTrial) observePut(ctx context.Context, value []byte) footprint {
	dir := tr.dirs[len(tr.dirs)-1]
	f, infos := footprint{before: readFiles(dir)}, make(map[string]fs.FileInfo)
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			infos[path], err = os.Stat(path)
		}
		if err == nil {
			err = os.Chtimes(path, time.Time{}, infos[path].ModTime().Add(-4*time.Second))
		}
		if err == nil {
			infos[path], err = os.Stat(path)
		}
		return err
	})
	tr.must(putValue(ctx, tr.s, "key", value))
	f.after = readFiles(dir)
	if f.isKnown = err == nil && f.before != nil && f.after != nil; !f.isKnown {
		return f
	}
	for path, was := range infos {
		now, err := os.Stat(path)
		isTouched := err != nil || !now.ModTime().Equal(was.ModTime()) || !bytes.Equal(f.before[path], f.after[path])
		if was.IsDir() {
			f.hasNewNames = f.hasNewNames || isTouched
		} else if isTouched {
			f.touched, f.isReplaced = append(f.touched, path), f.isReplaced || err == nil && !os.SameFile(was, now)
		}
	}
	for path := range f.after {
		if infos[path] == nil {
			f.touched, f.hasNewNames = append(f.touched, path), true
		}
	}
	return f
}

// crashDuringLargePuts is a part of the crash-during-put case. The key "other" must have the value "value".
func (tr *storeTrial) crashDuringLargePuts(ctx context.Context) {
	const what = "after a crash during the Put of a large value"
	isSafe, hasFiles, n := true, false, 0
	for ; n < 5 && isSafe; n++ { // enough to make a database checkpoint its log
		f := tr.observePut(ctx, largeValue(n))
		isSafe, hasFiles = f.isSafeToCopy(), len(f.touched) > 0
	}
	old, begin := largeValue(n), time.Now()
	tr.must(putValue(ctx, tr.s, "key", old))
	took := time.Since(begin)

	const moments = 8
	hasTime := tr.budget(time.Second)
	for i := 0; isSafe && i < moments && hasTime(); i++ {
		n++
		s, value := tr.s, largeValue(n)
		writing, stop := context.WithCancel(ctx)
		defer stop()
		wrote := background(func() error { return s.Put(writing, "key", value) })
		sleep(ctx, took*time.Duration((i*3+4)%moments)/moments)
		tr.crash(ctx)
		stop()
		<-wrote // may fail after the crash
		var err error
		old, err = oneOf(ctx, tr.s, "key", old, value)
		tr.mustAfter(what, err, wantValue(ctx, tr.s, "other", []byte("value")))
	}

	isChecked := isSafe
	if hasFiles && tr.harness.Flaky != nil {
		s, dir, hasTime := tr.s, tr.dirs[len(tr.dirs)-1], tr.budget(2*time.Second)
		for i := 0; (i < scaled(4, 1) || i < 8 && !isChecked) && hasTime(); i++ {
			n++
			value := largeValue(n)
			snapshots, err := snapshotsDuring(ctx, dir, func() error { return s.Put(ctx, "key", value) })
			for _, files := range snapshots {
				var image string
				tr.onTest(ctx, func() { image = tr.newDir() })
				tr.must(tr.dirErr, writeSnapshot(files, dir, image))
				tr.openFlaky(ctx, image)
				_, err := oneOf(ctx, tr.s, "key", old, value)
				tr.mustAfter(what, err, wantValue(ctx, tr.s, "other", []byte("value")))
				isChecked = true
			}
			old = value
			if err != nil {
				break // Windows cannot replace a file while the suite reads it
			}
		}
	}
	switch {
	case isChecked:
	case tr.harness.Flaky == nil:
		tr.notChecked("large values, whose files Crash may not copy consistently; set Flaky, with which the suite opens its own copies")
	default:
		tr.notChecked("large values, because the suite got no consistent copy of the files in the middle of a Put; " +
			"that needs an idle machine, a store that syncs, and files below 16 MiB")
	}
}

// snapshotsDuring calls write, and returns some of the states that the files in dir pass through meanwhile. If two
// consecutive readings of all files agree, the files were in that state between them, and a crash could have left it.
func snapshotsDuring(ctx context.Context, dir string, write func() error) (snapshots []map[string][]byte, err error) {
	same := func(a, b map[string][]byte) bool { return maps.EqualFunc(a, b, bytes.Equal) }
	last := readFiles(dir)
	previous, wrote := last, background(write)
	for len(snapshots) < 6 && len(wrote) == 0 && sleep(ctx, 100*time.Microsecond) {
		files := readFiles(dir)
		if files != nil && same(files, previous) && !same(files, last) {
			snapshots, last = append(snapshots, files), files
		}
		previous = files
	}
	return snapshots, <-wrote
}

// writeSnapshot writes files, which were read from dir, to image. It also copies the subdirectories, which may be empty.
func writeSnapshot(files map[string][]byte, dir, image string) error {
	var errs []error
	filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			errs = append(errs, os.MkdirAll(image+path[len(dir):], 0o700))
		}
		return nil
	})
	for path, data := range files {
		path = image + path[len(dir):]
		errs = append(errs, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600))
	}
	return errors.Join(errs...)
}

// tearOverwrite crashes a store that writes a value over the only copy of the previous one, as a database does whose journal
// is disabled or in memory. It leaves half of the write undone, and reports whether the store is of that kind.
func (tr *storeTrial) tearOverwrite(ctx context.Context) bool {
	old, value := largeValue(0), largeValue(1)
	tr.must(putValue(ctx, tr.s, "key", old))
	f := tr.observePut(ctx, value)
	if !f.isInPlace() {
		return false
	}
	path := f.touched[0]
	before, after := f.before[path], f.after[path]

	// A journal inside the file would hold a second copy of one of the values.
	const samples, size = 16, 32
	var overwritten []int
	for i := range samples {
		sample := old[i*len(old)/samples:][:size]
		at := bytes.Index(before, sample)
		if at < 0 || at+size > len(after) || bytes.Contains(after, sample) {
			continue
		}
		if now := after[at : at+size]; bytes.Contains(value, now) && bytes.Count(after, now) == 1 {
			overwritten = append(overwritten, at)
		}
	}
	if len(overwritten) < samples/2 {
		return false
	}
	slices.Sort(overwritten)
	from, to := overwritten[len(overwritten)/2]&^4095, min(len(before), len(after))
	if writeAt(path, before[from:to], from) != nil {
		return false
	}
	tr.crash(ctx)
	tr.must(writeAt(path, after[from:to], from)) // the old store still has to close
	_, err := oneOf(ctx, tr.s, "key", old, value)
	tr.mustAfter("Put overwrites the old value in "+filepath.Base(path)+" without a journal on disk; after a crash half way through",
		err, wantValue(ctx, tr.s, "other", []byte("value")))
	return true
}

// writeAt does not truncate the file, because a store may have mapped it into memory.
func writeAt(path string, data []byte, offset int) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, int64(offset))
	return errors.Join(err, f.Close())
}
