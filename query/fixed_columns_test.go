package query

import (
	"errors"
	"testing"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/wire"
)

func gocqlSession(client string) *Session {
	return &Session{Client: client, Keyspace: "ks", FixedColumns: true}
}

// expectCode executes a statement with one bind parameter. The code 0 stands for success.
func expectCode(t *testing.T, e *Engine, s *Session, id [16]byte, value []byte, want wire.ErrorCode) {
	t.Helper()
	p := testParams()
	p.Values = [][]byte{value}
	if _, err := e.Execute(t.Context(), s, id, p); (err == nil) != (want == 0) || err != nil && code(t, err) != want {
		t.Fatalf("got %v, want the code %d", err, want)
	}
}

func TestIDsOfFixedColumnsFollowTheResult(t *testing.T) {
	const text, table = "SELECT * FROM r WHERE k = ?", "CREATE TABLE r (k int, c int, u frozen<u>, PRIMARY KEY (k, c), "
	for name, changes := range map[string][]string{
		"add":          {"ALTER TABLE r ADD a int"},
		"drop":         {"ALTER TABLE r DROP n"},
		"rename":       {"ALTER TABLE r RENAME c TO d"},
		"another name": {"DROP TABLE r", table + "m int)"},
		"another type": {"DROP TABLE r", table + "n float)"},
		"new field":    {"ALTER TYPE u ADD y int"},
		"field's name": {"ALTER TYPE u RENAME x TO y"},
	} {
		t.Run(name, func(t *testing.T) {
			old, n, s := smallTable(t)
			must(t, old, s, "CREATE TYPE u (x int)", table+"n int)")
			e, key := restarted(n), int32Bytes(1)
			gocql, neighbour := gocqlSession("127.0.0.1:1"), gocqlSession("127.0.0.1:2")
			id, javaID := preparedID(t, e, gocql, text), preparedID(t, e, s, text)
			must(t, old, s, "ALTER TABLE r WITH comment = 'the same columns'")
			expectCode(t, e, gocql, id, key, 0)
			must(t, old, s, changes...)
			for _, node := range []*Engine{e, restarted(n)} {
				expectCode(t, node, neighbour, preparedID(t, node, neighbour, text), key, 0)
				p := testParams()
				p.Values = [][]byte{key}
				if node.Start(t.Context(), gocql, id, p, func(*Result, error) {}) {
					t.Fatal("the old id is started")
				}
				expectCode(t, node, gocql, id, key, wire.CodeUnprepared)
				expectCode(t, node, gocql, preparedID(t, node, gocql, text), key, 0)
				expectCode(t, node, gocql, id, key, wire.CodeUnprepared) // from a goroutine that was slow
				preparedID(t, node, gocql, text)
				expectCode(t, node, gocql, id, key, wire.CodeInvalid) // a driver that never takes the new id
				expectCode(t, node, s, javaID, key, 0)
				if preparedID(t, node, s, text) != javaID {
					t.Error("a driver that reads a result's metadata gets another id")
				}
			}
		})
	}
}

func TestFixedColumnsMayReturnToEarlierOnes(t *testing.T) {
	old, n, s := smallTable(t)
	e, gocql, key := restarted(n), gocqlSession("127.0.0.1:1"), int32Bytes(1)
	const text = "SELECT * FROM t WHERE k = ?"
	id := preparedID(t, e, gocql, text)
	for round := range 8 {
		must(t, old, s, []string{"ALTER TABLE t ADD a int", "ALTER TABLE t DROP a"}[round%2])
		expectCode(t, e, gocql, id, key, wire.CodeUnprepared)
		id = preparedID(t, e, gocql, text)
		expectCode(t, e, gocql, id, key, 0)
	}
}

func TestIDsOfFixedColumnsFollowTheFieldsOfBindParameters(t *testing.T) {
	old, n, s := smallTable(t)
	must(t, old, s, "CREATE TYPE u (x int, y int)", "CREATE TABLE r (k int PRIMARY KEY, u u)")
	e, gocql := restarted(n), gocqlSession("127.0.0.1:1")
	const plain = "INSERT INTO r (k) VALUES (?)"
	if preparedID(t, e, gocql, plain) != preparedID(t, e, s, plain) {
		t.Error("a write without user types has another id than in earlier releases")
	}
	id := preparedID(t, e, gocql, "INSERT INTO r (k, u) VALUES (1, ?)")
	expectCode(t, e, gocql, id, nil, 0)
	must(t, old, s, "ALTER TYPE u RENAME x TO z", "ALTER TYPE u RENAME y TO x")
	expectCode(t, e, gocql, id, nil, wire.CodeUnprepared)
}

func TestFixedColumnsDoNotShiftBetweenPages(t *testing.T) {
	old, n, s := smallTable(t)
	e, gocql := restarted(n), gocqlSession("127.0.0.1:1")
	must(t, old, s, "INSERT INTO t (k, c) VALUES (1, 1)", "INSERT INTO t (k, c) VALUES (1, 2)")
	across := func(want error, changes ...string) {
		t.Helper()
		p := testParams()
		p.PageSize = 1
		res, err := e.Execute(t.Context(), gocql, preparedID(t, e, gocql, "SELECT * FROM t"), p)
		if err != nil || res.PageState == nil {
			t.Fatal(res, err)
		}
		p.PageState = res.PageState
		must(t, old, s, changes...)
		other := restarted(n)
		_, err = other.Execute(t.Context(), gocql, preparedID(t, other, gocql, "SELECT * FROM t"), p)
		if !errors.Is(err, want) {
			t.Errorf("across %s: got %v, want %v", changes, err, want)
		}
	}
	across(nil)
	across(nil, "ALTER TABLE t ADD a int")
	across(exec.ErrColumnsChanged, "ALTER TABLE t DROP a", "ALTER TABLE t ADD z int")
}
