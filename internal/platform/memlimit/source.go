package memlimit

// A Source says where a limit comes from. Nodes publish it in the field max_bytes_source of their descriptors, so a value
// must never change its meaning. The zero value means that the source is not known.
type Source uint32

// The sources of a limit.
const (
	Setting      Source = 1 // the application has set gossip.Limits.Bytes
	Runtime      Source = 2 // GOMEMLIMIT or debug.SetMemoryLimit
	Cgroup       Source = 3 // the limit of a container, or MemoryMax= in systemd
	CgroupHigh   Source = 4 // MemoryHigh= in systemd
	ResourceAS   Source = 5 // ulimit -v
	ResourceData Source = 6 // ulimit -d
	Machine      Source = 7 // the physical memory
	Flag         Source = 8 // gossipd's --memory
	AddressSpace Source = 9 // what a 32-bit process can address
)

var sources = map[Source]struct{ name, origin string }{
	Setting:      {"setting", "is set in its configuration"},
	Runtime:      {"GOMEMLIMIT", "is derived from its GOMEMLIMIT"},
	Cgroup:       {"cgroup", "is derived from the memory limit of its container (cgroup)"},
	CgroupHigh:   {"cgroup memory.high", "is derived from memory.high of its cgroup (MemoryHigh in systemd)"},
	ResourceAS:   {"RLIMIT_AS", "is derived from its RLIMIT_AS (ulimit -v)"},
	ResourceData: {"RLIMIT_DATA", "is derived from its RLIMIT_DATA (ulimit -d)"},
	Machine:      {"machine", "is derived from the memory of its machine"},
	Flag:         {"--memory", "is derived from its --memory"},
	AddressSpace: {"32-bit address space", "is derived from its 32-bit address space"},
}

// String returns a short name for the log, or "" if s is not known.
func (s Source) String() string { return sources[s].name }

// Origin completes a sentence that begins with "the node's limit". It accepts any value, because s may come from a peer.
func (s Source) Origin() string {
	if known, ok := sources[s]; ok {
		return known.origin
	}
	return "has a source that it does not report, so check its configuration, its GOMEMLIMIT and its memory"
}
