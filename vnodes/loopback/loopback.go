// Package loopback lets programs and tests that use addresses such as 127.0.0.2 run on machines that have only
// 127.0.0.1, as macOS does. It imports nothing of nodedb. Start reading at Has.
package loopback

import (
	"errors"
	"net"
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

// Require skips a test that requires a second loopback address, if the machine has none. t is a testing.TB.
func Require(t interface{ Skip(...any) }) {
	if !Has("127.0.0.2") {
		t.Skip("requires all of 127.0.0.0/8 on the loopback interface, as on Linux")
	}
}
