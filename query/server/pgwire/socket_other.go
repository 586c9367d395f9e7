//go:build !linux || race

package pgwire

import "net"

// withRawCalls returns the socket as it is. The race detector learns only from ordinary system calls that a request was
// sent before it was read.
func withRawCalls(socket net.Conn) net.Conn { return socket }
