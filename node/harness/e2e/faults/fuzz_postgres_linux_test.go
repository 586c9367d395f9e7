package faults

import (
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/node/localcluster"
)

// This file has the inputs of the PostgreSQL port.

// createFuzzSQLTable creates a table with the types and options that only this port can declare.
func createFuzzSQLTable(t *testing.T, n *localcluster.Node) {
	t.Helper()
	c, err := pgconn.Connect(t.Context(), "user=fuzz sslmode=disable port=5432 host="+n.Address)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(t.Context()) }()
	if err := c.Exec(t.Context(), `CREATE TABLE fuzz.p (k integer PRIMARY KEY, s varchar(9) DEFAULT 'a', n numeric(9, 2),
		j jsonb, a integer[], ts timestamp without time zone, i interval, d date, b bytea)`).Close(); err != nil {
		t.Fatal(err)
	}
}

// postgresStatements run as they are on the PostgreSQL port.
var postgresStatements = []string{
	"SET TIME ZONE 'Asia/Tokyo'; SET IntervalStyle = iso_8601; SELECT now(), age(ts), INTERVAL '1 day 02:03:04' FROM t; RESET ALL",
	"BEGIN READ ONLY; SAVEPOINT a; SET LOCAL statement_timeout = '1s'; SHOW ALL; ROLLBACK TO a; RELEASE a; COMMIT AND CHAIN",
	"BEGIN; DECLARE c BINARY CURSOR WITH HOLD FOR SELECT * FROM t; FETCH 2 c; COMMIT; MOVE ABSOLUTE 5 c; FETCH ALL c; CLOSE c",
	"PREPARE q (int, text) AS SELECT $1 + c, $2 || s FROM t; EXECUTE q (1, 'a'); DEALLOCATE q; DISCARD ALL",
	"SELECT set_config('a.b', s, false), current_setting('a.b', true), current_schemas(true), pg_sleep(0) FROM t",
	`INSERT INTO p VALUES (1, 'a', 1.5, '{"a": [1, null]}', ARRAY[1, 2], '2024-02-29 10:00', '1 mon', '2024-01-31', 'a'),
		(2, DEFAULT, 2, '7', '{3}', now(), 'P1D', NULL, NULL) ON CONFLICT (k) DO UPDATE SET n = p.n + excluded.n RETURNING *`,
	"UPDATE p SET n = n + 1, a = array_append(a, t.c), j = jsonb_set(j, '{a,0}', '2') FROM t WHERE t.c = p.k RETURNING p.k",
	"DELETE FROM p USING t WHERE t.c = p.k + 9 AND (t.k, t.c) > (1, 2) RETURNING p.*",
	"CREATE TABLE IF NOT EXISTS q (x char(3) NOT NULL DEFAULT 'a', y numeric(5, 1)[]); COMMENT ON TABLE q IS 'a'; DROP TABLE q",
	"ALTER TABLE p ADD COLUMN IF NOT EXISTS z bigint; ALTER TABLE p ALTER COLUMN s SET DEFAULT 'b'",
	"COPY (SELECT * FROM t) TO STDOUT (FORMAT csv, HEADER, DELIMITER ';', NULL 'x'); COPY p TO STDOUT (FORMAT binary)",
	"SELECT k, grouping(k, s), json_agg(l), stddev(de) FROM t GROUP BY CUBE (k, s), ROLLUP (v), GROUPING SETS ((), (f))",
	"SELECT x, n, (ARRAY[c, v])[1:2], c = ANY ('{1,2}'), ROW(c, s) FROM t, LATERAL unnest(ARRAY[1, 2]) WITH ORDINALITY u (x, n)",
	`SELECT e -> 'a', e #>> '{a,1}', e @> '1', jsonb_pretty(e) FROM jsonb_array_elements('[{"a": [1, 2e3]}, "b"]') e`,
	"SELECT to_char(ts, 'FMMonth IYYY-DDD'), to_char(de, '9G999D99'), to_date('2024-031', 'YYYY-DDD'), to_number('1', '9') FROM t",
	"SELECT date_bin('15 min', ts, '2001-01-01'), ts AT TIME ZONE 'EST', make_interval(1, 2), date_trunc('week', ts) FROM t",
	"SELECT * FROM generate_series(TIMESTAMP '2024-01-01', '2024-01-03', INTERVAL '1 day'), generate_series(1.5, 3, 0.5) n",
	"SELECT format('%5s %I', s, s), regexp_match(s, '(a) (.)'), s SIMILAR TO 'a%', string_to_array(s, ','), overlay(s PLACING 'x' FROM 2) FROM t",
	"SELECT de ^ 2, ln(de), exp(de), sqrt(de), c << 2, factorial(c), width_bucket(f, 0, 9, 3), de::numeric(9, 1) FROM t",
	"SELECT attname, format_type(atttypid, atttypmod), pg_get_indexdef(attrelid) FROM pg_attribute WHERE attrelid = 'p'::regclass",
}

// fuzzParameters are values in text format, and the columns of fuzz.p that take them.
var fuzzParameters = []struct {
	oid          uint32
	column, text string
}{
	{pgtype.NumericOID, "n", "-12.5"}, {pgtype.Float8OID, "n", "1.5"}, {pgtype.OIDOID, "n", "7"}, {pgtype.VarcharOID, "s", "abc"},
	{pgtype.JSONBOID, "j", `{"a": [1, "b"]}`}, {pgtype.JSONOID, "j", "[1.5e3]"}, {pgtype.ByteaOID, "b", `\x00ff`},
	{pgtype.Int4ArrayOID, "a", "{1,2}"}, {pgtype.NumericArrayOID, "a", "{1,NULL}"}, {pgtype.TextArrayOID, "a", `{"1",2}`},
	{pgtype.TimestampOID, "ts", "2024-02-29 10:00:00"}, {pgtype.TimestamptzOID, "ts", "2024-02-29 10:00:00+01"},
	{pgtype.IntervalOID, "i", "1 mon 2 days 03:04:05"}, {pgtype.TimeOID, "i", "03:04:05"}, {pgtype.DateOID, "d", "2024-02-29"},
}

