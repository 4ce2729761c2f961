package gossip

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/grapevine-go/grapevine/internal/callout"
	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/equal"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/platform/endpoint"
	"github.com/grapevine-go/grapevine/internal/platform/system"
	"github.com/grapevine-go/grapevine/internal/plugin"
	"github.com/grapevine-go/grapevine/internal/printable"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// The errors returned by this package wrap the following values. Test for them with [errors.Is].
var (
	// ErrNotFound means that the key has no entry, or that its entry was deleted or has expired.
	ErrNotFound = errors.New("gossip: not found")

	// ErrConfig means that a [Config], an option or another argument is invalid. For a Config, the error text lists
	// every problem.
	ErrConfig = plugin.ErrConfig

	// ErrStopped means that the node has stopped or has left the cluster.
	ErrStopped = errors.New("gossip: stopped")

	// ErrNotReady means that the node does not hold the cluster's data yet, or is draining; see
	// [Gossip.CheckReady].
	ErrNotReady = errors.New("gossip: not ready")

	// ErrAlreadyRun is returned by a second call of [Gossip.Run]. A node runs only once; to restart it, create a
	// new one.
	ErrAlreadyRun = errors.New("gossip: Run was already called")

	// ErrNoNodeID means that the node cannot write entries because it has no ID yet. Set [Config.Name] or
	// [Config.NodeID].
	ErrNoNodeID = errors.New("gossip: no node ID")

	// ErrNodeIDSet means that the descriptor passed to [Gossip.SetNodeDescriptor] has a different ID than the node
	// already has.
	ErrNodeIDSet = errors.New("gossip: node ID is already set")

	// ErrDuplicateNodeID means that another process uses the same node ID. [Gossip.Run] returns it on the node that
	// yields, which is normally the one that started later. That error gives the addresses of both processes, and
	// their names if they have any.
	ErrDuplicateNodeID = errors.New("gossip: duplicate node ID")

	// ErrExpired means that an entry with a [WriteOptions.Version] has already expired, because its TTL counts from
	// its version.
	ErrExpired = errors.New("gossip: expired")

	// ErrOldVersion means that a versioned write had no effect, because the key has a timestamp in the future; see
	// [WriteOptions.Repair]. [View.Update] also returns it if the node already has the same or a newer version of the
	// entry that is not in the future. Other writes return nil in that case.
	ErrOldVersion = errors.New("gossip: old version")

	// ErrOtherStore means that the entries in [Config.Store] belong to another node or cluster, or were written by
	// a newer release in a format that this release cannot read. [Status.StoreError] wraps it if another node
	// has begun to use the Store, and this one has no entries there. It also means that only one of two nodes that use a Store
	// sets [Config.SharedStore], or that the nodes which share it have other keys.
	ErrOtherStore = infodb.ErrOtherStore

	// ErrBadKey means that a key is empty, longer than [Limits.Key] or not valid UTF-8, that it is reserved for
	// the node's own use, or that it is derived from a suffix with a colon (see [Key.For]). The reserved keys are
	// "cluster-id", "sentinel" and "network-uptime", and those of the exact forms "node:<id>", "suspect:<id>:<time>",
	// "duplicate:<id>", "barred:<id>" and "~event:<topic>:<number>:<number>", where "@" may precede the first number.
	ErrBadKey = errors.New("gossip: bad key")

	// ErrTooLarge means that a value exceeds a size limit, such as [Limits.Value], [KeyOptions.MaxSize] or
	// [MaxMeta], or that an entry does not fit in a frame of the Transport.
	ErrTooLarge = errors.New("gossip: too large")

	// ErrLimit means that the node has reached a capacity limit, such as [Limits.Infos] or [Limits.Commands]. If a
	// write is refused because of [Limits.Bytes], [Limits.WriterBytes] or [Limits.WriteRate], the error is a
	// [*LimitError], which wraps ErrLimit.
	ErrLimit = errors.New("gossip: limit reached")

	// ErrTooFewPeers means that too few nodes have confirmed a write, which may still take effect. It is returned
	// for [WriteOptions.Replicas] and [WriteOptions.Repair], and by [Gossip.Shutdown] and every other way to stop
	// a node if no member has confirmed the writes that it has made or received.
	ErrTooFewPeers = errors.New("gossip: too few peers")

	// ErrOtherCluster means that a peer's cluster ID, or a value written under [KeyClusterID], differs from this
	// node's cluster ID.
	ErrOtherCluster = errors.New("gossip: cluster ID mismatch")

	// ErrVersion means that this node and a peer have no protocol version in common. It is unrelated to
	// [WriteOptions.Version].
	ErrVersion = errors.New("gossip: no common protocol version")

	// ErrCorrupt means that a peer sent a malformed frame, or an entry with a wrong checksum.
	ErrCorrupt = errors.New("gossip: corrupt frame")

	// ErrMisbehaved means that a peer violated the protocol, for example by exceeding a size limit.
	ErrMisbehaved = errors.New("gossip: peer misbehaved")

	// ErrUnauthorized means that a peer failed authentication or is not allowed to join.
	ErrUnauthorized = errors.New("gossip: unauthorized")

	// ErrNotMember means that none of a peer's authenticated names matches [Admission.Names]. It wraps
	// ErrUnauthorized.
	ErrNotMember = fmt.Errorf("%w: not a member", ErrUnauthorized)

	// ErrWrongNodeID means that [Admission.NodeID] does not allow a peer's node ID for its authenticated name. It
	// wraps ErrUnauthorized.
	ErrWrongNodeID = fmt.Errorf("%w: node ID does not match the authenticated name", ErrUnauthorized)

	// ErrBarred means that a node has been banned with [Gossip.Bar]. [Gossip.Run] returns it on the banned node. It
	// wraps ErrUnauthorized.
	ErrBarred = fmt.Errorf("%w: node is banned", ErrUnauthorized)

	// ErrUnreachable means that no running node responded at an address.
	ErrUnreachable = errors.New("gossip: unreachable")

	// ErrSelf means that the node has dialed an address that leads to the node itself.
	ErrSelf = errors.New("the address belongs to this node")

	// ErrDialOnly means that the node at an address accepts no links because it sets [Config.DialOnly], and that it
	// has no hub to which it could redirect the dialer.
	ErrDialOnly = errors.New("gossip: peer is dial-only and accepts no links")
)

