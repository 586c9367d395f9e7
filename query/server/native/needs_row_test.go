package native

import (
	"context"
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
)

func TestHandshakeTellsWhoNeedsARow(t *testing.T) {
	report := func(_ context.Context, _ *query.Session, _ string, p *query.Params) (*query.Result, error) {
		return nil, wire.Errorf(wire.CodeInvalid, "needs a row: %v", p.NeedsRow)
	}
	_, address := start(t, Options{Engine: &fakeEngine{query: report}})
	for driver, want := range map[string]struct{ first, later bool }{
		"Apache Cassandra Node.js Driver":          {true, true},
		"an unknown driver":                        {true, true},
		"nodedb shell":                             {false, false},
		"Apache Cassandra Python Driver":           {true, false},
		"github.com/apache/cassandra-gocql-driver": {true, false},
		"Apache Cassandra Java Driver":             {true, true},
	} {
		r := dialRaw(t, address)
		startup := wire.Startup{Options: map[string]string{"CQL_VERSION": "3.0.0", "DRIVER_NAME": driver}}
		r.send(wire.Header{Version: 4, Op: wire.OpStartup}, startup.AppendBody(nil, 4))
		r.expect(wire.OpReady, 0, "")
		q, header := wire.Query{CQL: "x"}, wire.Header{Version: 4, Stream: 1, Op: wire.OpQuery}
		r.send(header, q.AppendBody(nil, 4))
		r.expect(wire.OpError, 1, fmt.Sprint("needs a row: ", want.first))
		q.PageState = []byte{1}
		r.send(header, q.AppendBody(nil, 4))
		r.expect(wire.OpError, 1, fmt.Sprint("needs a row: ", want.later))
	}
}
