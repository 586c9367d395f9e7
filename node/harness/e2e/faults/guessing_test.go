package faults

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/harness/e2e"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// TestWrongPasswords: 10,000 a second, from 64 connections, leave the p99 of who has logged in within a factor of two.
func TestWrongPasswords(t *testing.T) {
	testscale.Require(t, testscale.Campaign)
	c := e2e.StartCluster(t, 3)
	n := c.Nodes[0]
	e2e.Exec(t, e2e.Dial(t, n), "CREATE ROLE root WITH PASSWORD = 'root' AND LOGIN = true AND SUPERUSER = true")
	e2e.Kill(t, n)
	n.Flags, c.Connect.User, c.Connect.Password = map[string]string{"authenticator": "PasswordAuthenticator"}, "root", "root"
	e2e.Start(t, c, n)
	probes := newProbes(t, c, 0)
	measure(probes, probePace, settle)
	before := percentile(probes, 0.99)
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	var sent atomic.Int64
	for range 64 {
		all.Go(func() {
			for ctx.Err() == nil {
				mistype(ctx, n.CQL(), &sent)
			}
		})
	}
	measure(probes, probePace, settle)
	stop()
	all.Wait()
	during, rate := percentile(probes, 0.99), float64(sent.Load())/settle.Seconds()
	t.Logf("%.0f sent a second: p99 %.1f ms before, %.1f ms during; %d failed", rate, e2e.Millis(before), e2e.Millis(during), probes[0].fail)
	if during > 2*before || probes[0].fail > 0 || rate < 9500 {
		t.Fail()
	}
}

// mistype sends 160 wrong passwords a second, each another, whatever is answered, until the node hangs up.
func mistype(ctx context.Context, address string, sent *atomic.Int64) {
	nc, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = nc.Close() })
	frame := func(op wire.Opcode, body []byte) []byte {
		return wire.EndFrame(append(wire.BeginFrame(nil, wire.Header{Version: wire.V4, Op: op}), body...), 0)
	}
	next := frame(wire.OpStartup, wire.AppendString(wire.AppendString([]byte{0, 1}, "CQL_VERSION"), "3.0.0"))
	for tick := time.Tick(100 * time.Millisecond); ; <-tick {
		for range 16 {
			next = append(next, frame(wire.OpAuthResponse, wire.AppendBytes(nil, fmt.Appendf(nil, "\x00root\x00wrong %d", sent.Add(1))))...)
		}
		if _, err := nc.Write(next); err != nil {
			return
		}
		next = nil
	}
}
