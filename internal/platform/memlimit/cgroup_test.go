package memlimit

import (
	"testing"
	"testing/fstest"
)

func TestMemoryHigh(t *testing.T) {
	for _, c := range []struct {
		name, group, mounted string            // the process's line in /proc/self/cgroup, and the cgroup at the mount point
		high                 map[string]string // by directory below the mount point
		want                 int64
	}{
		{"container", "0::/", "/", map[string]string{"": "4096"}, 4096},
		{"service", "0::/a.slice/g.service", "/", map[string]string{"a.slice/": "max", "a.slice/g.service/": "4096"}, 4096},
		{"lower on the slice", "0::/a.slice/g.service", "/", map[string]string{"a.slice/": "4096", "a.slice/g.service/": "8192"}, 4096},
		{"no cgroup namespace", "0::/docker/1/sub", "/docker/1", map[string]string{"sub/": "4096"}, 4096},
		{"no limit", "0::/g.service", "/", map[string]string{"g.service/": "max", "other.service/": "4096"}, 0},
		{"another cgroup is mounted", "0::/docker/12", "/docker/1", map[string]string{"": "4096"}, 0},
		{"outside the namespace", "0::/../other", "/", map[string]string{"": "4096"}, 0},
		{"version 1", "4:memory:/", "/", map[string]string{"": "4096"}, 0},
	} {
		root := fstest.MapFS{
			"proc/self/cgroup": {Data: []byte("1:name=systemd:/x\n" + c.group + "\n")},
			"proc/self/mountinfo": {Data: []byte("20 1 8:1 / / rw - ext4 /dev/sda1 rw\n" +
				"30 20 0:26 " + c.mounted + ` /sys/c\040group rw shared:4 - cgroup2 cgroup2 rw` + "\n")},
		}
		for dir, text := range c.high {
			root["sys/c group/"+dir+"memory.high"] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := memoryHigh(root); got != c.want {
			t.Errorf("%s: memoryHigh = %d, want %d", c.name, got, c.want)
		}
	}
}
