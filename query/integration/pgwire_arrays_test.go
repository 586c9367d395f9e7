package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// raw runs a query with one parameter, and returns the OID and the bytes of its first value, or its SQLSTATE.
func raw(t *testing.T, c *pgx.Conn, text string, oid uint32, format int16, parameter string) string {
	t.Helper()
	reader := c.PgConn().ExecParams(t.Context(), text, [][]byte{[]byte(parameter)}, []uint32{oid}, []int16{format}, []int16{format})
	res := reader.Read()
	if res.Err != nil {
		return stateOf(res.Err)
	}
	return fmt.Sprintf("%d %s", res.FieldDescriptions[0].DataTypeOID, res.Rows[0][0])
}

func TestAnArrayThatDoesNotStartAtOneIsRefused(t *testing.T) {
	array := pgtype.Array[int32]{Elements: []int32{7}, Dims: []pgtype.ArrayDimension{{Length: 1, LowerBound: 0}}, Valid: true}
	says(t, open(t), "SELECT ($1::int[])[0]", "0A000", array)
}

func TestArraysAndJSONComeBack(t *testing.T) {
	c := open(t)
	for of, value := range map[string]any{
		"int[]": []any{int32(1), nil}, "bigint[]": []any{}, "text[]": []any{"", "NULL", nil, `a "b", \{}`}, "float8[]": []any{0.5},
		"boolean[]": []any{true, false}, "bytea[]": []any{[]byte{0, 92}, []byte{}}, "uuid[]": []any{[16]byte{1}},
		"date[]": []any{time.Date(1969, 7, 20, 0, 0, 0, 0, time.UTC)}, "timestamptz[]": []any{time.UnixMilli(1500)},
		"jsonb": map[string]any{"a": []any{"é", nil}}, "json": []any{1.5}, "jsonb[]": []any{map[string]any{"a": "b"}},
	} {
		for format := range int16(2) {
			var got any
			err := c.QueryRow(t.Context(), "SELECT $1::"+of, pgx.QueryResultFormats{format}, value).Scan(&got)
			if list, ok := got.([]any); ok && of == "timestamptz[]" {
				list[0] = list[0].(time.Time).Local()
			}
			if err != nil || fmt.Sprintf("%#v", got) != fmt.Sprintf("%#v", value) {
				t.Errorf("%s, format %d: got %#v, %v", of, format, got, err)
			}
		}
	}
}

func TestArrayParameters(t *testing.T) {
	c := open(t)
	says(t, c, "INSERT INTO t (k) SELECT * FROM generate_series(1, 5)", "INSERT 0 5")
	const head, two = "\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x15\x00\x00\x00\x01\x00\x00\x00\x01", "\x00\x00\x00\x02\x00\x02"
	for _, step := range []struct {
		oid             uint32
		format          int16
		parameter, want string
	}{
		{0, 0, "{2,9,NULL}", "25 2"}, {pgtype.Int8ArrayOID, 0, "{2}", "25 2"}, {pgtype.TextArrayOID, 0, "{2}", "25 2"},
		{pgtype.JSONOID, 0, "[2]", "25 2"}, {pgtype.Int2ArrayOID, 1, head + two, "25 2"},
		{pgtype.Int2ArrayOID, 1, head, "22P03"}, {pgtype.Int2ArrayOID, 1, head[:7], "22P03"},
		{pgtype.Int4ArrayOID, 1, head + two, "22P03"}, {0, 0, "{{2}}", "0A000"}, {0, 0, "{2", "22P02"},
	} {
		if got := raw(t, c, "SELECT k::text FROM t WHERE k = ANY($1)", step.oid, step.format, step.parameter); got != step.want {
			t.Errorf("%q as type %d: got %s, want %s", step.parameter, step.oid, got, step.want)
		}
	}
	for _, oid := range []uint32{0, pgtype.Int2ArrayOID, pgtype.Int8ArrayOID} {
		rows := c.PgConn().ExecParams(t.Context(), "EXPLAIN SELECT v FROM t WHERE k = ANY($1)", [][]byte{[]byte("{1,2}")},
			[]uint32{oid}, nil, nil).Read()
		if plan := fmt.Sprintf("%s", rows.Rows); !strings.Contains(plan, " by key ") {
			t.Errorf("with type %d the table is scanned: %s, %v", oid, plan, rows.Err)
		}
	}
	many := make([]int, 100_000) // too many for lookups, and too large to be repeated for each row
	many[7] = 3
	var n int
	eval.Check(c.QueryRow(t.Context(), "SELECT count(*) FROM generate_series(1, 5000) g WHERE g = ANY($1)", many).Scan(&n))
	if n != 1 {
		t.Errorf("%d rows match a large array, want 1", n)
	}
}

func TestListsAreArraysOnRequest(t *testing.T) {
	c := open(t)
	says(t, c, "CREATE TABLE l (k int PRIMARY KEY, l list<text>, s set<int>, f frozen<list<int>>, m map<text, int>, v vector<float, 2>)", "CREATE TABLE")
	says(t, c, "INSERT INTO l (k, l, s, m, v) VALUES (1, ['a', 'b'], {2, 1}, {'x': 7}, [0.5, 1])", "INSERT 0 1")
	check := func(want map[string]string) {
		t.Helper()
		for item, want := range want {
			if got := raw(t, c, "SELECT "+item+" FROM l WHERE k = $1", 0, 0, "1"); got != want {
				t.Errorf("%s: got %s, want %s", item, got, want)
			}
		}
	}
	check(map[string]string{
		"l": `114 ["a", "b"]`, "s": "114 [1, 2]", "l[1]": "25 a", "s[2]": "23 2", "m['x']": "23 7", "'l: ' || l": "25 l: ['a', 'b']",
		"l::text[]": "1009 {a,b}", "(l::text[])[1]": "25 a", "s || ARRAY[0]": "1007 {1,2,0}", "v::real[]": "1021 {0.5,1}",
		"l @> ARRAY['b']": "16 t", "2 = ANY (s)": "16 t", "m::jsonb -> 'x'": "3802 7",
	})
	says(t, c, "INSERT INTO l (k, s) SELECT 2, ARRAY[1, NULL]", "22004")
	says(t, c, "SET lists_as_arrays = on", "SET")
	check(map[string]string{
		"l": "1009 {a,b}", "s": "1007 {1,2}", "l[2]": "25 b", "m": `114 {"x": 7}`, "ttl(f) IS NULL": "16 t",
	})
	says(t, c, "RESET lists_as_arrays; ALTER TABLE l ADD COLUMN d int[]; UPDATE l SET d = [4, 5] WHERE k = 1", "UPDATE 1")
	check(map[string]string{"l": `114 ["a", "b"]`, "d": "1007 {4,5}", "d[1]": "23 4"})
}
