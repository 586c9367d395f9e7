package integration

import (
	"math"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// typedOutcome runs a statement with one parameter of a declared type, and returns its tag or SQLSTATE.
func typedOutcome(t *testing.T, c *pgx.Conn, text string, oid uint32, format int16, literal string) string {
	t.Helper()
	value := []byte(literal)
	if format == pgx.BinaryFormatCode { // the server converts it
		name := map[uint32]string{
			pgtype.Float4OID: "float4", pgtype.Float8OID: "float8", pgtype.NumericOID: "numeric",
			pgtype.TimestamptzOID: "timestamptz", pgtype.Float8ArrayOID: "float8[]",
		}[oid]
		res := c.PgConn().ExecParams(t.Context(), "SELECT '"+literal+"'::"+name, nil, nil, nil, []int16{format}).Read()
		eval.Check(res.Err)
		value = res.Rows[0][0]
	}
	res := c.PgConn().ExecParams(t.Context(), text, [][]byte{value}, []uint32{oid}, []int16{format}, nil).Read()
	if res.Err != nil {
		return stateOf(res.Err)
	}
	return res.CommandTag.String()
}

func TestComparedParametersAreNotRounded(t *testing.T) {
	c := open(t)
	play(t, c, `CREATE TABLE u (k int, c bigint, v int, PRIMARY KEY (k, c)); CREATE TABLE n (k int PRIMARY KEY, n counter);
		CREATE TABLE days (day date PRIMARY KEY); CREATE TABLE o (big varint, d decimal, PRIMARY KEY (big, d))`, "")
	const float4, float8, numeric = pgtype.Float4OID, pgtype.Float8OID, pgtype.NumericOID
	const all, instant = "1 1 0, 1 2 0, 2 1 0", pgtype.TimestamptzOID
	for _, format := range []int16{pgx.BinaryFormatCode, pgx.TextFormatCode} {
		for _, s := range []struct {
			text             string
			oid              uint32
			value, tag, rows string
		}{
			{"DELETE FROM u WHERE k = $1", float8, "1.5", "DELETE 0", all},
			{"DELETE FROM u WHERE k = $1", float4, "1.5", "DELETE 0", all},
			{"DELETE FROM u WHERE k = $1", numeric, "1.5", "DELETE 0", all},
			{"DELETE FROM u WHERE k = $1", float8, "NaN", "DELETE 0", all},
			{"DELETE FROM u WHERE k = $1", numeric, "2.00", "DELETE 1", "1 1 0, 1 2 0"},
			{"DELETE FROM u WHERE k IN (2, $1)", float8, "1.25", "DELETE 1", "1 1 0, 1 2 0"},
			{"DELETE FROM u WHERE k IN $1", pgtype.Float8ArrayOID, "{1.25,2}", "DELETE 1", "1 1 0, 1 2 0"},
			{"DELETE FROM u WHERE k = 1 AND c < $1", numeric, "1.25", "DELETE 1", "1 2 0, 2 1 0"},
			{"DELETE FROM u WHERE k = 1 AND (c) >= ($1)", float8, "1.25", "DELETE 1", "1 1 0, 2 1 0"},
			{"UPDATE u SET v = 7 WHERE k = 1 AND c = $1", float8, "1.5", "UPDATE 0", all},
			{"UPDATE u SET v = 7 WHERE k = 3 AND c = $1", float8, "4", "UPDATE 1", all + ", 3 4 7"}, // still an upsert
			{"DELETE FROM days WHERE day = $1", instant, "2024-01-31 12:00:00+00", "DELETE 0", all},
			{"DELETE FROM days WHERE day = $1", instant, "2024-01-31 00:00:00+00", "DELETE 1", all},
			{"DELETE FROM o WHERE big = $1", numeric, "1.5", "DELETE 0", all},
			{"DELETE FROM o WHERE big = 2 AND d = $1", float8, "0.30000000000000004", "DELETE 0", all},
			// Only CQL runs these.
			{"UPDATE u USING TTL 100 SET v = 7 WHERE k = $1 AND c = 1", float8, "1.5", "42804", all},
			{"UPDATE u USING TTL 100 SET v = 7 WHERE k = $1 AND c = 1", float8, "2", "UPDATE 1", "1 1 0, 1 2 0, 2 1 7"},
			{"DELETE FROM u WHERE k = 1 AND c = 1 IF v = $1", float8, "0.25", "42804", all},
			{"UPDATE n SET n = n + 1 WHERE k = $1", float8, "1.5", "42804", all},
			{"BEGIN BATCH DELETE FROM u WHERE k = $1 APPLY BATCH", float8, "1.5", "42804", all},
			{"SELECT JSON * FROM u WHERE k = $1", float8, "1.5", "42804", all},
		} {
			play(t, c, `DELETE FROM u WHERE k IN (1, 2, 3); INSERT INTO u VALUES (1, 1, 0), (1, 2, 0), (2, 1, 0);
				INSERT INTO days VALUES ('2024-01-31'); INSERT INTO o VALUES (2, 0.3)`, "")
			tag := typedOutcome(t, c, s.text, s.oid, format, s.value)
			if rows := pgOutcome(t, c, "SELECT * FROM u ORDER BY 1, 2"); tag != s.tag || rows != s.rows {
				t.Errorf("%s with %s in format %d: %s, leaving %s; want %s, leaving %s",
					s.text, s.value, format, tag, rows, s.tag, s.rows)
			}
		}
	}
	// An assignment rounds, as in PostgreSQL.
	typedOutcome(t, c, "INSERT INTO u (k, c) VALUES ($1, 0)", float8, pgx.BinaryFormatCode, "8.75")
	typedOutcome(t, c, "UPDATE u SET v = $1 WHERE k = 9 AND c = 0", float8, pgx.BinaryFormatCode, "2.75")
	play(t, c, "SELECT * FROM u WHERE k = 9", "9 0 3",
		"PREPARE d (numeric) AS DELETE FROM u WHERE k = $1; EXECUTE d (8.75)", "DELETE 0", "EXECUTE d (9)", "DELETE 1")
}

func TestAnUnroundedParameterSurvivesASchemaChange(t *testing.T) {
	c := open(t)
	play(t, c, "CREATE TABLE u (k bigint PRIMARY KEY); INSERT INTO u VALUES (2), (4609434218613702656)", "") // 1.5's bits
	f := c.PgConn().Frontend()
	await := func(last pgproto3.BackendMessage) {
		eval.Check(f.Flush())
		for {
			switch m := eval.Must(f.Receive()).(type) {
			case *pgproto3.ErrorResponse:
				t.Fatal(m.Message)
			case *pgproto3.BindComplete, *pgproto3.ReadyForQuery:
				if string(eval.Must(m.Encode(nil))) == string(eval.Must(last.Encode(nil))) {
					return
				}
			}
		}
	}
	f.Send(&pgproto3.Parse{Query: "DELETE FROM u WHERE k = $1", ParameterOIDs: []uint32{pgtype.Float8OID}})
	f.Send(&pgproto3.Bind{
		ParameterFormatCodes: []int16{1}, Parameters: [][]byte{types.AppendInt64(nil, int64(math.Float64bits(1.5)))},
	})
	f.Send(&pgproto3.Flush{})
	await(&pgproto3.BindComplete{})
	play(t, eval.Must(connectPostgreSQL(t, "")), "ALTER TABLE u ADD v int", "")
	f.Send(&pgproto3.Execute{})
	f.Send(&pgproto3.Sync{})
	await(&pgproto3.ReadyForQuery{TxStatus: 'I'})
	play(t, c, "SELECT count(*) FROM u", "2")
}
