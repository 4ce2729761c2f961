package memberlist

import (
	"net"

	ml "github.com/hashicorp/memberlist"
)

// These are the types of [github.com/hashicorp/memberlist], which documents them. Values can be passed between the two
// packages without conversion.
type (
	Address              = ml.Address              // a member's address and name
	AliveDelegate        = ml.AliveDelegate        // vetoes members
	Broadcast            = ml.Broadcast            // a message in a TransmitLimitedQueue
	ChannelEventDelegate = ml.ChannelEventDelegate // sends membership events to a channel
	Config               = ml.Config               // the settings of a member
	ConflictDelegate     = ml.ConflictDelegate     // is told of duplicate names
	Delegate             = ml.Delegate             // supplies and receives the application's data
	EventDelegate        = ml.EventDelegate        // is told of membership changes
	Keyring              = ml.Keyring              // the encryption keys
	MergeDelegate        = ml.MergeDelegate        // vetoes joins
	MockAddress          = ml.MockAddress          // the address of a MockTransport
	MockNetwork          = ml.MockNetwork          // an in-memory network for tests
	MockTransport        = ml.MockTransport        // a Transport on a MockNetwork
	NamedBroadcast       = ml.NamedBroadcast       // a Broadcast that replaces those with its name
	NetTransport         = ml.NetTransport         // the default Transport, over UDP and TCP
	NetTransportConfig   = ml.NetTransportConfig   // the settings of a NetTransport
	NoPingResponseError  = ml.NoPingResponseError  // the error of an unanswered Ping
	Node                 = ml.Node                 // a member
	NodeAwareTransport   = ml.NodeAwareTransport   // a Transport that also receives the names of members
	NodeEvent            = ml.NodeEvent            // an event of a ChannelEventDelegate
	NodeEventType        = ml.NodeEventType        // the kind of a NodeEvent
	NodeStateType        = ml.NodeStateType        // the state of a Node
	Packet               = ml.Packet               // an incoming datagram
	PingDelegate         = ml.PingDelegate         // is told of completed probes
	TransmitLimitedQueue = ml.TransmitLimitedQueue // returns each Broadcast a limited number of times
	Transport            = ml.Transport            // carries packets and streams
	UniqueBroadcast      = ml.UniqueBroadcast      // a Broadcast that replaces no other

	//lint:ignore SA1019 Programs that still name this type must compile.
	IngestionAwareTransport = ml.IngestionAwareTransport // no longer used by memberlist
)

// These are the constants of [github.com/hashicorp/memberlist].
const (
	LabelMaxSize               = ml.LabelMaxSize               // the longest Config.Label, in bytes
	MetaMaxSize                = ml.MetaMaxSize                // the longest Node.Meta, in bytes
	NodeJoin                   = ml.NodeJoin                   // a member has joined
	NodeLeave                  = ml.NodeLeave                  // a member has left or failed
	NodeUpdate                 = ml.NodeUpdate                 // a member's metadata has changed
	ProtocolVersion2Compatible = ml.ProtocolVersion2Compatible // the default Config.ProtocolVersion
	ProtocolVersionMax         = ml.ProtocolVersionMax         // the highest Config.ProtocolVersion
	ProtocolVersionMin         = ml.ProtocolVersionMin         // the lowest Config.ProtocolVersion
	StateAlive                 = ml.StateAlive                 // the member is running
	StateDead                  = ml.StateDead                  // the member has failed
	StateLeft                  = ml.StateLeft                  // the member has left
	StateSuspect               = ml.StateSuspect               // the member has missed a probe
)

// AddLabelHeaderToPacket calls [github.com/hashicorp/memberlist.AddLabelHeaderToPacket].
func AddLabelHeaderToPacket(buf []byte, label string) ([]byte, error) {
	return ml.AddLabelHeaderToPacket(buf, label)
}

// AddLabelHeaderToStream calls [github.com/hashicorp/memberlist.AddLabelHeaderToStream].
func AddLabelHeaderToStream(conn net.Conn, label string) error {
	return ml.AddLabelHeaderToStream(conn, label)
}

// DefaultLANConfig calls [github.com/hashicorp/memberlist.DefaultLANConfig].
func DefaultLANConfig() *Config { return ml.DefaultLANConfig() }

// DefaultLocalConfig calls [github.com/hashicorp/memberlist.DefaultLocalConfig].
func DefaultLocalConfig() *Config { return ml.DefaultLocalConfig() }

// DefaultWANConfig calls [github.com/hashicorp/memberlist.DefaultWANConfig].
func DefaultWANConfig() *Config { return ml.DefaultWANConfig() }

// LogAddress calls [github.com/hashicorp/memberlist.LogAddress].
func LogAddress(addr net.Addr) string { return ml.LogAddress(addr) }

// LogConn calls [github.com/hashicorp/memberlist.LogConn].
func LogConn(conn net.Conn) string { return ml.LogConn(conn) }

// LogStringAddress calls [github.com/hashicorp/memberlist.LogStringAddress].
func LogStringAddress(addr string) string { return ml.LogStringAddress(addr) }

// NewKeyring calls [github.com/hashicorp/memberlist.NewKeyring].
func NewKeyring(keys [][]byte, primaryKey []byte) (*Keyring, error) {
	return ml.NewKeyring(keys, primaryKey)
}

// NewNetTransport calls [github.com/hashicorp/memberlist.NewNetTransport].
func NewNetTransport(config *NetTransportConfig) (*NetTransport, error) {
	return ml.NewNetTransport(config)
}

// ParseCIDRs calls [github.com/hashicorp/memberlist.ParseCIDRs].
func ParseCIDRs(v []string) ([]net.IPNet, error) { return ml.ParseCIDRs(v) }

// RemoveLabelHeaderFromPacket calls [github.com/hashicorp/memberlist.RemoveLabelHeaderFromPacket].
func RemoveLabelHeaderFromPacket(buf []byte) (newBuf []byte, label string, err error) {
	return ml.RemoveLabelHeaderFromPacket(buf)
}

// RemoveLabelHeaderFromStream calls [github.com/hashicorp/memberlist.RemoveLabelHeaderFromStream].
func RemoveLabelHeaderFromStream(conn net.Conn) (net.Conn, string, error) {
	return ml.RemoveLabelHeaderFromStream(conn)
}

// ValidateKey calls [github.com/hashicorp/memberlist.ValidateKey].
func ValidateKey(key []byte) error { return ml.ValidateKey(key) }
