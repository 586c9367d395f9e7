package native

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// In a drain a running request ends well. A later one is refused only if its driver will try another node.
func TestDrainAnswersEachDriverInItsWay(t *testing.T) {
	testscale.RequireCIOrRace(t)
	for driver, later := range map[string]wire.Opcode{
		"Apache Cassandra Java Driver": wire.OpError, "github.com/apache/cassandra-gocql-driver": wire.OpResult,
	} {
		begun, release := make(chan struct{}), make(chan struct{})
		run := func(_ context.Context, _ *query.Session, cql string, _ *query.Params) (*query.Result, error) {
			if cql == "slow" {
				close(begun)
				<-release
			}
			return void, nil
		}
		s, address := start(t, Options{Engine: &fakeEngine{query: run}})
		idle, r := dialRaw(t, address), dialRaw(t, address)
		idle.startup()
		hello := wire.Startup{Options: map[string]string{"CQL_VERSION": "3.0.0", "DRIVER_NAME": driver}}
		r.send(wire.Header{Version: 4, Op: wire.OpStartup}, hello.AppendBody(nil, 4))
		r.expect(wire.OpReady, 0, "")
		r.send(wire.Header{Version: 4, Stream: 1, Op: wire.OpQuery}, (&wire.Query{CQL: "slow"}).AppendBody(nil, 4))
		<-begun
		drained := make(chan error, 1)
		go func() { drained <- s.Drain(t.Context()) }()
		idle.expectEnd()
		r.send(wire.Header{Version: 4, Stream: 2, Op: wire.OpQuery}, (&wire.Query{CQL: "x"}).AppendBody(nil, 4))
		r.expect(later, 2, "use another node")
		close(release)
		r.expect(wire.OpResult, 1, "")
		r.expectEnd()
		_, _ = r.Close(), idle.Close()
		if err := <-drained; err != nil {
			t.Error(driver, err)
		}
	}
}

func TestANodeThatCannotServeMovesOnlyStuckClients(t *testing.T) {
	var cutOff atomic.Bool
	run := func(_ context.Context, _ *query.Session, _ string, p *query.Params) (*query.Result, error) {
		return nil, &wire.Error{Code: wire.CodeUnavailable, Message: "too few", Consistency: uint16(p.Level)}
	}
	_, address := start(t, Options{Engine: &fakeEngine{query: run}, CannotServe: func() error {
		return map[bool]error{true: errors.New("cut off")}[cutOff.Load()]
	}})
	connect := func(driver string, want wire.Opcode) (ask func(consistency.Level), expectEnd func()) {
		r := dialRaw(t, address)
		hello := wire.Startup{Options: map[string]string{"CQL_VERSION": "3.0.0", "DRIVER_NAME": driver}}
		r.send(wire.Header{Version: 4, Op: wire.OpStartup}, hello.AppendBody(nil, 4))
		r.expect(want, 0, "cut off")
		return func(level consistency.Level) {
			q := wire.Query{CQL: "x", Params: wire.Params{Consistency: uint16(level)}}
			r.send(wire.Header{Version: 4, Op: wire.OpQuery}, q.AppendBody(nil, 4))
			r.expect(wire.OpError, 0, "too few")
		}, r.expectEnd
	}
	cutOff.Store(true)
	reader, _ := connect("gocql", wire.OpReady)
	reader(consistency.One)
	writer, expectEnd := connect("", wire.OpReady) // This is the name of gocql in a test binary.
	writer(consistency.Quorum)
	expectEnd()
	connect("gocql", wire.OpError)
	shell, _ := connect("nodedb shell", wire.OpReady)
	for range 2 {
		shell(consistency.Quorum)
		reader(consistency.One)
	}
	cutOff.Store(false)
	writer, _ = connect("gocql", wire.OpReady)
	for range 2 {
		writer(consistency.Quorum)
	}
}
