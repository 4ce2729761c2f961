package memberlist

import (
	"net"

	ml "github.com/hashicorp/memberlist"
)

// These are the types of [github.com/hashicorp/memberlist], which documents them. Values can be passed between the two
// packages without conversion.
type (
	Address              = ml.Address
	AliveDelegate        = ml.AliveDelegate
	Broadcast            = ml.Broadcast
	ChannelEventDelegate = ml.ChannelEventDelegate
	Config               = ml.Config
	ConflictDelegate     = ml.ConflictDelegate
	Delegate             = ml.Delegate
	EventDelegate        = ml.EventDelegate
	Keyring              = ml.Keyring
	MergeDelegate        = ml.MergeDelegate
	MockAddress          = ml.MockAddress
	MockNetwork          = ml.MockNetwork
	MockTransport        = ml.MockTransport
	NamedBroadcast       = ml.NamedBroadcast
	NetTransport         = ml.NetTransport
	NetTransportConfig   = ml.NetTransportConfig
	NoPingResponseError  = ml.NoPingResponseError
	Node                 = ml.Node
	NodeAwareTransport   = ml.NodeAwareTransport
	NodeEvent            = ml.NodeEvent
	NodeEventType        = ml.NodeEventType
	NodeStateType        = ml.NodeStateType
	Packet               = ml.Packet
	PingDelegate         = ml.PingDelegate
	TransmitLimitedQueue = ml.TransmitLimitedQueue
	Transport            = ml.Transport
	UniqueBroadcast      = ml.UniqueBroadcast

	//lint:ignore SA1019 Programs that still name this type must compile.
	IngestionAwareTransport = ml.IngestionAwareTransport
)

// These are the constants of [github.com/hashicorp/memberlist].
const (
	LabelMaxSize               = ml.LabelMaxSize
	MetaMaxSize                = ml.MetaMaxSize
	NodeJoin                   = ml.NodeJoin
	NodeLeave                  = ml.NodeLeave
	NodeUpdate                 = ml.NodeUpdate
	ProtocolVersion2Compatible = ml.ProtocolVersion2Compatible
	ProtocolVersionMax         = ml.ProtocolVersionMax
	ProtocolVersionMin         = ml.ProtocolVersionMin
	StateAlive                 = ml.StateAlive
	StateDead                  = ml.StateDead
	StateLeft                  = ml.StateLeft
	StateSuspect               = ml.StateSuspect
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
