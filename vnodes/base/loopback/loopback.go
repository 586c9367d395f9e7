// Package loopback lets programs and tests that use addresses such as 127.0.0.2 run on machines that have only
// 127.0.0.1, as macOS does. It imports nothing of nodedb. Start reading at Has.
package loopback

import (
	"errors"
	"net"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
)

// Has reports whether the machine has an IP address.
func Has(ip string) bool {
	l, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
	if err == nil {
		_ = l.Close() // it was never used
	}
	return !errors.Is(err, syscall.EADDRNOTAVAIL)
}

// Or returns ip if the machine has it, and 127.0.0.1 otherwise. Others use that address too, so listen on free ports.
func Or(ip string) string {
	if Has(ip) {
		return ip
	}
	return "127.0.0.1"
}

// Alone reports whether 127.0.0.1 is the machine's only loopback address.
func Alone() bool { return !Has("127.0.0.2") }

// Ports hands out blocks of ports from below the range that systems use for outgoing connections.
const (
	BlockSize = 64
	firstPort = 10240
	blocks    = 340
)

// blocksTried counts the blocks that Ports has looked at.
var blocksTried atomic.Int64

// Ports returns the first of BlockSize consecutive ports that are free on 127.0.0.1, for nodes that have to know their
// ports before they start. Each process begins at another block. It returns 0 if no block is free.
func Ports() int {
	for range blocks {
		first := firstPort + (os.Getpid()*131+int(blocksTried.Add(1)))%blocks*BlockSize
		if isFree(first) {
			return first
		}
	}
	return 0
}

func isFree(first int) bool {
	for port := first; port < first+BlockSize; port++ {
		l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
		if err != nil {
			return false
		}
		_ = l.Close() // it was never used
	}
	return true
}

// Require skips a test that requires a second loopback address, if the machine has none. t is a testing.TB.
func Require(t interface{ Skip(...any) }) {
	if Alone() {
		t.Skip("requires all of 127.0.0.0/8 on the loopback interface, as on Linux")
	}
}