// A LimitError reports that a write was refused because of [Limits.Bytes], [Limits.WriterBytes] or
// [Limits.WriteRate]. Nothing was written. It wraps [ErrLimit]. If the cluster is full, the error of the write wraps the
// LimitError, and adds where the limit comes from, such as the GOMEMLIMIT or the container of the node that has it.
type LimitError struct {
	Limit string // the name of the limit: LimitBytes, LimitWriterBytes or LimitWriteRate
	Max   int64  // its value, in bytes or in writes per second

	// Used is the number of bytes in use, including queued writes, and Need is the number that the write would have
	// added. Both are 0 for LimitWriteRate.
	Used, Need int64

	// NodeID is the node that has the limit. For LimitBytes, that is the live member with the lowest limit.
	// Otherwise it is the writing node.
	NodeID NodeID
	Name   string // the name of that node; see Gossip.NodeName

	// RetryAfter is how long to wait before trying again, or 0 if waiting does not help. It is set for
	// LimitWriteRate. It is also set for LimitBytes if the cluster is not full, but this node must wait for its peers
	// to confirm its latest writes before it adds more. Put and AddInfos wait instead of returning such an error,
	// unless [WriteOptions.NoWait] is set.
	RetryAfter time.Duration
}

// The values of [LimitError.Limit].
const (
	LimitBytes       = "Limits.Bytes"       // the size of all entries
	LimitWriterBytes = "Limits.WriterBytes" // the size of one writer's entries
	LimitWriteRate   = "Limits.WriteRate"   // the rate of one writer's writes
)