// postgresSession returns all the bytes of a connection that sends some messages.
func postgresSession(m *mutator, messages ...pgproto3.FrontendMessage) []byte {
	var requests []byte
	for _, message := range append(messages, &pgproto3.Terminate{}) {
		requests, _ = message.Encode(requests) // it fails only beyond 1 GiB
	}
	startup := pgproto3.StartupMessage{ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: map[string]string{"user": "fuzz", "database": "fuzz"}}
	if m.IntN(10) == 0 {
		startup.Parameters["options"] = `-c TimeZone=<+03>-03 --search-path=fuzz,\ "a" -cstatement_timeout=0.5s`
	}
	hello, _ := startup.Encode(nil)
	if m.IntN(20) == 0 {
		hello = m.damage(hello)
	}
	return append(hello, m.sometimesDamage(requests)...)
}

func postgresInput(m *mutator) []byte {
	text := m.statement()
	if m.IntN(2) == 0 {
		return postgresSession(m, &pgproto3.Query{String: text})
	}
	text = strings.Replace(text, "?", "$1", 1)
	format := []int16{int16(m.IntN(2))}
	return postgresSession(m,
		&pgproto3.Parse{Query: text}, &pgproto3.Describe{ObjectType: 'S'},
		&pgproto3.Bind{Parameters: m.values(min(strings.Count(text, "$1"), 1)), ParameterFormatCodes: format, ResultFormatCodes: format},
		&pgproto3.Execute{MaxRows: uint32(m.IntN(3))}, &pgproto3.Execute{}, &pgproto3.Sync{})
}

// dialectInput mutates the statements that only this port has.
func dialectInput(m *mutator) []byte {
	return postgresInput(&mutator{m.Rand, postgresStatements})
}

// binaryOf converts a value from text format to binary format.
func binaryOf(oid uint32, text string) []byte {
	types := pgtype.NewMap()
	value, err := types.Encode(oid, pgtype.TextFormatCode, text, nil)
	var decoded any
	if t, _ := types.TypeForOID(oid); err == nil {
		decoded, err = t.Codec.DecodeValue(types, oid, pgtype.TextFormatCode, value)
	}
	if err == nil {
		value, err = types.Encode(oid, pgtype.BinaryFormatCode, decoded, nil)
	}
	if err != nil {
		panic(err)
	}
	return value
}

// parameterInput binds a damaged value of a known type.
func parameterInput(m *mutator) []byte {
	p, format := oneOf(m, fuzzParameters...), []int16{int16(m.IntN(2))}
	value := []byte(p.text)
	if format[0] == pgproto3.BinaryFormat {
		value = binaryOf(p.oid, p.text)
	}
	text := oneOf(m, "SELECT $1, $1::text", "SELECT k FROM p WHERE @ = $1", "INSERT INTO p (k, @) VALUES (3, $1); SELECT * FROM p")
	text, check, _ := strings.Cut(strings.ReplaceAll(text, "@", p.column), ";")
	return postgresSession(m,
		&pgproto3.Parse{Query: text, ParameterOIDs: []uint32{oneOf(m, p.oid, p.oid, 0, oneOf(m, fuzzParameters...).oid)}},
		&pgproto3.Bind{Parameters: [][]byte{m.damage(value)}, ParameterFormatCodes: format, ResultFormatCodes: []int16{int16(m.IntN(2))}},
		&pgproto3.Execute{}, &pgproto3.Sync{}, &pgproto3.Query{String: check})
}

// copyInput sends damaged rows to COPY FROM, in messages that end anywhere.
func copyInput(m *mutator) []byte {
	p, format := oneOf(m, fuzzParameters...), oneOf(m, "text", "csv", "binary")
	var data []byte
	switch format {
	case "text":
		data = []byte("4\t" + strings.ReplaceAll(p.text, `\`, `\\`) + "\n5\t\\N\n\\.\n")
	case "csv":
		data = []byte(`4,"` + strings.ReplaceAll(p.text, `"`, `""`) + "\"\r\n5,\r\n")
	default:
		value := binaryOf(p.oid, p.text)
		const header, key, trailer = "PGCOPY\n\xff\r\n\x00\x00\x00\x00\x00\x00\x00\x00\x00", "\x00\x02\x00\x00\x00\x04\x00\x00\x00\x04", "\xff\xff"
		data = slices.Concat([]byte(header+key), []byte{0, 0, 0, byte(len(value))}, value, []byte(trailer))
	}
	data = m.damage(data)
	cut := m.IntN(len(data) + 1)
	return postgresSession(m,
		&pgproto3.Query{String: "COPY p (k, " + p.column + ") FROM STDIN (FORMAT " + format + ")"},
		&pgproto3.CopyData{Data: data[:cut]}, &pgproto3.CopyData{Data: data[cut:]},
		oneOf[pgproto3.FrontendMessage](m, &pgproto3.CopyDone{}, &pgproto3.CopyDone{}, &pgproto3.CopyFail{}),
		&pgproto3.Query{String: "COPY p TO STDOUT"})
}
