//go:build !race

package pgwire

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// maxRawBytes bounds a raw system call, because the garbage collector has to wait for its end.
var maxRawBytes = sizes.Vary("pgwire.maxRawBytes", 16<<10, 32)

// rawSocket reads and writes small messages by raw system calls, which Go's scheduler doesn't hear of. The socket never
// blocks, so the scheduler has nothing to do. An ordinary call wakes its monitor thread whenever the process was idle,
// and that thread then runs every 20 µs. Waits and deadlines remain those of Go's poller.
//
// Only one goroutine may read at a time, and only one may write.
type rawSocket struct {
	net.Conn
	raw     syscall.RawConn
	in, out rawCall
}

// rawCall has the arguments and results of a system call, so that the call allocates nothing.
type rawCall struct {
	trap    uintptr
	attempt func(fd uintptr) bool // try
	bytes   []byte
	n       uintptr
	errno   syscall.Errno
}

// withRawCalls returns a rawSocket for a TCP connection, and any other connection as it is.
func withRawCalls(socket net.Conn) net.Conn {
	tcp, ok := socket.(*net.TCPConn)
	if !ok {
		return socket
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return socket
	}
	s := &rawSocket{Conn: socket, raw: raw}
	s.in = rawCall{trap: syscall.SYS_READ, attempt: s.in.try}
	s.out = rawCall{trap: syscall.SYS_WRITE, attempt: s.out.try}
	return s
}

// try reports false if the socket is not ready.
func (c *rawCall) try(fd uintptr) bool {
	for {
		c.n, _, c.errno = syscall.RawSyscall(c.trap, fd, uintptr(unsafe.Pointer(&c.bytes[0])), uintptr(len(c.bytes)))
		if c.errno != syscall.EINTR {
			return c.errno != syscall.EAGAIN
		}
	}
}

// result ends a call. err is the poller's.
func (c *rawCall) result(name string, err error) (int, error) {
	if c.bytes = nil; err != nil {
		return 0, err
	}
	if c.errno != 0 {
		return 0, os.NewSyscallError(name, c.errno)
	}
	return int(c.n), nil
}

// Read implements io.Reader.
func (s *rawSocket) Read(p []byte) (int, error) {
	if len(p) == 0 || len(p) > maxRawBytes {
		return s.Conn.Read(p)
	}
	s.in.bytes = p
	n, err := s.in.result("read", s.raw.Read(s.in.attempt))
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// Write implements io.Writer.
func (s *rawSocket) Write(p []byte) (int, error) {
	if len(p) == 0 || len(p) > maxRawBytes {
		return s.Conn.Write(p)
	}
	s.out.bytes = p
	n, err := s.out.result("write", s.raw.Write(s.out.attempt))
	if n == len(p) || err != nil {
		return n, err
	}
	rest, err := s.Conn.Write(p[n:])
	return n + rest, err
}
