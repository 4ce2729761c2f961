package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/grapevine-go/grapevine/examples/gossipd/internal/testenv"
)

// TestSystemd runs three nodes as gossipd.service and gossipd.yaml describe them. Each node must notify systemd
// that it is ready and share its control API with a group. If systemd is installed, the nodes also run under the
// unit's system call restrictions.
func TestSystemd(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	port := sharedPort(t)
	names := dnsServer(t, map[string][]string{"gossip.example": hosts[:]})
	group := groupToShare(t)
	var nodes []*process
	var systemds []*net.UnixConn
	for i, host := range hosts {
		dir := testenv.SocketDir(t)
		systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Net: "unixgram", Name: dir + "/notify"})
		if err != nil {
			t.Fatal(err)
		}
		defer systemd.Close()
		systemds = append(systemds, systemd)
		here := strings.NewReplacer("/usr/local/bin/gossipd", os.Getenv("GOSSIPD_TEST_BINARY"), "/etc/gossipd.yaml", dir+"/gossipd.yaml",
			"${CREDENTIALS_DIRECTORY}/shared.key", write(t, dir, "shared.key", testKey),
			"/var/lib/gossipd", dir+"/store", "/run/gossipd/", dir+"/", "10.0.0.1", host, "web-1", fmt.Sprint("web-", i),
			"# SupplementaryGroups=", "SupplementaryGroups=", "# RuntimeDirectoryMode=", "RuntimeDirectoryMode=", "# SystemCallFilter=", "SystemCallFilter=")
		write(t, dir, "gossipd.yaml", here.Replace(sample(t, "gossipd.yaml", port)))
		unit := here.Replace(sample(t, "gossipd.service", port))
		if tool, err := exec.LookPath("systemd-analyze"); err == nil && i == 0 {
			file := write(t, dir, "gossipd.service", unit)
			if out, err := exec.CommandContext(t.Context(), tool, "verify", file).CombinedOutput(); err != nil || len(out) > 0 {
				t.Errorf("systemd-analyze verify: %v, %s", err, out)
			}
			if out, err := exec.CommandContext(t.Context(), tool, "security", "--offline=true", "--threshold=29", file).CombinedOutput(); err != nil {
				t.Errorf("the exposure of gossipd.service is not below 3: %v, %s", err, out)
			}
			confine(t, tool, unit)
		}
		var start []string
		for line := range strings.Lines(unit) {
			if command, ok := strings.CutPrefix(line, "ExecStart="); ok {
				start = strings.Fields(command)
			}
		}
		if !strings.Contains(unit, "\nType=notify\n") || !strings.Contains(unit, "\nRestartPreventExitStatus=78\n") {
			t.Error("gossipd.service does not wait for gossipd, or restarts it with a wrong setting")
		}
		p := newProcess(t, "web-"+strconv.Itoa(i), append(start[2:], "--dns-server="+names, "--api-group="+group.Name)...)
		p.env = []string{"NOTIFY_SOCKET=" + systemd.LocalAddr().String()}
		nodes = append(nodes, p)
	}
	formCluster(t, nodes, "gossipd", "check")
	for i, systemd := range systemds {
		systemd.SetReadDeadline(time.Now().Add(time.Minute))
		message := make([]byte, 100)
		if n, err := systemd.Read(message); string(message[:n]) != "READY=1" {
			t.Errorf("systemd reads %q, %v from web-%d, want READY=1", message[:n], err, i)
		}
	}
	socket, err := os.Stat(strings.TrimPrefix(nodes[0].api, "--api=unix:"))
	if err != nil {
		t.Fatal(err)
	}
	id := fmt.Sprint(socket.Sys().(*syscall.Stat_t).Gid)
	if mode := socket.Mode().Perm(); id != group.Gid || mode != 0o660 {
		t.Errorf("the socket of the control API belongs to group %s, mode %o, want %s, 660", id, mode, group.Gid)
	}
}

// groupToShare returns a group to which the current user can chown files, preferably not the user's primary group.
func groupToShare(t *testing.T) *user.Group {
	t.Helper()
	ids, err := os.Getgroups()
	if err != nil {
		t.Fatal(err)
	}
	file := write(t, t.TempDir(), "file", "")
	for _, id := range append([]int{1}, append(ids, os.Getgid())...) {
		group, err := user.LookupGroupId(strconv.Itoa(id))
		if err == nil && os.Chown(file, -1, id) == nil {
			return group
		}
	}
	t.Fatal("this user has no group with a name")
	return nil
}

