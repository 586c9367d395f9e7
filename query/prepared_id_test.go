package query

import (
	"errors"
	"testing"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/wire"
)

// restarted returns an engine without prepared statements.
func restarted(n *oneNode) *Engine { return NewEngine(n, plainOptions()) }

func preparedID(t *testing.T, e *Engine, s *Session, text string) [16]byte {
	t.Helper()
	p, err := e.Prepare(t.Context(), s, text, "")
	if err != nil {
		t.Fatal(err)
	}
	return p.ID
}

func TestIDsFollowTheTypesOfBindParameters(t *testing.T) {
	old, n, s := smallTable(t)
	const text, table = "INSERT INTO ks.r (k, n, a, b) VALUES (1, ?, ?, ?)", "CREATE TABLE r (k int PRIMARY KEY, a a, b b, n "
	must(t, old, s, "CREATE TYPE a (x int)", "CREATE TYPE b (x int, a frozen<a>)", "CREATE TYPE c (x int, y int)", table+"int)")
	e := restarted(n)
	id := preparedID(t, e, s, text)
	execute := func(id [16]byte, want wire.ErrorCode) {
		t.Helper()
		p := testParams()
		p.Values = [][]byte{int32Bytes(7), nil, nil}
		if _, err := e.Execute(t.Context(), s, id, p); (err == nil) != (want == 0) || err != nil && code(t, err) != want {
			t.Fatalf("got %v, want the code %d", err, want)
		}
	}
	for _, harmless := range [][]string{
		{"ALTER TABLE r ADD m int"}, {"ALTER TYPE b ADD y text"}, {"ALTER TYPE a ADD c frozen<c>"},
		{"ALTER TYPE a RENAME x TO z"}, {"DROP TABLE r", table + "int)"},
	} {
		must(t, old, s, harmless...)
		execute(id, 0)
		e = restarted(n)
		execute(id, wire.CodeUnprepared)
		if preparedID(t, e, s, text) != id {
			t.Fatalf("another id after %s", harmless)
		}
		execute(id, 0)
	}
	must(t, old, s, "DROP TABLE r", table+"float)")
	refused := func(id [16]byte) {
		execute(id, wire.CodeUnprepared)
		execute(preparedID(t, e, s, text), 0)
		execute(id, wire.CodeInvalid)
	}
	refused(id)
	e = restarted(n)
	refused(id)
	e = restarted(n)
	refused(statementID("", text)) // an id without a signature
}

func TestPagingStateNoticesOtherColumns(t *testing.T) {
	old, n, s := smallTable(t)
	e := restarted(n)
	must(t, old, s, "INSERT INTO t (k, c) VALUES (1, 1)", "INSERT INTO t (k, c) VALUES (1, 2)")
	across := func(text string, want error, changes ...string) {
		t.Helper()
		p := testParams()
		p.PageSize = 1
		res, err := e.Query(t.Context(), s, text, p)
		if err != nil {
			t.Fatal(err)
		}
		p.PageState = res.PageState
		must(t, old, s, changes...)
		if _, err := e.Query(t.Context(), s, text, p); !errors.Is(err, want) {
			t.Errorf("%s across %s: %v", text, changes, err)
		}
	}
	across("SELECT * FROM t", nil, "ALTER TABLE t ADD a int")
	across("SELECT JSON * FROM t", nil, "ALTER TABLE t ADD b int")
	across("SELECT v FROM t", nil, "ALTER TABLE t DROP a")
	across("SELECT c FROM t", exec.ErrColumnsChanged, "ALTER TABLE t RENAME c TO d", "ALTER TABLE t RENAME k TO c")
	across("SELECT * FROM t LIMIT 9", exec.ErrColumnsChanged, "DROP TABLE t", "CREATE TABLE t (k text PRIMARY KEY)")
}

func TestStatementWarnsOnceForAConnection(t *testing.T) {
	_, n, s := smallTable(t)
	e := restarted(n)
	must(t, e, s, "CREATE KEYSPACE s3 WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
		`CREATE TABLE s3.b (shard int, kind text, key text, id text, number int, closing blob STATIC, size bigint,
		etag text, modified timestamp, content_type text, metadata frozen<map<text, text>>, headers frozen<map<text, text>>,
		checksum text, writer text, upload text, version blob, parts blob, data blob, PRIMARY KEY (shard, kind, key, id, number))`)
	for text, want := range map[string]int{"DELETE FROM s3.b WHERE shard = 0": 1, "SELECT count(*) FROM t": 3} {
		p, got := testParams(), 0
		p.Warned = new(Warned)
		for range 3 {
			res, err := e.Execute(t.Context(), s, preparedID(t, e, s, text), p)
			if err != nil {
				t.Fatal(err)
			}
			got += len(res.Warnings)
		}
		if got != want {
			t.Errorf("%s: %d warnings, want %d", text, got, want)
		}
	}
}

func TestEachPrepareUsesUpOneMiss(t *testing.T) {
	old, n, s := smallTable(t)
	const text = "INSERT INTO ks.r (k, a) VALUES (1, ?)"
	must(t, old, s, "CREATE TYPE a (x int)", "CREATE TABLE r (k int PRIMARY KEY, a a)")
	before := preparedID(t, restarted(n), s, text)
	must(t, old, s, "ALTER TYPE a ADD y int")
	after, e := preparedID(t, restarted(n), s, text), restarted(n)
	client, neighbour := &Session{Client: "127.0.0.1:1"}, &Session{Client: "127.0.0.1:2"}
	ids := [][16]byte{before, after, before, before}
	for _, id := range ids {
		if _, err := e.Execute(t.Context(), client, id, testParams()); code(t, err) != wire.CodeUnprepared {
			t.Fatal(err)
		}
	}
	for i, want := range append(ids, after) {
		if got := preparedID(t, e, client, text); got != want {
			t.Errorf("PREPARE %d: got %x, want %x", i, got, want)
		}
		if got := preparedID(t, e, neighbour, text); got != after {
			t.Errorf("after PREPARE %d, a new client gets the old id %x", i, got)
		}
	}
}
