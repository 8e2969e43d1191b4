package base

import "net"

// DialAgent connects to an agent's socket. Tests replace it, because virtual time stands still while a real socket waits.
var DialAgent = net.Dial
