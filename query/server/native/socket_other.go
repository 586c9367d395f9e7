//go:build !linux

package native

import (
	"net"

	"github.com/nodedb/nodedb/vnodes/base/metrics"
)

// socketReader reads a connection. Only Linux tells how long the bytes have waited in the socket.
type socketReader struct{ net.Conn }

func newSocketReader(nc net.Conn) *socketReader { return &socketReader{nc} }

// arrival returns the present.
func (*socketReader) arrival() metrics.Instant { return metrics.Now() }
