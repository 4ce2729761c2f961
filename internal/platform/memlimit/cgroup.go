package memlimit

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path"
	"strconv"
	"strings"

	auto "github.com/KimMachineGun/automemlimit/memlimit"
)

// OfCgroup returns the limit that follows from the process's cgroup. It reports false if it cannot tell, for
// example because the process has run out of file descriptors.
func OfCgroup() (l Limit, ok bool) {
	total, err := auto.FromCgroup()
	if err == nil && total < math.MaxInt64 {
		l = Of(int64(total), Cgroup)
	}
	l = l.Lower(Of(memoryHigh(os.DirFS("/")), CgroupHigh))
	return l, err == nil || errors.Is(err, auto.ErrNoLimit)
}

// memoryHigh returns the lowest memory.high of this process's cgroup and its ancestors, in bytes, or 0 if there is
// none. The kernel throttles a process above that limit, which systemd sets for MemoryHigh=. Only cgroup v2 has it.
// The argument root is the root of the file system.
func memoryHigh(root fs.FS) int64 {
	read := func(name string) string {
		text, _ := fs.ReadFile(root, strings.TrimPrefix(name, "/")) // a missing file sets no limit
		return string(text)
	}
	var group string
	for line := range strings.Lines(read("/proc/self/cgroup")) {
		if name, ok := strings.CutPrefix(line, "0::"); ok {
			group = strings.TrimSuffix(name, "\n")
		}
	}
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace
	lowest := int64(math.MaxInt64)
	for line := range strings.Lines(read("/proc/self/mountinfo")) {
		// The fourth field is the cgroup that is mounted, and the fifth is where; see proc_pid_mountinfo(5).
		mount, kind, _ := strings.Cut(line, " - ")
		fields := strings.Fields(mount)
		if group == "" || len(fields) < 5 || !strings.HasPrefix(kind, "cgroup2 ") {
			continue
		}
		below, ok := strings.CutPrefix(group+"/", strings.TrimSuffix(unescape(fields[3]), "/")+"/")
		if !ok || strings.HasPrefix(below, "../") { // the process is outside the part that is mounted here
			continue
		}
		for dir := path.Clean("/" + below); ; dir = path.Dir(dir) {
			text := strings.TrimSpace(read(path.Join(unescape(fields[4]), dir, "memory.high")))
			if n, err := strconv.ParseInt(text, 10, 64); err == nil && n > 0 { // "max" means no limit
				lowest = min(lowest, n)
			}
			if dir == "/" {
				break
			}
		}
	}
	if lowest == math.MaxInt64 {
		return 0
	}
	return lowest
}
