package gossip

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/grapevine-go/grapevine/internal/core"
	"github.com/grapevine-go/grapevine/internal/node/infodb"
	"github.com/grapevine-go/grapevine/internal/node/tasks"
	"github.com/grapevine-go/grapevine/internal/wire"
	"github.com/grapevine-go/grapevine/transport"
)

// Errors of this package wrap one of these. Match them with errors.Is.
var (
	// ErrNotFound says that the key has no live info.
	ErrNotFound = errors.New("gossip: not found")

	// ErrConfig says that a Config or an argument cannot be used; the error names every problem.
	ErrConfig = errors.New("gossip: bad configuration")

	// ErrStopped says that the node has stopped, or has left the network.
	ErrStopped = errors.New("gossip: stopped")

	// ErrAlreadyRun is the error of a second Run: a Gossip runs once.
	ErrAlreadyRun = errors.New("gossip: Run was already called")

	// ErrNoNodeID says that the node cannot publish, because it has no ID yet.
	ErrNoNodeID = errors.New("gossip: no node ID")

	// ErrNodeIDSet says that the node already has another ID.
	ErrNodeIDSet = errors.New("gossip: node ID is already set")

	// ErrDuplicateNodeID ends Run if another node runs with the same ID and has had it for longer.
	// The error has the address of that node, and the names of both if they have any.
	ErrDuplicateNodeID = errors.New("gossip: duplicate node ID")

	// ErrExpired says that the lifetime of an info is over.
	ErrExpired = errors.New("gossip: expired")

	// ErrOldVersion says that the node holds the same version of an info, or a newer one.
	ErrOldVersion = errors.New("gossip: old version")

	// ErrOtherStore says that the infos in the Store are those of another node or cluster, or were
	// written by a newer program in a format that this one cannot read.
	ErrOtherStore = infodb.ErrOtherStore

	// ErrBadKey says that a key is empty, too long, or not UTF-8.
	ErrBadKey = errors.New("gossip: bad key")

	// ErrTooLarge says that a value is over Limits.Value, or that the Transport does not carry an info
	// of that size.
	ErrTooLarge = errors.New("gossip: too large")

	// ErrLimit says that another limit of the node is reached.
	ErrLimit = errors.New("gossip: limit reached")

	// ErrTooFewPeers says that fewer peers are linked than WriteOptions.Replicas asks for.
	ErrTooFewPeers = errors.New("gossip: too few peers")

	// ErrOtherCluster says that a peer, or a value under KeyClusterID, belongs to another cluster.
	ErrOtherCluster = errors.New("gossip: cluster ID mismatch")

	// ErrVersion says that a peer and this node have no version of the protocol in common.
	ErrVersion = errors.New("gossip: no common protocol version")

	// ErrCorrupt says that a peer sent bytes that are not a frame, or an info with a wrong checksum.
	ErrCorrupt = errors.New("gossip: corrupt frame")

	// ErrMisbehaved says that a peer broke a rule of the protocol, for example a limit.
	ErrMisbehaved = errors.New("gossip: peer misbehaved")

	// ErrUnauthorized says that a peer is not allowed to do what it tried.
	ErrUnauthorized = errors.New("gossip: unauthorized")

	// ErrNotMember says that the name under which the Transport has authenticated a peer is none of
	// Admission.Names. It wraps ErrUnauthorized, and so do the next two.
	ErrNotMember = fmt.Errorf("%w: not a member", ErrUnauthorized)

	// ErrWrongNodeID says that this name belongs to another node ID: see Admission.NodeID.
	ErrWrongNodeID = fmt.Errorf("%w: node ID does not match the authenticated name", ErrUnauthorized)

	// ErrBarred ends Run if an operator has barred the node: see Gossip.Bar.
	ErrBarred = fmt.Errorf("%w: node is banned", ErrUnauthorized)
)

// refusalErrors has the errors for those refusals that need attention.
var refusalErrors = map[wire.Refusal]error{
	wire.OtherCluster: ErrOtherCluster,
	wire.Version:      ErrVersion,
	wire.Corrupt:      ErrCorrupt,
	wire.Misbehaved:   ErrMisbehaved,
	wire.Unauthorized: ErrUnauthorized,
	wire.NotMember:    ErrNotMember,
	wire.WrongNodeID:  ErrWrongNodeID,
	wire.Barred:       ErrBarred,
}

