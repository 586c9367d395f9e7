package native

import (
	"cmp"
	"context"
	"fmt"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/systables"
	"github.com/nodedb/nodedb/query/wire"
)

func TestHandshakeTellsWhoHasFixedColumns(t *testing.T) {
	const apache = "github.com/apache/cassandra-gocql-driver"
	report := func(_ context.Context, s *query.Session, _ string, _ *query.Params) (*query.Result, error) {
		return nil, wire.Errorf(wire.CodeInvalid, "fixed: %v", s.FixedColumns)
	}
	_, address := start(t, Options{Engine: &fakeEngine{query: report}})
	for _, c := range []struct {
		options       map[string]string
		probes, fixed bool
	}{
		{map[string]string{"DRIVER_NAME": apache, "DRIVER_VERSION": "v1.7.0"}, true, true},
		{map[string]string{"DRIVER_NAME": "github.com/gocql/gocql"}, false, true},
		{map[string]string{"DRIVER_NAME": "ScyllaDB GoCQL Driver"}, true, true},
		{map[string]string{"DRIVER_NAME": ""}, true, true},
		{map[string]string{}, true, true},
		{map[string]string{}, false, false},
		{map[string]string{"CQL_VERSION": systables.CQLVersion}, true, false},
		{map[string]string{"DRIVER_NAME": apache, "DRIVER_VERSION": "v2.1.2"}, true, false},
		{map[string]string{"DRIVER_NAME": "DataStax Python Driver"}, true, false},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			r := dialRaw(t, address)
			if c.probes {
				r.send(wire.Header{Version: 4, Op: wire.OpOptions}, nil)
				r.expect(wire.OpSupported, 0, "")
			}
			c.options["CQL_VERSION"] = cmp.Or(c.options["CQL_VERSION"], "3.0.0")
			r.send(wire.Header{Version: 4, Op: wire.OpStartup}, (&wire.Startup{Options: c.options}).AppendBody(nil, 4))
			r.expect(wire.OpReady, 0, "")
			r.send(wire.Header{Version: 4, Stream: 1, Op: wire.OpQuery}, (&wire.Query{CQL: "x"}).AppendBody(nil, 4))
			r.expect(wire.OpError, 1, fmt.Sprint("fixed: ", c.fixed))
		})
	}
}