// Error names the limit, its value and the usage.
func (e *LimitError) Error() string {
	node := Peer{NodeID: e.NodeID, Name: e.Name}
	if e.Limit == LimitWriteRate {
		return fmt.Sprintf("%v: %s of %v is %d writes per second; retry in %v", ErrLimit, e.Limit, node, e.Max, e.RetryAfter)
	}
	if e.RetryAfter > 0 {
		return fmt.Sprintf("%v: %s of %v is %d bytes, %d are in use, and peers have yet to confirm the latest writes; "+
			"retry in %v", ErrLimit, e.Limit, node, e.Max, e.Used, e.RetryAfter)
	}
	var reserve string
	if e.Used > e.Max+e.Max/16 {
		reserve = " (including the reserve for ephemeral entries and counters)"
	}
	return fmt.Sprintf("%v: %s of %v is %d bytes, %d are in use%s, and the write needs %d more; "+
		"delete entries or raise the limit", ErrLimit, e.Limit, node, e.Max, e.Used, reserve, e.Need)
}

// Unwrap returns [ErrLimit].
func (e *LimitError) Unwrap() error { return ErrLimit }

// refusalErrors maps each reason for refusing a link that needs an operator's attention to its error. The remaining
// reasons are in routineRefusals.
var refusalErrors = map[wire.Refusal]error{
	wire.OtherCluster: ErrOtherCluster,
	wire.Version:      ErrVersion,
	wire.Corrupt:      ErrCorrupt,
	wire.Misbehaved:   ErrMisbehaved,
	wire.Unauthorized: ErrUnauthorized,
	wire.NotMember:    ErrNotMember,
	wire.WrongNodeID:  ErrWrongNodeID,
	wire.Barred:       ErrBarred,
	wire.HubFull:      errHubFull,
}

// problemErrors maps the reasons for which the core refuses a command to their errors.
var problemErrors = map[core.Problem]error{
	core.NoNodeID:     ErrNoNodeID,
	core.NodeIDSet:    ErrNodeIDSet,
	core.LimitReached: ErrLimit,
	core.OtherCluster: ErrOtherCluster,
	core.Left:         ErrStopped,
	core.TooFewPeers:  ErrTooFewPeers,
}

var (
	errEvicted = fmt.Errorf("%w: tombstones that an absent node may need were evicted, so deleted keys may reappear; "+
		"raise Limits.Tombstones, or Limits.Bytes if that is reached", ErrLimit)
	errEvictedForOrigins = fmt.Errorf("%w: tombstones of past runs were evicted so that a node could join, "+
		"and deleted keys may reappear; raise Limits.Origins", ErrLimit)

	// errOrigins is wrapped by the errors for a node that Limits.Origins keeps from joining.
	errOrigins = fmt.Errorf("%w: Limits.Origins", ErrLimit)
)

// originsError returns the error for a cluster that has too many origins. owner names the node that has the limit.
func originsError(owner string, limit int) error {
	return fmt.Errorf("%w of %s is %d, and more runs of nodes would have entries in the cluster; "+
		"start this node with a higher limit, or delete the entries that stopped nodes wrote, such as shares of counters", errOrigins, owner, limit)
}

// An Attempt describes a failure to link to an address, or a failure of a Resolver.
type Attempt struct {
	Addr     transport.Addr // the dialed address, without the secrets of a URL; zero if a Resolver failed
	Resolver string         // the failed Resolver, such as "resolver 0" for Config.Resolvers[0]; empty for a dial
	Node     NodeID         // the node that was expected at Addr; 0 in Status.Attempts
	At       time.Time      // time of the failure, according to the node's clock
	Why      string         // the text of Err on a single line, truncated to 500 bytes

	// Err is the cause of the failure. It may wrap an error of this package, such as ErrOtherCluster or ErrVersion,
	// or an error from the Transport or the Resolver.
	Err error `json:"-"`
}

// Equal reports whether a and other have equal fields, for go-cmp.
func (a Attempt) Equal(other Attempt) bool {
	same := equal.Errors(a.Err, other.Err) && a.At.Equal(other.At)
	a.Err, other.Err, a.At = nil, nil, other.At
	return same && a == other
}

// String returns the cause of the failure together with the address or Resolver, for use in logs.
func (a Attempt) String() string {
	name := a.Resolver
	if name == "" {
		name = printable.String(a.Addr.String())
	}
	if containsWord(a.Why, name) {
		return a.Why
	}
	return name + ": " + a.Why
}

