package system

import "time"

// KeepAlive is how long a TCP connection is silent before the kernel probes it. Go's default of 15 s is shorter than the
// heartbeat interval of a quiet link, and the probes would more than double the packets of such a link.
const KeepAlive = 30 * time.Second
