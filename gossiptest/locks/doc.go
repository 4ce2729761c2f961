// Locks generates the runtime overlay: patched copies of some of Go's source files, for the -overlay flag of the go
// command. The patches let virtual time advance while goroutines wait for a mutex, or for a signal channel that a
// library keeps in a package variable, as the NATS and etcd clients do. Use it for tests that use gossiptest or
// testing/synctest. In GOFLAGS, it applies to every later go command:
//
//	overlay=$(go run github.com/grapevine-go/grapevine/gossiptest/locks) &&
//		export GOFLAGS="-overlay=$overlay" && go test .
//
// Keep the assignment separate: export hides the failure of a command, and the go command ignores an empty -overlay.
//
// Locks writes the files to the user's cache directory, or to the directory given by -dir, and prints the path to
// pass to -overlay. It does not modify the Go installation.
//
// Goroutines in a synctest bubble then acquire a sync.Mutex in first-come, first-served order. Virtual time still
// stops while they wait for a sync.Mutex that is held outside the bubble, but not while they wait for a
// sync.RWMutex that is held there. Bubbles run one at a time, because they may share locks. Goroutines outside a
// bubble spin while they wait for a mutex.
//
// A select counts as durably blocked even if it also receives from a chan struct{} that was created outside the
// bubble. Waiting for any other outside channel still stops virtual time.
//
// # Seeded runs
//
// The flag -seeded adds the behavior in the rest of this comment. It requires Go 1.27. It fixes the keys of
// the runtime's hash functions, so use it only for tests. Call gossiptest.RequireOverlay in the tests that depend on it.
//
// The seed of a gossiptest run decides the choice among the ready cases of a select, map iteration order, the order
// of simultaneous timers, the global source of math/rand/v2, and which goroutine runs next. GOMAXPROCS is 1, and
// sync.Pool retains nothing. A seed gives a different run than without the flag, and may give another with -race,
// with another Go release or on another architecture.
//
// One goroutine runs at a time, until it blocks, locks a mutex or calls runtime.Gosched. Seeds therefore explore
// interleavings, and find a check and an update that should have been under one lock. Only goroutines that are
// runnable in the same step interleave. Two network deliveries or two calls of Sim.At are separate steps, so start
// competing calls with Sim.Interleave.
//
// A run hangs if a goroutine spins on an atomic variable without runtime.Gosched, or waits for another goroutine in
// a system call. A run may not repeat if the code:
//
//   - iterates over a map of more than eight entries that has pointer keys or was created before the run;
//   - depends on finalizers, runtime.GC, pipes, other processes or goroutines outside the run;
//   - fills a package-level cache under a mutex, outside sync.Once, which affects the first run of a process;
//   - uses the global source of math/rand or crypto/rand in parallel tests.
//
// If two runs of a seed differ, gossiptest.Run shows the first difference. In a test that uses sockets or
// Sim.Machines, the difference is a warning, unless the test calls Sim.Strict.
//
// # Sockets
//
// During a seeded run, package net uses the simulated network, with the behavior of Sim.StrictTCP, and never the
// real one. Its functions return their usual types, so net/http, gRPC and hashicorp/memberlist need no adapter.
// Lookups resolve "n1" and "localhost", and net.Interfaces lists the host's address.
//
// A socket belongs to the host whose goroutine opens it. The test's own goroutines belong to no host, so make calls
// that open sockets inside Cluster.Ask. Each start of a host gets its own copy of http.DefaultTransport, made at its
// first request. Give each host its own instance of any other client, because a connection is subject to the faults of
// the host that opened it. If another host uses the connection, the run gets a warning; see Sim.Strict. There are
// these limitations:
//
//   - Except for net/http, there is no warning about a shared client that does all I/O on its own goroutines, as a
//     grpc.ClientConn does.
//   - Unix, raw and multicast sockets fail, and so do addresses other than 10.0.0.0/16 and loopback. Sockets that
//     are created with package syscall or in C are not intercepted.
//   - A connection does not time out while a partition lasts, so give clients a timeout.
//   - Socket options other than SetLinger are ignored, as are Dialer.Control and Dialer.LocalAddr.
//   - Sockets have no file descriptor, so File fails, as do system calls other than syscall.Read through
//     SyscallConn. Give quic-go a Host.ListenPacket instead.
//   - UDP sockets do not exchange datagrams with Host.ListenPacket or Host.Send, receive no ICMP errors, and are not
//     limited by fault.HostRate or fault.LinkRate.
//
// # Crashes and pauses
//
// After Sim.Machines, a crash kills the goroutines of a host, a pause suspends them, and fault.Clock sets the wall
// clock of package time. See Sim.Machines for the effect on locks and other state that hosts share.
//
// # Power loss
//
// With Sim.Machines, a crash keeps what was written to Host.Dir, but does not make it durable. A power loss may lose
// a write that is not durable, cut it short, or keep only some of its 512-byte sectors. It may also undo a creation,
// rename, removal or truncation; a rename stays atomic. MachineModel.FileSystem decides when a change becomes
// durable. A failure report lists what was lost.
//
// A sync is File.Sync, fsync, fdatasync, syncfs, syscall.Sync, or msync with MS_SYNC, which covers only its range. It
// takes up to 5 ms of virtual time, and covers only the changes made before it began. A write through a descriptor
// with O_SYNC or O_DSYNC is durable immediately. Files and directories have virtual modification times. There are
// these limitations:
//
//   - Host.Dir requires Linux on amd64 or arm64.
//   - Changes of permissions and times are never lost, nor are changes made by C code or other processes. The Sync
//     function of golang.org/x/sys/unix is not seen.
//   - Each directory is a file system of its own, so a rename into or out of it fails with EXDEV. RENAME_EXCHANGE,
//     sendfile, splice and copy_file_range fail with EINVAL; io.Copy works.
//   - Writes to mapped memory are found by comparison, so a sync reads all data in its range of a mapped file.
//
// Without Sim.Machines, every crash on Linux is a power loss that keeps only what POSIX guarantees. Only File.Sync,
// fsync and fdatasync count as syncs, and all writes to a file that was once opened with O_SYNC or O_DSYNC are durable.
// A sync after the crash returns nil, so take acknowledgments through Cluster.Ask. Each sync reads the whole file, so
// keep files small.
package main