// problemErrors has the errors for what the core says of commands.
var problemErrors = map[core.Problem]error{
	core.NoNodeID:     ErrNoNodeID,
	core.NodeIDSet:    ErrNodeIDSet,
	core.LimitReached: ErrLimit,
	core.OtherCluster: ErrOtherCluster,
	core.Left:         ErrStopped,
	core.TooFewPeers:  ErrTooFewPeers,
}

var errEvicted = fmt.Errorf("%w: tombstones were evicted, so deleted keys may reappear; "+
	"raise Limits.Tombstones, or Limits.Origins if that is reached", ErrLimit)

// Attempt says why one address, or one Resolver, has not led to a link.
type Attempt struct {
	Addr     transport.Addr // the address that was dialled; zero for a Resolver
	Resolver string         // "resolver 0" for the first of Config.Resolvers; "" for an address
	Node     NodeID         // that was expected there; 0 in Status.Attempts
	At       time.Time      // when the outcome was known, by the node's clock
	Why      string         // text of Err, as in the log; at most 500 bytes

	// Err is the reason. It may wrap an error of this package, such as ErrOtherCluster or
	// ErrVersion, or one of the Transport or the Resolver.
	Err error `json:"-"`
}

// String returns a form for logs. It names the address or the Resolver.
func (a Attempt) String() string {
	name := a.Resolver
	if name == "" {
		name = a.Addr.String()
	}
	if strings.Contains(a.Why, name) {
		return a.Why
	}
	return name + ": " + a.Why
}

// maxReason is how many bytes of a reason are kept: a peer may have written it.
const maxReason = 500

// Reasons for which there is no link. The Transport and the Resolvers have others.
var (
	errNoResponseYet = errors.New("no response yet")
	errNoHello       = errors.New("the peer accepted the connection but sent no handshake")
	errSelf          = errors.New("the address belongs to this node")
	errAtCapacity    = errors.New("at capacity")

	// routineRefusals are those that usually need no attention.
	routineRefusals = map[wire.Refusal]error{
		wire.Busy:          errAtCapacity,
		wire.Self:          errSelf,
		wire.DuplicateLink: errors.New("already linked"),
		wire.DuplicateNode: errors.New("a newer incarnation of that node ID is known"),
		wire.Leaving:       errors.New("leaving"),
	}
	errUnknown = errors.New("unknown") // of any other refusal

	errReplaced = errors.New("replaced by a newer link to the same peer")

	// closeReasons say why this node has ended a link by itself.
	closeReasons = [...]error{
		core.Lost:     errReplaced,
		core.Silent:   errors.New("ping timeout: nothing received for three ping intervals"),
		core.Spare:    errors.New("surplus link: one of the two nodes has enough other links"),
		core.Replaced: errReplaced,
		core.Renamed:  errors.New("this node is switching to a new ID"),
	}
)

// reasonText returns the text of err in one line of at most maxReason bytes.
func reasonText(err error) string {
	var panicked *tasks.PanicError
	text := err.Error()
	if errors.As(err, &panicked) {
		text = fmt.Sprintf("panic: %v", panicked.Value) // without the stack
	}
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > maxReason {
		text = strings.ToValidUTF8(text[:maxReason-len("…")], "") + "…"
	}
	return text
}

// unreachable reports whether a dial failed because nobody answers. Other errors, such as an
// expired certificate or a lack of file descriptors, may have their cause in this node.
func unreachable(err error) bool {
	return errors.Is(err, errNoResponseYet) || errors.Is(err, syscall.ECONNREFUSED) ||
		errors.Is(err, syscall.EHOSTUNREACH) || timedOut(err)
}

// timedOut reports whether err says that a time limit has passed.
func timedOut(err error) bool {
	var timeout interface{ Timeout() bool }
	return errors.As(err, &timeout) && timeout.Timeout()
}

// wrongAddress reports whether a dial failed because the address of the peer leads nowhere, or because the
// peer's certificate is not valid there.
func wrongAddress(err error) bool {
	return errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(*net.AddrError)) ||
		errors.As(err, new(*net.DNSError))
}
