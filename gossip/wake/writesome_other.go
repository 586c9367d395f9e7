//go:build !unix

package wake

import "net"

// descriptorOf gives nothing: nobody writes but who waits for the connection.
func descriptorOf(net.Conn) Eager { return nil }
