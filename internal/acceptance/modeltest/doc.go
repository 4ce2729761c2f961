// Package modeltest contains two model-based, black-box tests. Each generates a plan from a seed, runs it in virtual
// time, and compares what the nodes report with an oracle. The oracles must stay independent of the implementation.
// They use the public API, and know nothing about digests, origins, handovers or the disk format. Apart from test helpers,
// the one use of an internal package is to ask a node for the key of its share of a counter.
//
// # Durability
//
// TestModel checks the guarantees in docs/durability.md. Its plans consist of writes, deletions, versioned writes
// and TTLs, mixed with crashes, clean restarts, wiped, damaged and copied disks, partitions, clock jumps and outages
// that last weeks. They run with scaled timers, on nodes with different KeepInfos. In two of three plans, sessions and
// jobs come and go beside those keys, and exceed tombstone budgets that differ between nodes. After each step, the oracle
// checks the entries of every node against these guarantees:
//
//   - A value that a node has returned or persisted disappears only through its TTL, a newer write or a deletion.
//   - A deletion stays in effect for as long as a node that has the tombstone survives.
//     Sessions and jobs do not change that, and sessions cause no eviction.
//   - The deletion of an ephemeral entry stays in effect against the values that its node has seen, until they expire.
//   - A versioned deletion blocks older versions.
//   - A versioned write overrides a deletion only if that was made TombstoneTTL before both the call and the version.
//   - Connected nodes converge.
//   - A clean restart does not change the entries that the node persists.
//   - A node returns only values that were written, with the timestamps that their writers first reported.
//
// Each plan ends with the checks of package recoverytest, whose times count in the scaled ping intervals. The last writes must then
// survive a crash of all nodes.
//
// # Deploys
//
// TestDeploys runs a service on grapevine.Start, with the default timers. Its pods use entries, counters, ephemeral
// keys, events, calls and queries. They differ in their zones, limits and disks, and some are dial-only. The test
// replaces them in place or by surging, under their old names or new ones, scales up, and scales down abruptly. As
// Kubernetes does, it waits for each new pod to pass the readiness check, and rolls back if a pod cannot hold the
// data. Half of the plans also have crashes, power losses and partitions, often during a deploy. Every second
// plan begins by filling a limit up, and some exceed it by filling both sides of a partition. Half of the plans have
// idle periods of up to a few minutes, in which the links become quiet.
//
// In three of five plans, some rollouts are outages or broken releases. In an outage, all or most pods crash or stop,
// and some or all of them return in any order, while discovery lists either all of them or only those that have
// started. The pods of a broken release, and stuck pods, are listed but never run. A corrected release follows the
// broken one. Some of these plans choose availability: every pod calls Bootstrap when it starts. In all others, an
// operator calls Bootstrap on one pod if no pod is ready, CheckReady advises it, and either a seed is not running
// or the pod has dropped entries and all other pods have crashed.
//
// Users connect to the pods, which announce them under shared keys and under one key for each connection. Some pods do so
// before they have joined, and some persist that prefix. Bursts of visits and jobs exceed small tombstone budgets, often
// while a pod is cut off. The plans with faults also have crash loops, pauses, restarts from an outdated copy of a disk,
// clocks that are ahead and then corrected, and a second process with the ID of a running pod. An operator restores
// backups, and forgets failed members, including those that are only cut off. Every plan writes entries in every way that
// the API offers. TestEveryWayToWriteIsModeled fails if a method or a field of WriteOptions is missing from the plans.
//
// These promises hold at all times:
//
//   - A pod that passes the readiness check has the entries and counts that all ready pods had when it started, even if
//     its network is late or its limits are lower. This requires that one of its seeds is ready, because a pod cannot
//     know of a cluster otherwise. With the choice of availability, it holds only while the cluster is calm.
//   - After a full outage, no pod becomes ready before every seed has run, unless Bootstrap is called. The first ready
//     pod has the entries on the disks of those seeds, or of the seeds that were running when the operator stepped in.
//     Every ready pod has those on its own disk. A pod that is full is exempt.
//   - A pod that returns alone waits a minute for the peers that its disk remembers, even if its seeds list only itself.
//   - With the choice of availability, every running pod becomes ready within a minute, unless a limit prevents that.
//     A pod that loses a peer while it is catching up, and has no other ready peer, may take another minute.
//   - If Shutdown returns nil on a pod that lists a member that is not draining, another pod has its writes.
//   - Anything else that was acknowledged is lost only together with the last pod that had a copy. A deletion may
//     also be undone once a pod has reported that it evicted tombstones. After a start from an outdated copy of a disk,
//     a full budget for tombstones is enough.
//   - A handler runs at most once per request, on the member that was called, and never if the error says that the call
//     is safe to repeat. No call finds a member without its handler.
//   - A subscriber receives each event at most once and in its sender's order, and a gap in place of those that it
//     skips. That holds across pods if it resumes from a position, including one that Progress reported.
//   - A counter never decreases on a pod, and never exceeds the sum of all additions.
//   - A write is refused only at a limit, and is not visible once the refusal has been returned. A write that does
//     not wait can be read on its own pod until the pod refuses it.
//   - An ephemeral key or a share of a counter is refused only when the reserve is nearly used up. A pod that shuts down without
//     publishing its share returns ErrLimit.
//   - A dial-only pod that has had no link for ten seconds lists exactly its own users.
//   - A pod warns of missed withdrawals only if some pod has evicted withdrawals.
//   - A second process with the ID of an established pod stops, and the pod keeps running.
//
// The cluster is calm from when it has converged until the next fault. A deploy is not a fault, and neither is a
// stuck pod or a broken release that leaves the old pods running. A new pod whose network is late is a fault only with
// the choice of availability. These promises hold while the cluster is calm:
//
//   - Shutdown returns nil, and no acknowledged entry, deletion, count or event is lost. The exception is an entry that
//     some ready pod cannot hold, because pods with different limits have been running side by side.
//   - No call is left in doubt, and calls to a pod that stays succeed. Queries ask exactly the members that are not
//     draining.
//   - No pod is reported as failed, and subscribers get no gaps other than for events from before they joined.
//     Those come within 2.5 s, whether the events have expired or been overwritten, and name the sender.
//   - A subscription that omits earlier events gets no gap from a sender that had restarted before it began.
//   - A pod is reported as having left only after its last writes have arrived.
//   - Each member list matches the pods within 2.5 s, including their zones, addresses and Draining.
//   - An ephemeral key exists for as long as its owner runs. Within 2.5 s, it passes to a successor once its owner
//     drains, and disappears once its owner has stopped. A released key lasts until it is taken over or expires.
//   - Each pod lists a user within 2.5 s of the connection, and no longer 2.5 s after the last one has ended, or 4.5 s for a
//     shared key. The exceptions are those of a converged cluster, below.
//   - A connected user does not disappear even for a moment, unless another pod deletes the key. A shared key may also be
//     hidden briefly while one of its pods joins or leaves, and be deleted briefly by a pod that knew of no other announcement.
//   - Repair replaces a version from the future on every pod, even on one that is cut off for some seconds.
//
// After the faults have ended, the cluster converges:
//
//   - Each pod that can hold the data passes the readiness check, so a rollout that raises the limits completes.
//   - All pods have the same entries, everything that is not lost, and correct member lists and ephemeral keys.
//   - Every pod lists every open connection, and a shared key has the value of the latest one, unless a wrong clock leaves
//     the order open. The exceptions are a pod that reports missing entries, a key that a full pod cannot restore, and
//     the connections from before a pod joined, for as long as all of its peers are full.
//   - No pod lists another user, such as one from a backup or a disk. The exception requires more withdrawals than their
//     share of the smallest budget. It applies to a pod that has warned of them or has joined later, until the time in the warning.
//   - The only hidden entries are those of failed pods that have no successor and have not been forgotten. Usage reports them.
//     An entry whose withdrawal a pod has missed may also stay if another pod has forgotten its writer.
//   - Status reports neither Partitioned, Incomplete nor Withheld. The exceptions are a sole survivor that has dropped entries, or
//     whose seeds include a stuck pod, and pods that have given up on former members. Every feature works on every pod.
//   - A pod that cannot hold an entry says so in its Status.
//   - The idle cluster is quiet, both while it exceeds a limit and after room has been made.
//   - At the end of the plan, no other field of Status reports a problem. A new write is on every pod and disk within 4.5 s.
//   - All pods can shut down together within two seconds, in addition to two seconds for handing over shared keys.
//
// # Running the tests
//
// By default, go test runs a fixed sample of plans, and a smaller one with -short. GRAPEVINE_MODEL=count,seed runs
// count plans, starting at seed:
//
//	GRAPEVINE_MODEL=1000,1000000 go test -v -timeout=1h -run=TestDeploys ./internal/acceptance/modeltest
//
// The first failure of each kind is shrunk to the steps that cause it, and printed as a log. GRAPEVINE_MODEL_SHRINK=0 turns
// shrinking off. TestDeploys then prints the whole log, and GRAPEVINE_MODEL_LOG=1 adds the logs of its nodes.
package modeltest
