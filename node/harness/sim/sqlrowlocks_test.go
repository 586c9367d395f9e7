package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func TestLostRowLocksLoseNoRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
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

// The child has lost its lock, and its COMMIT is at another stage each time that the parent is locked.
func TestChildThatIsCommittingIsSeenOrKept(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE SCHEMA pg
			CREATE TABLE pg.p (k int PRIMARY KEY)
			SQL: CREATE TABLE pg.c (p int PRIMARY KEY REFERENCES pg.p ON DELETE CASCADE)
			SQL: INSERT INTO pg.p SELECT generate_series(0, 59)`)
		s.net.SetDistance(ip(1), ip(2), 80*time.Millisecond)
		s.net.SetDistance(ip(3), ip(2), 80*time.Millisecond)
		for k := range 60 {
			parent := s.begin(0, []string{"read committed", "read committed", "repeatable read"}[k%3])
			child, inserted := s.begin(1, "read committed"), make(chan string, 1)
			child.want(fmt.Sprintf("INSERT INTO pg.c VALUES (%d)", k), "1")
			child.session.Locks.Close()
			go func() { inserted <- child.outcomeOf("COMMIT") }()
			time.Sleep(time.Duration(k) * 4 * time.Millisecond)
			parent.want(fmt.Sprintf("SELECT 1 FROM pg.p WHERE k = %d FOR UPDATE", k), "1")
			seen, err := parent.run(fmt.Sprint("SELECT count(*) FROM pg.c WHERE p = ", k))
			s.succeed(err)
			got := seen + " " + <-inserted + " " + parent.outcomeOf(fmt.Sprintf("DELETE FROM pg.p WHERE k = %d; COMMIT", k))
			if got != "0 ok 40001" && got != "1 ok ok" {
				t.Errorf("parent %d: the count, the INSERT and the DELETE give %s", k, got)
			}
		}
	})
}

func TestValidationMarksOnlyTheKeyThatItChecked(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const (
		add      = "ALTER TABLE @t ADD CONSTRAINT f FOREIGN KEY (v) REFERENCES @t NOT VALID"
		setUp    = "CREATE TABLE @t (k int PRIMARY KEY, v int); INSERT INTO @t VALUES (1, 1); " + add
		validate = "ALTER TABLE @t VALIDATE CONSTRAINT f"
		replace  = "ALTER TABLE @t DROP CONSTRAINT f; INSERT INTO @t VALUES (2, 9); " + add
	)
	runDDLRaces(t, []ddlRace{
		{name: "held", setUp: setUp, begin: validate, other: replace, end: "ALTER TABLE @t ADD z int", want: "ok ok", check: raceCount + "2"},
		{name: "lost", setUp: setUp, begin: validate, losesLocks: true, other: replace, want: "40001 ok", check: raceCount + "2"},
		{name: "emptied", setUp: setUp, begin: validate, other: "SELECT 1", end: "TRUNCATE @t", want: "ok ok", check: raceCount + "0"},
		{name: "copied", setUp: setUp, begin: validate, other: "INSERT INTO @t VALUES (2, 1)", end: raceRetype, want: "ok ok", check: raceCount + "2"},
	})
}

func TestRowLocksSurviveARollingRestart(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE SCHEMA pg
			CREATE TABLE pg.jobs (k int PRIMARY KEY, n int)
			SQL: INSERT INTO pg.jobs SELECT i, 0 FROM generate_series(1, 20) AS i`)
		time.Sleep(10 * time.Second) // until one replica alone grants a row
		holder := s.begin(0, "read committed")
		defer holder.close()
		holder.want("UPDATE pg.jobs SET n = 1", "20")
		for _, machine := range []int{1, 2} {
			s.succeed(s.machines[machine].off())
			s.allOn()
			time.Sleep(15 * time.Second)
			other := s.begin(machine, "read committed")
			other.want("SELECT k FROM pg.jobs FOR UPDATE SKIP LOCKED", "")
			other.close()
		}
		holder.want("COMMIT", "")
	})
}
