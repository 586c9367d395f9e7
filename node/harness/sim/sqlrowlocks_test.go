package sim

import "testing"

func TestLostRowLocksLoseNoRows(t *testing.T) {
	const (
		family = "CREATE TABLE @p (k int PRIMARY KEY, u int UNIQUE, v int); INSERT INTO @p VALUES (1, 1, 1); " +
			"CREATE TABLE @t (k int PRIMARY KEY, p int REFERENCES @p ON DELETE CASCADE); INSERT INTO @t VALUES (1, 1)"
		lock, keep    = "SELECT k FROM @p FOR UPDATE", "SELECT k FROM @p FOR KEY SHARE"
		child, remove = "SELECT pg_sleep(1); INSERT INTO @t VALUES (2, 1)", "DELETE FROM @p"
	)
	races := []ddlRace{
		{name: "held", begin: lock, other: child, end: remove, want: "ok 23503", check: raceCount + "0"},
		{name: "child", begin: lock, losesLocks: true, other: child, end: remove, want: "40001 ok", check: raceCount + "2"},
		{name: "updated", begin: keep, other: "UPDATE @p SET v = 2", want: "ok ok", check: raceCount + "1"},
		{name: "rekeyed", begin: keep, losesLocks: true, other: "UPDATE @p SET u = 2", want: "40001 ok", check: raceCount + "1"},
		{name: "deleted", begin: keep, losesLocks: true, other: remove, want: "40001 ok", check: raceCount + "0"},
		{
			name: "unskipped", begin: "INSERT INTO @p VALUES (2, 2, 2) ON CONFLICT DO NOTHING", losesLocks: true,
			other: "INSERT INTO @p VALUES (3, 2, 2)", want: "40001 ok", check: "SELECT count(*) FROM @p => 2",
		},
	}
	for i := range races {
		races[i].setUp = family
	}
	runDDLRaces(t, races)
}
