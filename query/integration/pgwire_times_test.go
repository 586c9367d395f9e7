package integration

import (
	"encoding/hex"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/nodedb/nodedb/query/sql/eval"
)

func TestTimesTravelInBothFormats(t *testing.T) {
	c := open(t)
	says(t, c, "SET TIME ZONE 'Europe/Berlin'", "SET")
	for _, v := range []struct {
		oid          uint32
		text, binary string
	}{
		{pgtype.TimestamptzOID, "2000-01-01 01:00:00.000001+01", "0000000000000001"},
		{pgtype.TimestamptzOID, "-infinity", "8000000000000000"},
		{pgtype.TimestampOID, "1999-12-31 23:59:59.999999", "ffffffffffffffff"},
		{pgtype.IntervalOID, "1 mon -2 days +00:00:00.000003", "0000000000000003fffffffe00000001"},
		{pgtype.DateOID, "2000-01-02", "00000001"},
		{pgtype.DateOID, "infinity", "7fffffff"},
		{pgtype.TimeOID, "00:00:00.000016", "0000000000000010"},
	} {
		forms := [][]byte{[]byte(v.text), eval.Must(hex.DecodeString(v.binary))}
		for in := range int16(2) {
			out := 1 - in
			res := c.PgConn().ExecParams(t.Context(), "SELECT $1", forms[in:in+1], []uint32{v.oid}, []int16{in}, []int16{out}).Read()
			if res.Err != nil || string(res.Rows[0][0]) != string(forms[out]) || res.FieldDescriptions[0].DataTypeOID != v.oid {
				t.Errorf("%s in format %d: %q, %v", v.text, in, res.Rows, res.Err)
			}
		}
	}
	for _, bad := range []string{"00", "7ffffffffffffffe"} {
		value := eval.Must(hex.DecodeString(bad))
		res := c.PgConn().ExecParams(t.Context(), "SELECT $1", [][]byte{value}, []uint32{pgtype.TimestampOID}, []int16{1}, nil).Read()
		if state := stateOf(res.Err); state != "22P03" && state != "22008" {
			t.Errorf("%s: %v", bad, res.Err)
		}
	}
}

func TestTimeParametersOfWrites(t *testing.T) {
	c := open(t)
	says(t, c, "CREATE TABLE e (k int, at timestamp, length duration, PRIMARY KEY (k, at)); SET TIME ZONE 'Europe/Berlin'", "SET")
	run := func(text string, oids []uint32, values ...string) (rows string) {
		var params [][]byte
		for _, v := range values {
			params = append(params, []byte(v))
		}
		res := c.PgConn().ExecParams(t.Context(), text, params, oids, nil, nil).Read()
		if res.Err != nil {
			t.Fatalf("%s: %v", text, res.Err)
		}
		for _, row := range res.Rows {
			rows += string(row[0]) + ";"
		}
		return rows
	}
	const insert, all = "INSERT INTO e (k, at, length) VALUES (1, $1, $2)", "SELECT at || ' ' || length FROM e"
	run(insert, []uint32{pgtype.TimestampOID, pgtype.IntervalOID}, "2024-07-01 12:00:00.001", "-1 day 23:00:00")
	run(insert, nil, "2024-07-01 12:00:00.002", "5m")
	if got := run(all, nil); got != "2024-07-01 12:00:00.001+02 -01:00:00;2024-07-01 12:00:00.002+02 00:05:00;" {
		t.Error(got)
	}
	if got := run("SELECT at FROM e WHERE k = 1 AND at >= $1", nil, "2024-07-01 12:00:00.0029"); got != "2024-07-01 12:00:00.002+02;" {
		t.Error(got)
	}
	run("DELETE FROM e WHERE k = 1 AND at >= $1", nil, "2024-07-01 12:00:00.0029")
	if got := run(all, nil); got != "2024-07-01 12:00:00.001+02 -01:00:00;" {
		t.Error(got)
	}
	run("DELETE FROM e WHERE k = 1 AND at = $1", nil, "2024-07-01 12:00:00.0019")
	if got := run(all, nil); got != "" {
		t.Error(got)
	}
}
