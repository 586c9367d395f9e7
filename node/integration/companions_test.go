package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// TRUNCATE empties the companion that the table has in the transaction, which need not be the stored table's.
func TestTruncateFollowsTheTransactionsCompanions(t *testing.T) {
	n := startOptionNode(t)
	native, old := dial(t, n.Hosts()[0], false), fmt.Sprint(time.Now().AddDate(0, 0, -20).Truncate(time.Hour).UnixMilli())
	run := func(script string) string {
		t.Helper()
		results, err := n.pg.Exec(t.Context(), script).ReadAll()
		if err != nil {
			t.Fatalf("%s: %v", script, err)
		}
		return fmt.Sprintf("%s", results[len(results)-1].Rows)
	}
	for i, c := range []struct{ before, rollups, left string }{
		{"SELECT 1", "cpu_1h", "0"},
		{"TRUNCATE cpu_1h", "cpu_1h", "0"},
		{"TRUNCATE cpu; TRUNCATE cpu_1h", "cpu_1h", "0"},
		{"ALTER TABLE cpu_1h RENAME TO kept", "kept", "1"},
		{"ALTER TABLE cpu WITH series = {'keep_rollup': 'none'}", "cpu_1h", "1"},
	} {
		own := strings.NewReplacer("cpu", fmt.Sprint("cpu", i)).Replace
		n.Exec(own(`
			CREATE TABLE ks.cpu_1h (k int, at timestamp, at_count bigint, at_first timestamp, at_last timestamp,
			  PRIMARY KEY (k, at)) WITH series = {'keep': '30d'};
			INSERT INTO ks.cpu_1h (k, at, at_count, at_first, at_last) VALUES (1, ` + old + `, 1, ` + old + `, ` + old + `);
			CREATE TABLE ks.cpu (k int, at timestamp, PRIMARY KEY (k, at))
			  WITH series = {'keep': '2d', 'rollup': '1h', 'keep_rollup': '30d'};
			INSERT INTO ks.cpu (k, at) VALUES (1, toTimestamp(now()))`))
		// The cut-off is a schema change, which could conflict with the transaction.
		awaitAnswer(t, native, own("SELECT count(*) FROM (SELECT time_bucket('1 day', at), count(*) FROM ks.cpu GROUP BY 1) d"), "[2]")
		run(own("BEGIN; " + c.before + "; TRUNCATE cpu; COMMIT"))
		got := run(own("SELECT (SELECT count(*) FROM cpu), (SELECT count(*) FROM " + c.rollups + ")"))
		if want := "[[0 " + c.left + "]]"; got != want {
			t.Errorf("after %s, the points and the rollups are %s, want %s", c.before, got, want)
		}
	}
}

// The summary has read the points before COMMIT writes.
func TestATransactionCannotChangeSummarisedPoints(t *testing.T) {
	n := startOptionNode(t)
	native, old := dial(t, n.Hosts()[0], false), fmt.Sprint(time.Now().AddDate(0, 0, -20).UnixMilli())
	for i, c := range []struct {
		write, points string
		commits       bool
	}{
		{"DELETE FROM cpu WHERE k = 1", "[1]", false},
		{"DELETE FROM cpu WHERE k = 1 AND at = " + old, "[1]", false},
		{"INSERT INTO cpu (k, at) VALUES (2, " + old + ")", "[1]", false},
		{fmt.Sprintf("INSERT INTO cpu (k, at) VALUES (2, %d)", time.Now().UnixMilli()), "[2]", true},
	} {
		own := strings.NewReplacer("cpu", fmt.Sprint("cpu", i)).Replace
		n.Exec(own(`
			CREATE TABLE ks.cpu (k int, at timestamp, PRIMARY KEY (k, at))
			  WITH series = {'keep': '30d', 'rollup': '1h', 'keep_rollup': '90d'};
			INSERT INTO ks.cpu (k, at) VALUES (1, ` + old + `)`))
		if err := n.pg.Exec(t.Context(), own("BEGIN; "+c.write)).Close(); err != nil {
			t.Fatal(err)
		}
		n.Exec(own("ALTER TABLE ks.cpu WITH series = {'keep': '2d'}"))
		awaitAnswer(t, native, own("SELECT count(*) FROM ks.cpu"), "[0]")
		err := n.pg.Exec(t.Context(), "COMMIT").Close()
		if c.commits != (err == nil) || err != nil && !strings.Contains(err.Error(), "40001") {
			t.Errorf("%s: COMMIT gives %v", c.write, err)
		}
		const all = "SELECT CAST(sum(n) AS int) FROM (SELECT time_bucket('1 day', at), count(*) AS n FROM ks.cpu GROUP BY 1) d"
		if got := answer(t, native, own(all)); !strings.Contains(got, c.points) {
			t.Errorf("%s: the table has %s points, want %s", c.write, got, c.points)
		}
	}
}

// ALTER TABLE of a rollup table is judged by the owner that it has in the transaction.
func TestAlterFollowsTheTransactionsCompanions(t *testing.T) {
	n := startOptionNode(t)
	n.Exec(`
		CREATE TABLE ks.cpu (k int, at timestamp, v int, PRIMARY KEY (k, at))
		  WITH series = {'keep': '2d', 'rollup': '1h', 'keep_rollup': '30d'};
		CREATE TABLE ks.cpu_1h (k int, at timestamp, at_count bigint, at_first timestamp, at_last timestamp, v_sum bigint,
		  PRIMARY KEY (k, at)) WITH series = {'keep': '30d'}`)
	for _, drop := range []string{"DROP v_sum", "DROP COLUMN at_count"} {
		err := n.pg.Exec(t.Context(), "BEGIN; ALTER TABLE cpu RENAME TO u; ALTER TABLE u_1h "+drop+"; COMMIT").Close()
		if err == nil || !strings.Contains(err.Error(), "alter that table instead") {
			t.Errorf("%s: %v", drop, err)
		}
		if err := n.pg.Exec(t.Context(), "ROLLBACK").Close(); err != nil {
			t.Fatal(err)
		}
	}
	const separate = "BEGIN; ALTER TABLE cpu WITH series = {'keep_rollup': 'none'}; ALTER TABLE cpu_1h DROP v_sum; COMMIT"
	if err := n.pg.Exec(t.Context(), separate).Close(); err != nil {
		t.Error(err)
	}
}
