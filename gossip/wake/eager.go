package wake

import "net"

// Eager is a connection as it is written to by who ends a burst (Sleeper).
type Eager interface {
	// WriteSome writes as many bytes as the connection takes without waiting, and gives their number. The rest must be what is written next, by Write, which also meets any error.
	WriteSome(b []byte) int
}

// EagerOf gives nil for a connection that can't be written to without waiting.
func EagerOf(conn net.Conn) Eager {
	if e, ok := conn.(Eager); ok {
		return e
	}
	return descriptorOf(conn)
}
