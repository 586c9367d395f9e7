package resources

import (
	"encoding/binary"
	"os"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxPollers bounds the event descriptors that Yield keeps open.
const maxPollers = 64

var pollers = make(chan *poller, maxPollers)

// Yield returns once a core has no other goroutine to run, and has handled the input that was waiting in sockets. With
// toThreads, other threads that wait for that core run first too, such as one whose sync has ended.
//
// runtime.Gosched is not enough. While every core has a goroutine to run, Go looks at the network only every 10 ms, so
// a request would wait that long in its socket. A goroutine that waits for a descriptor makes Go look at once.
func Yield(toThreads bool) {
	awaitPoll()
	if toThreads {
		_, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) // it cannot fail
	}
	runtime.Gosched() // behind the goroutines that the same poll has woken
}

// awaitPoll waits until Go polls the network, which a core does when its run queues are empty.
func awaitPoll() {
	var p *poller
	select {
	case p = <-pollers:
	default:
		p = newPoller()
	}
	if p == nil {
		return
	}
	p.signalled = false
	_ = p.raw.Read(p.signal) // the file is open, and has no deadline
	select {
	case pollers <- p:
	default:
		_ = p.file.Close() // nothing was stored in it
	}
}

// poller is an event descriptor that one goroutine signals, and then waits for.
type poller struct {
	file      *os.File
	raw       syscall.RawConn
	signal    func(fd uintptr) (done bool)
	signalled bool
}

// newPoller returns nil if the process can't open another descriptor.
func newPoller() *poller {
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return nil
	}
	p := &poller{file: os.NewFile(uintptr(fd), "yield")}
	if p.raw, err = p.file.SyscallConn(); err != nil {
		_ = p.file.Close() // nothing was stored in it
		return nil
	}
	one := binary.NativeEndian.AppendUint64(nil, 1)
	// Each write is an event for epoll, so the descriptor's counter never has to be read.
	p.signal = func(fd uintptr) bool {
		if p.signalled {
			return true
		}
		_, err := unix.Write(int(fd), one)
		p.signalled = true
		return err != nil
	}
	return p
}
