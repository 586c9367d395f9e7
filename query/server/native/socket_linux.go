package native

import (
	"io"
	"net"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// socketReader reads a connection, and learns from the kernel when the bytes arrived. On a node that is short of CPU,
// requests wait in the socket, and a clock that starts when they are read would hide that from the latency metrics.
// Only one goroutine may use it.
type socketReader struct {
	conn net.Conn
	raw  syscall.RawConn // nil: there are no timestamps, as under TLS

	// The arguments and results of recvmsg are fields, so that a read allocates nothing.
	receive func(fd uintptr) bool
	message unix.Msghdr
	buffer  unix.Iovec
	control struct {
		header unix.Cmsghdr
		time   unix.Timespec
	}
	n     int
	errno syscall.Errno

	stamp int64 // of the last bytes read, in ns since 1970; 0: unknown
}

func newSocketReader(nc net.Conn) *socketReader {
	s := &socketReader{conn: nc}
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return s
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return s
	}
	var refused error
	err = raw.Control(func(fd uintptr) { refused = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1) })
	if err == nil && refused == nil {
		s.raw, s.receive = raw, s.recvmsg
	}
	return s
}

// Read implements io.Reader.
func (s *socketReader) Read(p []byte) (int, error) {
	if s.raw == nil || len(p) == 0 {
		return s.conn.Read(p)
	}
	s.buffer.Base = &p[0]
	s.buffer.SetLen(len(p))
	err := s.raw.Read(s.receive)
	s.buffer.Base, s.stamp = nil, 0
	switch {
	case err != nil:
		return 0, err
	case s.errno != 0:
		return 0, os.NewSyscallError("recvmsg", s.errno)
	case s.n == 0:
		return 0, io.EOF
	}
	if h := &s.control.header; s.message.Controllen > 0 && h.Level == unix.SOL_SOCKET && h.Type == unix.SCM_TIMESTAMPNS {
		s.stamp = s.control.time.Nano()
	}
	return s.n, nil
}

// recvmsg makes one attempt, and reports false if nothing has arrived. The socket never blocks.
func (s *socketReader) recvmsg(fd uintptr) bool {
	s.message = unix.Msghdr{Iov: &s.buffer, Iovlen: 1, Control: (*byte)(unsafe.Pointer(&s.control))}
	s.message.SetControllen(int(unsafe.Sizeof(s.control)))
	for {
		n, _, errno := unix.Syscall(unix.SYS_RECVMSG, fd, uintptr(unsafe.Pointer(&s.message)), 0)
		if errno != unix.EINTR {
			s.n, s.errno = int(n), errno
			return errno != unix.EAGAIN
		}
	}
}

// maxSocketWait is the longest wait that is believed. The kernel's timestamps follow the wall clock, which can jump.
const maxSocketWait = time.Minute

// arrival returns when the last bytes that were read reached this machine, or the present if that is unknown.
func (s *socketReader) arrival() metrics.Instant {
	if s.stamp == 0 {
		return metrics.Now()
	}
	now := time.Now()
	waited := time.Duration(now.UnixNano() - s.stamp)
	if waited < 0 || waited > maxSocketWait {
		waited = 0
	}
	return metrics.InstantOf(now) - metrics.Instant(waited)
}
