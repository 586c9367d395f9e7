package integration

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query/sql/eval"
)

// another opens a second connection like c.
func another(t *testing.T, c *pgx.Conn) *pgx.Conn {
	other := eval.Must(pgx.ConnectConfig(t.Context(), c.Config()))
	t.Cleanup(func() { eval.Check(other.PgConn().Conn().Close()) })
	return other
}

func TestDeleteInASchemaFindsWhatSelectFinds(t *testing.T) {
	c := open(t)
	play(t, c,
		"CREATE SCHEMA s; CREATE TABLE s.d (k numeric(4,2) PRIMARY KEY); INSERT INTO s.d VALUES (1.5), (2)", "",
		"DELETE FROM s.d WHERE k = 1.5", "DELETE 1",
		"CREATE TABLE s.w (p numeric(4,2), c int, PRIMARY KEY (p, c)); INSERT INTO s.w VALUES (1, 1), (1, 2)", "",
		"DELETE FROM s.w WHERE p = 1", "DELETE 2",
		"CREATE TABLE s.i (p int, c int, PRIMARY KEY (p, c)); INSERT INTO s.i VALUES (3, 1), (3, 2), (3, 3)", "",
		"DELETE FROM s.i WHERE p = 3 AND c = NULL", "DELETE 0",
		"DELETE FROM s.i WHERE p = 3 AND c > 1", "DELETE 2",
	)
	if plan := pgOutcome(t, c, "EXPLAIN DELETE FROM s.i WHERE p = 3"); strings.Contains(plan, "transaction") {
		t.Errorf("a partition is deleted row by row: %s", plan)
	}
	const float8 = 701
	res := c.PgConn().ExecParams(t.Context(), "DELETE FROM s.i WHERE p = $1 AND c = 1", [][]byte{{0x40, 0x0b, 0, 0, 0, 0, 0, 0}},
		[]uint32{float8}, []int16{1}, nil).Read()
	if res.Err != nil || res.CommandTag.RowsAffected() != 0 {
		t.Errorf("p = 3.375: %v, %v", res.CommandTag, res.Err)
	}
}

func TestUpdateBringsNoDeletedRowBack(t *testing.T) {
	c := open(t)
	other := another(t, c)
	const rows = 200
	play(t, c, "CREATE SCHEMA s; CREATE TABLE s.u (k int PRIMARY KEY, n int, v text NOT NULL)", "",
		fmt.Sprintf("INSERT INTO s.u SELECT i, 0, 'v' FROM generate_series(1, %d) i", rows), "")
	for k := 1; k <= rows; k++ {
		var update sync.WaitGroup
		update.Go(func() { play(t, other, fmt.Sprint("UPDATE s.u SET n = n + 1 WHERE k = ", k), "") })
		play(t, c, fmt.Sprint("DELETE FROM s.u WHERE k = ", k), "DELETE 1")
		update.Wait()
	}
	play(t, c, "SELECT count(*) FROM s.u", "0")
}

func TestCQLDoesNotRescueBadValuesInASchema(t *testing.T) {
	c := open(t)
	play(t, c,
		"CREATE SCHEMA s; CREATE TABLE s.u (k int PRIMARY KEY, at timestamp, d date, tags set<text>)", "",
		"UPDATE s.u SET at = 1700000000000 WHERE k = 1", "!42804",
		"INSERT INTO s.u (k, d) VALUES (1, 5)", "!42804",
		"SELECT count(*) FROM s.u", "0",
	)
	if _, err := c.Exec(t.Context(), "UPDATE s.u SET tags = tags + $1 WHERE k = 1", `["a"]`); err != nil {
		t.Error(err)
	}
}

func TestCharColumnsIgnorePadding(t *testing.T) {
	c := open(t)
	play(t, c, "CREATE SCHEMA s; CREATE TABLE s.c (k char(3) PRIMARY KEY, v varchar(3))", "")
	if got := copyIn(t, c, "COPY s.c FROM STDIN", strings.NewReader("x  \tx  \n")); got != "COPY 1" {
		t.Fatal(got)
	}
	play(t, c,
		"SELECT length(k), length(v) FROM s.c WHERE k = 'x'", "1 3",
		"INSERT INTO s.c VALUES ('x ') ON CONFLICT DO NOTHING", "INSERT 0 0",
	)
}

