package streamtransport

import "time"

// roundTrip always returns zero, because package syscall cannot read TCP_INFO on linux/386.
func roundTrip(uintptr) time.Duration { return 0 }
