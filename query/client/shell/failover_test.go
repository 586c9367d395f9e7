package shell

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestAScriptOutlastsADrain(t *testing.T) {
	testscale.Require(t, testscale.CI)
	db := nodetest.Start(t, nodetest.Nodes(2), nodetest.Setting("drain_timeout", "1m"))
	s, stdout, stderr := sqlShell(db, Options{Execute: "SET a.b = 'kept'; SELECT pg_try_advisory_lock(1) AS l;\n\\drain\n" +
		"SELECT 1 AS one; SELECT pg_advisory_unlock(1) AS u; SHOW a.b"})
	drained := make(chan error, 1)
	s.o.Commands = []Command{{Name: `\drain`, Run: func(context.Context, io.Writer, []string) error {
		go func() { drained <- db.Nodes[0].Drain(t.Context()) }()
		<-s.conn.Done()
		return nil
	}}}
	exit, got := s.run(t.Context()), strings.Join(strings.Fields(stdout.String()), " ")
	if err := <-drained; err != nil || exit != ExitDone || got != "l True one 1 u True a.b kept" || s.conn.Addr() != db.Hosts()[1] {
		t.Errorf("drain %v, exit %d, stdout %q, stderr %s", err, exit, got, stderr)
	}
}

// draining is a connection whose node refuses writes.
type draining struct{ session }

func (d draining) Query(ctx context.Context, text string, p *wire.Params) (*wire.Result, error) {
	if strings.HasPrefix(text, "INSERT") {
		return nil, wire.Errorf(wire.CodeBootstrapping, "use another node")
	}
	return d.session.Query(ctx, text, p)
}

func TestARefusedCQLWriteIsRepeated(t *testing.T) {
	db := nodetest.Start(t)
	onNode(t, db, Options{Language: languageSQL, Execute: "CREATE SCHEMA s; CREATE TABLE s.t (k int PRIMARY KEY)"})
	s, stdout, stderr := sqlShell(db, Options{Execute: "USE s; INSERT INTO t (k) VALUES (1); SELECT k FROM t"})
	s.o.Language = languageAuto
	s.dial = func(ctx context.Context, addr string, sqlSession bool) (session, error) {
		s.dial = s.dialWire
		conn, err := s.dialWire(ctx, addr, sqlSession)
		return draining{conn}, err
	}
	if exit := s.run(t.Context()); exit != ExitDone || stdout.String() != "k\r\n1\r\n" {
		t.Errorf("exit %d, stdout %q, stderr %s", exit, stdout, stderr)
	}
}
