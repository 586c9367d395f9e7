package wire

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
)

// remoteConn is a connection that seems to lead to another machine.
type remoteConn struct{ net.Conn }

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

func TestNoPasswordLeavesTheMachineWithoutTLS(t *testing.T) {
	near, far := net.Pipe()
	heard := make(chan []byte)
	go func() {
		_, _, _ = NewFrameReader(far, MaxFrameBytes).Next()
		h := Header{Version: V4, Response: true, Op: OpAuthenticate}
		_, _ = far.Write(EndFrame(AppendString(BeginFrame(nil, h), "PasswordAuthenticator"), 0))
		rest, _ := io.ReadAll(far)
		heard <- rest
	}()
	_, err := Dial(t.Context(), "db", ClientOptions{User: "ann", Password: "secret",
		Dial: func(context.Context, string, string) (net.Conn, error) { return remoteConn{near}, nil }})
	if rest := <-heard; len(rest) > 0 || err == nil || !strings.Contains(err.Error(), "--allow-insecure") {
		t.Errorf("the server heard %q; the client: %v", rest, err)
	}
}