// containsWord reports whether word occurs in text other than as a part of a longer word or number.
func containsWord(text, word string) bool {
	isInWord := func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	parts := strings.Split(text, word)
	for i := 1; i < len(parts); i++ {
		before, _ := utf8.DecodeLastRuneInString(parts[i-1])
		after, _ := utf8.DecodeRuneInString(parts[i])
		if !isInWord(before) && !isInWord(after) {
			return true
		}
	}
	return word == ""
}

// maxReason is the maximum length of Attempt.Why in bytes. The text may come from a peer, so it has to be bounded.
const maxReason = 500

// These errors explain why a link failed when neither the Transport nor a Resolver returned an error.
var (
	errNoResponseYet = errors.New("no response yet")
	errNoHello       = errors.New("the peer accepted the connection but sent no handshake")
	errAtCapacity    = errors.New("at capacity")

	// routineRefusals describes the refusals that occur in normal operation and need no attention.
	routineRefusals = map[wire.Refusal]error{
		wire.Busy:          errAtCapacity,
		wire.Self:          ErrSelf,
		wire.DuplicateLink: errors.New("already linked"),
		wire.DuplicateNode: errors.New("a newer incarnation of that node ID is known"),
		wire.Leaving:       errors.New("leaving"),
		wire.NoRoute:       errors.New("it does not trust the relay, or no longer expects this connection"),
	}
	errUnknown = errors.New("unknown") // describes a refusal that this release does not know

	errReplaced = errors.New("replaced by a newer link to the same peer")

	// closeReasons describes the reasons for which the core closes a link without a refusal.
	closeReasons = [...]error{
		core.Lost:     errReplaced,
		core.Silent:   errors.New("ping timeout: nothing received for three ping intervals"),
		core.Shed:     errors.New("surplus link: one of the two nodes has enough other links"),
		core.Replaced: errReplaced,
		core.Renamed:  errors.New("this node is switching to a new ID"),
	}
)

// reasonText returns the text of err as a single line of at most maxReason bytes.
func reasonText(err error) string {
	text := err.Error()
	if panicked, ok := errors.AsType[*callout.PanicError](err); ok {
		text = panicked.Summary() // omit the stack trace
	}
	text = printable.String(strings.Join(strings.Fields(text), " "))
	if len(text) > maxReason {
		text = strings.ToValidUTF8(text[:maxReason-len("…")], "") + "…"
	}
	return text
}

// unreachable reports whether a dial failed because nothing responded at the address. Other failures, such as an
// expired certificate or a shortage of file descriptors, may be this node's own fault.
func unreachable(err error) bool {
	return errors.Is(err, errNoResponseYet) || errors.Is(err, system.ECONNREFUSED) ||
		errors.Is(err, system.EHOSTUNREACH) || timedOut(err)
}

// A timeoutError reports that the node gave up on a dial after the given time. The node cancels the dial's context
// from its own clock, so the error that the Transport returns does not show the timeout.
type timeoutError time.Duration

func (e timeoutError) Error() string { return fmt.Sprint("timed out after ", time.Duration(e)) }
func (e timeoutError) Timeout() bool { return true }

// timedOut reports whether err is a timeout.
func timedOut(err error) bool {
	var timeout interface{ Timeout() bool }
	return errors.As(err, &timeout) && timeout.Timeout()
}

// wrongAddress reports whether a dial failed because the address is malformed, does not resolve, or could not be
// verified against the peer's certificate.
func wrongAddress(err error) bool {
	return errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(*net.AddrError)) ||
		errors.As(err, new(*net.DNSError))
}

// refusedByTransport reports whether a dial failed because of TLS, or because one end rejected the other's credentials in
// some other way. Unlike a closed port or a timeout, such a failure lasts until an operator acts.
func refusedByTransport(err error) bool {
	return errors.Is(err, transport.ErrUnauthorized) || endpoint.FailedInTLS(err)
}

// errHubFull is the reason why a hub refuses a dial-only node.
var errHubFull = fmt.Errorf("%w: the hub is full of dial-only nodes; "+
	"add hubs, or raise Config.MaxDialOnlyPeers (for gossipd, --max-dial-only-peers)", ErrLimit)

// routineReason describes a refusal that needs no attention.
func routineReason(why wire.Refusal) error { return cmp.Or(routineRefusals[why], errUnknown) }

// An addressError is the value of Status.AddressError.
type addressError string

func (e addressError) Error() string { return string(e) }