// confine installs a seccomp filter that, like systemd, rejects the system calls and socket families that unit does
// not allow. The filter applies to the calling test and to the processes that it starts afterward. tool is the path
// of systemd-analyze.
func confine(t *testing.T, tool, unit string) {
	t.Helper()
	output := func(name string, args ...string) string {
		out, err := exec.CommandContext(t.Context(), name, args...).Output()
		if err != nil {
			t.Fatalf("%s %q: %v", name, args, err)
		}
		return string(out)
	}
	var calls func(set string) []string
	calls = func(set string) (names []string) {
		for line := range strings.Lines(output(tool, "syscall-filter", set)) {
			switch name := strings.TrimSpace(line); {
			case name == set || name == "" || name[0] == '#':
			case name[0] == '@':
				names = append(names, calls(name)...)
			default:
				names = append(names, name)
			}
		}
		return names
	}
	allowed := calls("@default")
	for _, m := range regexp.MustCompile(`(?m)^SystemCallFilter=(~?)(@[a-z-]+)$`).FindAllStringSubmatch(unit, -1) {
		names := calls(m[2])
		if m[1] == "" {
			allowed = append(allowed, names...)
		} else {
			allowed = slices.DeleteFunc(allowed, func(name string) bool { return slices.Contains(names, name) })
		}
	}

	numbers := strings.TrimSpace(output("go", "list", "-m", "-f={{.Dir}}", "golang.org/x/sys"))
	text, err := os.ReadFile(filepath.Join(numbers, "unix", "zsysnum_linux_"+runtime.GOARCH+".go"))
	if err != nil {
		t.Fatal(err)
	}
	const load, equal = syscall.BPF_LD | syscall.BPF_W | syscall.BPF_ABS, syscall.BPF_JMP | syscall.BPF_JEQ | syscall.BPF_K
	const end = syscall.BPF_RET | syscall.BPF_K
	const allow, refuse = 0x7fff0000, 0x00050000 | uint32(syscall.EPERM) // SECCOMP_RET_ALLOW, SECCOMP_RET_ERRNO
	filter := []syscall.SockFilter{{Code: load}}                         // load the system call number
	for _, m := range regexp.MustCompile(`SYS_(\w+) += (\d+)`).FindAllStringSubmatch(string(text), -1) {
		if name := strings.ToLower(m[1]); name != "socket" && slices.Contains(allowed, name) {
			number, _ := strconv.Atoi(m[2])
			filter = append(filter,
				syscall.SockFilter{Code: equal, Jf: 1, K: uint32(number)}, syscall.SockFilter{Code: end, K: allow})
		}
	}
	filter = append(filter,
		syscall.SockFilter{Code: equal, Jt: 1, K: syscall.SYS_SOCKET}, syscall.SockFilter{Code: end, K: refuse},
		syscall.SockFilter{Code: load, K: 16}) // load the first argument, the address family
	for name, family := range map[string]uint32{
		"AF_UNIX": syscall.AF_UNIX, "AF_INET": syscall.AF_INET, "AF_INET6": syscall.AF_INET6, "AF_NETLINK": syscall.AF_NETLINK,
	} {
		if regexp.MustCompile(`(?m)^RestrictAddressFamilies=.*\b` + name + `\b`).MatchString(unit) {
			filter = append(filter,
				syscall.SockFilter{Code: equal, Jf: 1, K: family}, syscall.SockFilter{Code: end, K: allow})
		}
	}
	filter = append(filter, syscall.SockFilter{Code: end, K: refuse})

	runtime.LockOSThread() // never unlocked, so that the filtered thread exits with the test
	program := syscall.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	const noNewPrivileges, setSeccomp, seccompFilter = 38, 22, 2
	if _, _, err := syscall.RawSyscall6(syscall.SYS_PRCTL, noNewPrivileges, 1, 0, 0, 0, 0); err != 0 {
		t.Fatal(err)
	}
	_, _, refused := syscall.RawSyscall6(syscall.SYS_PRCTL, setSeccomp, seccompFilter,
		uintptr(unsafe.Pointer(&program)), 0, 0, 0)
	if refused != 0 {
		t.Fatal(refused)
	}
}
