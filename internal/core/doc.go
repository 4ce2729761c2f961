// Package core is the gossip protocol as a state machine: one input in, a list of effects out.
//
// It has no goroutine, lock, channel, log or clock. A driver tells it what has happened and what
// time it is, and does what it asks for. The same inputs with the same seed give the same outputs,
// bit for bit. A Core has one owner at a time. Package gossip drives it with real links, package
// gossiptest/sim with simulated ones:
//
//	c := core.New(cfg)
//	for in := range inputs {
//		out := c.Step(now, in)
//		// 1. Make out.Persist durable, then put in InPersisted. Nothing is sent before that.
//		// 2. Send the frames of out.Sends, one a link; put in InSent after each.
//		// 3. Begin out.Dials; put in InDialed or InDialFailed.
//		// 4. Close out.Closes; put in InDown.
//		// 5. Report out.Changes, out.Events and out.Replies.
//		// 6. Put in InDeadline at out.Next.
//	}
//
// # Terms
//
//   - An info is a key, a value and a lifetime. Once it has expired, an expired record stays,
//     without the value, which keeps older infos of the key out.
//   - An origin is one life of a node: a node ID and an incarnation. It numbers its writes.
//   - A node covers an origin up to a number if it holds each write up to that number, or a newer
//     info of the same key. That number is its mark for the origin.
//   - A frame claims a range of writes once it has all their infos. Its receiver then covers that
//     range. A standin in a frame names a write of the range that another origin has replaced.
//   - In the tree of an origin, the parent pushes infos to this node. An alternate is a peer that
//     has advertised the same infos, and takes the place of a parent that is lost.
//   - In a unary exchange, a caller that has no link sends one request and gets one answer.
//   - A base is a set of infos that many simulated nodes share and begin with.
//
// # Files
//
// Each file uses only those above it in this list, and each part has a type with fields of its own:
//
//   - records.go, api.go: what a driver puts in and gets out. keys.go: the keys that mean something to
//     the protocol. base.go: what many simulated nodes share. config.go: the settings.
//   - Package store has the infos, and knows up to where they cover each origin. Package overlay knows
//     the members in their ring, and chooses whom to dial and which links may end.
//   - A link has a state for each origin (link_origins.go, origin.go), what each part knows of its peer
//     (link_state.go), and a phase (link.go). links.go finds links, and knows when the next one has to
//     do something.
//   - env.go: what all parts share, such as the time, the outputs, and how late the driver is.
//   - trees (trees.go) keeps this node's place in the tree of each origin. It queues at the links what
//     to push, advertise and ask for (queue.go), waits for what was advertised (waits.go), chooses
//     parents (parents.go, near_parents.go), grafts others for what is late (grafts.go), and passes on
//     what is new (push.go).
//   - pings (hops_behind.go, pings.go) asks peers whether they are alive, and measures round trips. Pings
//     also say how far the next node is that has caught up.
//   - antiEntropy (antientropy.go) finds out whether both ends of a link hold the same, and offers or
//     asks for what is missing (marks.go).
//   - wallClock (clock.go) gives writes their stamps.
//   - catchUp (catchup.go) finds out when this node holds what the network held when it joined.
//   - suspicions (suspicions.go) finds out whether members have failed.
//   - duplicates (duplicates.go) settles which of several processes keeps a node ID. newcomers
//     (newcomers.go) delays the address of a process that has begun with the ID of a node, until it is
//     certain that it is that node.
//   - sentinel (sentinel.go) writes the key by which nodes notice that they are cut off.
//   - replicas (replicas.go) waits until peers hold a write.
//   - ownInfos (own_infos.go) writes the descriptor, and others that the node keeps, again and again.
//   - forgetter (forget_origins.go) frees what the node knows of origins that have ended. Package store
//     forgets deletions.
//   - passage (passing.go) has infos pass for which a full node has no room.
//   - departure (departure.go) waits for peers before this node leaves or stops.
//   - restorer (restorer.go) has what the node has left on disk.
//   - writer (writer.go) has the size and the pace of frames. It writes infos (write_infos.go), the Hello and
//     all other sections (write_frame.go), and the answers to unary exchanges (answer.go).
//
// Core (core.go) joins the parts, and has what concerns several of them:
//
//   - What others ask of a core between two steps (status.go), and what tests do (inspect.go).
//   - The ID and incarnation of the node (identity.go), what a change of an info means (changes.go),
//     writes of this node and of others (write.go, rewrite.go, take_in.go),
//     and what the node writes of itself (describe.go,
//     restore.go).
//   - The life of a link (lifecycle.go): dials (dial.go) and the handshake, in which judge refuses a peer,
//     with a reason, or admits it (hello.go). link_timers.go says what a link does by the clock.
//   - The start of a node (begin.go).
//   - Infos that come in (read_infos.go), requests of callers without a link (exchange.go), and whole
//     frames (read_frame.go).
//   - Commands of the application (rename.go, command.go).
//   - The step (step.go).
//
// # The way of a write
//
// An application's write comes as InCommand. write (write.go) gives it a stamp and the next number,
// and stores it. The trees then queue it (published, push.go): as an info for links of the origin's
// tree, as an advert for the others. At the end of the step, sendDue (link_timers.go) writes a frame
// for each link that is free (flush).
//
// # The way of a frame
//
// InFrame brings it to frame (read_frame.go), which goes through its sections. delta
// (read_infos.go) stores the infos, and claims the ranges that they complete. That may move the
// coverage of an origin: the trees note who has pushed, and queue the news for other links. tree
// handles adverts, prunes and grafts. An advert of something that has not come starts a wait
// (waits.go), after which the node grafts the advertiser. marksIn and pingIn compare what both
// ends hold.
//
// # The way of a lost link
//
// InDown or three silent ping periods lead to detach (lifecycle.go). For each origin whose parent
// was lost with the link, parentLost (parents.go) asks the alternate to push the origin. Without an
// alternate the origin has no parent until a peer advertises it. The overlay dials another peer.
// suspicions.go finds out whether the lost one is alive.
//
// # What time brings
//
// Each step runs the timers that have expired (due, step.go). expire (changes.go) has the store
// take the value of infos whose lifetime is over. The trees graft other peers for what has not
// come. The overlay dials missing links, the successor in the ring first, and parts from needless
// ones. linksDue (link_timers.go) pings idle links, and ends silent ones.
//
// # What always holds
//
//   - Of two infos of one key, all nodes keep the same: see store.Wins.
//   - A live info goes away only through its lifetime, a newer write or a tombstone.
//   - Two nodes with equal digests hold the same.
//   - Nothing is sent under an incarnation that is not durable.
//   - What a peer sends never makes the core panic, block, or grow without bound.
//
// docs/protocol.md has the rules with their reasons, docs/verification.md how each of these is checked.
package core
