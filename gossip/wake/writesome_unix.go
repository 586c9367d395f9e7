//go:build unix

package wake

import (
	"net"
	"syscall"
)

type descriptor struct{ raw syscall.RawConn }

func descriptorOf(conn net.Conn) Eager {
	c, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return nil
	}
	return descriptor{raw}
}

// WriteSome implements Eager.
func (d descriptor) WriteSome(b []byte) (n int) {
	err := d.raw.Write(func(fd uintptr) bool {
		n, _ = syscall.Write(int(fd), b)
		return true
	})
	if err != nil {
		return 0
	}
	return max(n, 0)
}
