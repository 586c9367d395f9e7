package integration

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/nodetest"
	"github.com/nodedb/nodedb/vnodes/base/loopback"
)

// want runs a statement on the PostgreSQL port. Its rows, its error and its warnings must contain a text.
func (f *fixture) want(t *testing.T, statement, want string, params ...[]byte) {
	t.Helper()
	f.warnings = nil
	r := f.postgres.ExecParams(t.Context(), statement, params, nil, nil, nil).Read()
	var rows []string
	for _, row := range r.Rows {
		rows = append(rows, string(bytes.Join(row, []byte("|"))))
	}
	if got := fmt.Sprint(rows, r.Err, f.warnings); !strings.Contains(got, want) {
		t.Errorf("%s gives %s, want %s", statement, got, want)
	}
}

const quietly = "<nil> []"

func enter(t *testing.T, in namespace, create string) *fixture {
	port := strconv.Itoa(loopback.Ports())
	f := &fixture{Cluster: nodetest.Start(t, nodetest.Setting("postgres_port", port)), in: in}
	f.Exec(create)
	f.postgres = f.connectPostgres(t, port)
	return f
}

func TestColumnsOfEarlierReleasesKeepTheirMeaning(t *testing.T) {
	f := enter(t, inDatabase, "CREATE DATABASE db")
	f.want(t, "CREATE VIEW hex AS SELECT length('A'::bytea || '0x4142') * 111 AS n", "<nil>")
	f.want(t, "SELECT n FROM hex", "333")
	f.Exec("CREATE TABLE db.t (k int PRIMARY KEY, j json SQL TYPE 'json', i duration, n inet) " +
		"WITH transactional_mode = 'full'")
	const values = `'{"z":1,"a":2}', '1 day -1 hour', '::ffff:10.0.0.1') RETURNING j, i, n`
	const normalized = `{"a": 2, "z": 1}|23:00:00|10.0.0.1`
	f.want(t, "INSERT INTO t VALUES (1, "+values, normalized)
	f.want(t, "ALTER TABLE t ALTER j TYPE json, ALTER i TYPE interval, ALTER n TYPE inet", "<nil>")
	f.want(t, "SELECT j, i, n FROM t", normalized)
	f.want(t, "INSERT INTO t VALUES (2, "+values, `{"z":1,"a":2}|1 day -01:00:00|::ffff:10.0.0.1`)
	f.want(t, `SELECT j = '{"a":2,"z":1}', j @> '{"a":2}', j ? 'a', j - 'z', jsonb_typeof(j), j['a'] FROM t WHERE k = 2`,
		`t|t|t|{"a": 2}|object|2`)
	f.want(t, "UPDATE t USING TTL 900 SET j = 'no' WHERE k = 1", "22P02")
	f.want(t, "UPDATE t USING TTL 900 SET j = blob_as_text(0x41) WHERE k = 1", "Type error")
	f.want(t, `UPDATE t SET i = 1h WHERE k = 2 IF j = '{"a":2,  "z":1}'`, "<nil>")
	f.want(t, `SELECT i FROM t WHERE k = 2 AND j = '{"a":2,  "z":1}' PER PARTITION LIMIT 1 ALLOW FILTERING`, "[01:00:00]")
	f.want(t, `UPDATE t USING TTL 900 SET j = from_json('{"b":[1]}') WHERE k = 1`, "<nil>")
	rows, err := (&trial{T: t, fixture: f}).post("", "SELECT j, j -> 'b' AS b FROM db.t x WHERE k = 1")
	if got := fmt.Sprintf("%s", rows); got != `[map[b:[1] j:{"b":[1]}]]` {
		t.Errorf("HTTP gives %s (%v), want the documents themselves", got, err)
	}
	f.want(t, "SELECT '1706696430000'::timestamptz", "SQLSTATE 2200")
	f.want(t, "SELECT 0x41", `[\x41]`)
	f.want(t, "SELECT mask_default(j) ->> 'a', mask_inner(j, 0, 0)::json FROM t", "22P02")
}

func TestWarningsOutsideADatabase(t *testing.T) {
	f := enter(t, inSchema, "CREATE SCHEMA sc")
	f.Exec("CREATE TABLE sc.t (k int PRIMARY KEY, b bytea, at timestamptz)")
	const fine = "2024-01-02 03:04:05.123456"
	f.want(t, "INSERT INTO t VALUES (1, '0x41', '"+fine+"')", "hexadecimal")
	f.want(t, "SELECT k FROM t WHERE b = $1", "[1] <nil> [A text that starts with 0x", []byte("0x41"))
	f.want(t, `SELECT k FROM t WHERE b = '\x41' AND b = 0x41`, "[1] "+quietly)
	f.want(t, "SELECT k FROM t WHERE at = '"+fine+"'", "[1] "+quietly)
	f.want(t, "SELECT k FROM t WHERE at = $1", "[1] "+quietly, []byte(fine[:len(fine)-3]))
	f.want(t, "SELECT k FROM t WHERE at < $1", "[] "+quietly, []byte(fine))
	f.want(t, "SELECT '01:02+03'::timetz", "0A000")
	f.want(t, "SELECT '{01:02+03}'::timetz[]", "0A000")
	f.want(t, "SELECT time with time zone '01:02+03'", "ERROR")
}

func TestAComputedDefaultReadsBytesAsPostgreSQLDoes(t *testing.T) {
	f := enter(t, inDatabase, "CREATE DATABASE db")
	f.want(t, "CREATE TABLE t (k int PRIMARY KEY, b bytea DEFAULT decode(md5(random()::text), 'hex') || '0x41')", "<nil>")
	f.want(t, "INSERT INTO t VALUES (1) RETURNING length(b)", "[20]")
}