// A transactional table has locks, so that ALTER TABLE waits instead.
func TestCopyStopsAtANewDefaultOrConstraint(t *testing.T) {
	c := open(t)
	other := another(t, c)
	play(t, c, "CREATE SCHEMA s", "")
	for action, stops := range map[string]bool{
		"ADD COLUMN z int DEFAULT 4": true, "ALTER COLUMN v SET NOT NULL": true, "ADD COLUMN z int": false, "RENAME COLUMN v TO w": false,
	} {
		play(t, c, "DROP TABLE IF EXISTS s.u; CREATE TABLE s.u (k int PRIMARY KEY, v int) WITH (transactional_mode = 'off')", "")
		frontend := c.PgConn().Frontend()
		frontend.Send(&pgproto3.Query{String: "COPY s.u FROM STDIN"})
		eval.Check(frontend.Flush())
		eval.Must(frontend.Receive()) // CopyInResponse: the statement is planned
		play(t, other, "ALTER TABLE s.u "+action, "")
		frontend.Send(&pgproto3.CopyData{Data: []byte("1\t\\N\n")})
		frontend.Send(&pgproto3.CopyDone{})
		eval.Check(frontend.Flush())
		refusal, stopped := eval.Must(frontend.Receive()).(*pgproto3.ErrorResponse)
		if stopped != stops || stopped && refusal.Code != "55000" {
			t.Errorf("%s: %+v", action, refusal)
		}
		eval.Must(frontend.Receive()) // ReadyForQuery
	}
}

// pg_dump copies these expressions into its CREATE TABLE.
func TestCatalogPrintsDefaultsInSQL(t *testing.T) {
	c := open(t)
	play(t, c, "CREATE SCHEMA s", "")
	for declared, want := range map[string]string{
		`text[] DEFAULT '{}'`:                                 `'{}'::text[]`,
		`text[] DEFAULT ARRAY['a, b', 'it''s ()']`:            `'{"a, b","it''s ()"}'::text[]`,
		`int[] DEFAULT '{1,2}'`:                               `'{1,2}'::integer[]`,
		`bytea[] DEFAULT ARRAY['\x00'::bytea]`:                `'{"\\x00"}'::bytea[]`,
		`interval DEFAULT '-1 month -90 minutes'`:             `'-1 mons -01:30:00'::interval`,
		`timestamptz DEFAULT now() + interval '1 day'`:        `now() + '0 mons 1 days 0.000000 secs'::interval`,
		`timestamptz DEFAULT CURRENT_DATE`:                    `CURRENT_DATE`,
		`text DEFAULT gen_random_uuid()`:                      `gen_random_uuid()`,
		`float DEFAULT '-Infinity'`:                           `'-Infinity'`,
		`uuid DEFAULT '00000000-0000-0000-0000-00000000000a'`: `'00000000-0000-0000-0000-00000000000a'::uuid`,
	} {
		for _, column := range []string{declared, declared[:strings.Index(declared, "DEFAULT")] + "DEFAULT " + want} {
			play(t, c, "DROP TABLE IF EXISTS s.u; CREATE TABLE s.u (k int PRIMARY KEY, v "+column+")", "",
				"SELECT column_default FROM information_schema.columns WHERE table_schema = 's' AND column_name = 'v'", want)
		}
	}
}

func TestOthersOutlastTheLockOfAMigration(t *testing.T) {
	c := open(t)
	reader, writer := another(t, c), another(t, c)
	play(t, c, "CREATE SCHEMA s; CREATE TABLE s.u (p int, k int, PRIMARY KEY (p, k))", "",
		"INSERT INTO s.u SELECT i % 10, i FROM generate_series(1, 12000) i", "")
	play(t, reader, "BEGIN; DECLARE rest CURSOR FOR SELECT * FROM s.u; MOVE 5 IN rest", "")
	play(t, c, "BEGIN; TRUNCATE s.u", "")
	play(t, reader, "MOVE ALL IN rest", "MOVE 11995")

	answer := writer.PgConn().Exec(t.Context(), "INSERT INTO s.u VALUES (0, 0)")
	play(t, reader, "SELECT count(*) FROM s.u", "12000")
	play(t, c, "COMMIT", "")
	if err := answer.Close(); err != nil {
		t.Error(err)
	}
	play(t, c, "SELECT count(*) FROM s.u", "1")
}
