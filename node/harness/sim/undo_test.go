package sim

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/changes/undo"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

func (s story) undoReport(table string, request undo.UndoRequest) string {
	s.t.Helper()
	text, _ := json.Marshal(request) // plain values
	client := http.Client{Transport: &http.Transport{DialContext: s.ports.dial, DisableKeepAlives: true}}
	answer, err := client.Post("http://"+ip(2)+":8181/v1/undo/"+table, "application/json", strings.NewReader(string(text)))
	if err != nil {
		s.t.Fatal(err)
	}
	body, err := io.ReadAll(answer.Body)
	if err = errors.Join(err, answer.Body.Close()); err != nil {
		s.t.Fatal(err)
	}
	return string(body)
}

// undo returns the rows of an undo's report, briefly and sorted, or its error.
func (s story) undo(table string, request undo.UndoRequest) (rows []string) {
	s.t.Helper()
	body := s.undoReport(table, request)
	for text := range strings.Lines(body) {
		var line undo.UndoLine
		if err := json.Unmarshal([]byte(text), &line); err != nil {
			s.t.Fatal(err)
		}
		if r := line.Row; r != nil {
			brief := fmt.Sprintf("%s %s %s %s %s", r.Action, r.Key, []byte(r.Before), []byte(r.After), strings.Join(r.Skipped, ","))
			rows = append(rows, strings.Join(strings.Fields(strings.ReplaceAll(brief+" "+r.Reason, `"`, "")), " "))
		} else if line.Summary != nil {
			slices.Sort(rows)
			return rows
		}
	}
	return []string{"error " + body}
}

func (s story) wantUndo(table string, request undo.UndoRequest, want ...string) {
	s.t.Helper()
	if got := s.undo(table, request); !slices.Equal(got, want) {
		s.t.Errorf("the undo %+v reports\n%q, want\n%q", request, got, want)
	}
}

func (s story) wantUndoError(table string, request undo.UndoRequest, want string) {
	s.t.Helper()
	if got := s.undo(table, request); len(got) != 1 || !strings.HasPrefix(got[0], "error") || !strings.Contains(got[0], want) {
		s.t.Errorf("the undo %+v reports %q, want the error %q", request, got, want)
	}
}

// mistake runs a statement, and returns what undoes the last change in the list of changes.
func (s story) mistake(table, statement string) undo.UndoRequest {
	s.t.Helper()
	from := strings.Trim(moment(), "'")
	s.play(statement)
	time.Sleep(time.Millisecond)
	var list undo.RecentChanges
	_, body := s.get(ip(3), "/v1/undo/"+table+"/changes?from="+from)
	if err := json.Unmarshal([]byte(body), &list); err != nil || len(list.Deletions)+len(list.Writes) != 1 {
		s.t.Fatalf("after %s, the changes are %s", statement, body)
	}
	return undo.UndoRequest{Changes: []string{slices.Concat(list.Deletions, list.Writes)[0].Name}}
}

// Any statement, and any period, is undone to exactly the rows that were there. So is an undo, and the log stays right.
func TestUndoBringsBackTheRows(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		random := rand.New(rand.NewPCG(3, 3))
		for _, c := range [][2]string{{"check.plain", "gc_grace_seconds = 0"}, {"check.strict", "transactional_mode = 'full'"}} {
			table := c[0]
			s.randomTable(table, "history = '1h' AND "+c[1])
			rows := func(clause string) []string {
				return s.must(consistency.Quorum, "SELECT p, c, s, v, l, m FROM "+table+clause)
			}
			for step := range 14 {
				for range 6 {
					s.must(consistency.Quorum, randomWrite(random, table))
				}
				want, statement := rows(""), randomWrite(random, table)
				if step == 5 || step == 8 {
					statement = "TRUNCATE " + table
				}
				request := undo.UndoRequest{From: strings.Trim(moment(), "'")}
				if named := s.mistake(table, statement); step%3 != 2 || step == 5 {
					request = named
				}
				for i := 0; i < 5 && request.From != ""; i++ {
					s.must(consistency.Quorum, randomWrite(random, table))
				}
				damaged, dryRun := rows(""), request
				dryRun.DryRun = true
				shown := s.undo(table, dryRun)
				if !slices.Equal(rows(""), damaged) {
					t.Fatalf("a dry run has changed %s", table)
				}
				s.wantUndo(table, request, shown...)
				if got := rows(""); !slices.Equal(got, want) || !slices.Equal(rows(" AS OF SYSTEM TIME now()"), want) {
					t.Fatalf("after %s, the undo %+v gives\n%q, want\n%q\nIt reports %q", statement, request, got, want, shown)
				}
				if request.From == "" {
					s.wantUndo(table, request)
				}
			}
		}
	})
}

func TestUndoSkipsWhatWasWrittenSince(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.wantUndoError("check.t", undo.UndoRequest{From: "-1s"}, "keeps no history")
		s.play(`
			ALTER TABLE check.t WITH history = '1h' AND cdc = {'enabled': true, 'ttl': 60, 'streams': 2}
			CREATE INDEX ON check.t (v)
			CREATE MATERIALIZED VIEW check.by_w AS SELECT * FROM check.t WHERE w IS NOT NULL AND p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (w, p, c)
			UPDATE check.t SET v = 1, w = 1 WHERE p = 1 AND c IN (1, 2, 3)
			UPDATE check.t USING TTL 1000 SET v = 4 WHERE p = 1 AND c = 4
			UPDATE check.t USING TTL 100 SET v = 5 WHERE p = 1 AND c = 5`)
		c := &consumer{s: s, table: "check.t", position: "earliest"}
		catchUp := func() {
			time.Sleep(10 * time.Millisecond) // the nodes' clocks differ
			c.mustCatchUp(1)
		}
		request := s.mistake("check.t", "DELETE FROM check.t WHERE p = 1")
		catchUp()
		byPosition := undo.UndoRequest{Changes: []string{c.events[len(c.events)-1].Position}}
		s.play("UPDATE check.t SET v = 2 WHERE p = 1 AND c = 2\nDELETE FROM check.t WHERE p = 1 AND c = 3")
		catchUp()
		for range 15 { // then the log no longer has the change, and the table has no tombstones
			time.Sleep(20 * time.Second)
			catchUp() // or its position would expire
		}
		skipped := []string{"skip {p:1,c:2} v written or deleted since", "skip {p:1,c:3} v,w written or deleted since"}
		s.wantUndo("check.t", byPosition, "restore {p:1,c:1} {v:1,w:1}", "restore {p:1,c:4} {v:4}", skipped[1],
			"update {p:1,c:2} {w:null} {w:1} v written or deleted since")
		s.wantUndo("check.t", request, skipped...)
		s.play(`
			SELECT c, v, w FROM check.t => 1|1|1, 2|2|1, 4|4|null
			SELECT c FROM check.t WHERE v = 1 => 1
			SELECT c FROM check.by_w WHERE w = 1 => 1, 2
			SQL: SELECT ttl(v) BETWEEN 600 AND 700 FROM check.t WHERE c = 4 => True`)
		catchUp()
		c.wantCopy()

		from := strings.Trim(moment(), "'")
		s.play(fmt.Sprintf("DELETE FROM check.t USING TIMESTAMP %d WHERE p = 1 AND c = 1\nINSERT INTO check.t (p, c) VALUES (2, 1)",
			time.Now().Add(time.Hour).UnixMicro()))
		s.wantUndo("check.t", undo.UndoRequest{From: from, Deletions: true}, "restore {p:1,c:1} {v:1,w:1}")
		s.play("SELECT p, v FROM check.t WHERE c = 1 ALLOW FILTERING => 1|1, 2|null")

		request = s.mistake("check.t", "TRUNCATE check.t")
		catchUp()
		s.play("INSERT INTO check.t (p, c) VALUES (3, 1)")
		s.undo("check.t", undo.UndoRequest{Changes: []string{c.events[len(c.events)-1].Position}})
		s.wantUndo("check.t", request)
		s.play("SELECT p, c FROM check.t => 1|1, 1|2, 1|4, 2|1, 3|1")
		request = s.mistake("check.t", "DELETE FROM check.t WHERE p = 3")
		s.play("TRUNCATE check.t")
		s.wantUndo("check.t", request, "skip {p:3,c:1} written or deleted since")

		for want, bad := range map[string]undo.UndoRequest{
			"Name either": {}, "in the future": {From: "2100-01-01T00:00:00Z"}, "its history begins at": {From: "-2h"},
			"Invalid time": {From: "yesterday"}, "before its start": {From: "-1s", To: "-2s"}, "nor a position": {Changes: []string{"x"}},
			"has no change": {Changes: []string{fmt.Sprint(time.Now().UnixMicro()-5, "-1")}},
		} {
			s.wantUndoError("check.t", bad, want)
		}
	})
}

// The write comes after the undo has begun, and so is not in the history that the undo reads.
func TestUndoReportsAConcurrentWrite(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE TABLE check.h (p int PRIMARY KEY, v int, w int) WITH history = '1h' AND cdc = {'enabled': true, 'streams': 1}
			INSERT INTO check.h (p, v, w) VALUES (1, 1, 1)`)
		request := s.mistake("check.h", "DELETE FROM check.h WHERE p = 1")
		var writer sync.WaitGroup
		writer.Go(func() {
			time.Sleep(200 * time.Millisecond)
			s.play("UPDATE check.h SET v = 2 WHERE p = 1")
		})
		s.wantUndo("check.h", request, "update {p:1} {w:null} {w:1} v written or deleted since")
		writer.Wait()
		s.play("SELECT v, w FROM check.h => 2|1")
	})
}

func TestUndoKeepsConstraints(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			SQL: CREATE SCHEMA app
			SQL: CREATE TABLE app.u (id int PRIMARY KEY, mail text UNIQUE, note text) WITH (history = '1h')
			SQL: INSERT INTO app.u VALUES (1, 'a', 'x')
			SQL: INSERT INTO app.u VALUES (2, 'b', 'x')
			SQL: INSERT INTO app.u VALUES (3, 'c', 'x')
			SQL: INSERT INTO app.u VALUES (4, 'd', null)`)
		request := s.mistake("app.u", "DELETE FROM app.u WHERE id IN (1, 2, 3, 4)")
		s.play("SQL: INSERT INTO app.u VALUES (5, 'a', 'y')\nSQL: INSERT INTO app.u (id, mail) VALUES (2, 'e')\nSQL: ALTER TABLE app.u ADD n int")
		s.wantUndo("app.u", request, "restore {id:3} {mail:c,note:x}", "restore {id:4} {mail:d}",
			"skip {id:1} mail,note another row has its values in a unique index now", "skip {id:2} mail,note written or deleted since")
		s.play(`SQL: INSERT INTO app.u VALUES (6, 'c') !! duplicate key
			SQL: UPDATE app.u SET note = 'z' WHERE id = 2`)
		request = s.mistake("app.u", "SQL: UPDATE app.u SET note = 'z' WHERE id = 4")
		s.play("SQL: ALTER TABLE app.u ALTER note SET NOT NULL")
		s.wantUndo("app.u", request, "skip {id:4} note column note would not satisfy CHECK NOT NULL")
	})
}

// Each row needs the value that its neighbour has, and two rows have exchanged theirs.
func TestUndoOfShiftedUniqueValues(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			SQL: CREATE SCHEMA app
			SQL: CREATE TABLE app.u (id int PRIMARY KEY, place int UNIQUE) WITH (history = '1h')
			SQL: INSERT INTO app.u SELECT n, n FROM generate_series(1, 50) n
			SQL: INSERT INTO app.u SELECT n, n FROM generate_series(51, 100) n`)
		var shift []string
		for id := 100; id > 2; id-- {
			shift = append(shift, fmt.Sprint("SQL: UPDATE app.u SET place = place + 1 WHERE id = ", id))
		}
		shift = append(shift, "SQL: UPDATE app.u SET place = 0 WHERE id = 1", "SQL: UPDATE app.u SET place = 1 WHERE id = 2",
			"SQL: UPDATE app.u SET place = 2 WHERE id = 1")
		from := strings.Trim(moment(), "'")
		s.play(strings.Join(shift, "\n"))
		time.Sleep(time.Millisecond)
		s.undo("app.u", undo.UndoRequest{From: from})
		s.play("SQL: SELECT count(*) FROM app.u WHERE id <> place => 0")
	})
}

func TestUndoFillsColumnsThatAreRequiredSince(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			SQL: CREATE SCHEMA app
			SQL: CREATE TABLE app.u (id int PRIMARY KEY, v text) WITH (history = '1h')
			SQL: INSERT INTO app.u VALUES (1, 'a')
			SQL: INSERT INTO app.u VALUES (2, 'b')`)
		first, second := s.mistake("app.u", "DELETE FROM app.u WHERE id = 1"), s.mistake("app.u", "DELETE FROM app.u WHERE id = 2")
		s.play("SQL: ALTER TABLE app.u ADD COLUMN hidden boolean NOT NULL DEFAULT false")
		s.wantUndo("app.u", first, "restore {id:1} {hidden:false,v:a}")
		s.wantUndo("app.u", first)
		s.play("SQL: DELETE FROM app.u WHERE id = 1\nSQL: ALTER TABLE app.u ADD COLUMN n int NOT NULL")
		s.wantUndo("app.u", second, "skip {id:2} hidden,v column n would not satisfy CHECK NOT NULL")
	})
}

func TestUndoOfATruncateAdvancesTheSequences(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			SQL: CREATE SCHEMA app
			SQL: CREATE TABLE app.u (id serial PRIMARY KEY, v text) WITH (history = '1h')
			SQL: INSERT INTO app.u (id, v) SELECT n, 'old' FROM generate_series(2, 100) n`)
		request := s.mistake("app.u", "SQL: TRUNCATE app.u RESTART IDENTITY")
		s.play("SQL: INSERT INTO app.u (v) VALUES ('new')")
		if rows := s.undo("app.u", request); len(rows) != 99 {
			t.Errorf("the undo reports %q", rows)
		}
		s.play(strings.Repeat("SQL: INSERT INTO app.u (v) VALUES ('newer')\n", 3))
	})
}

// A statement of many rows is written in parts, and is listed and undone as one.
func TestUndoOfALargeStatement(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			CREATE TABLE check.big (p int, c int, v text, PRIMARY KEY (p, c)) WITH history = '1h' AND cdc = {'enabled': true, 'streams': 2}
			SQL: INSERT INTO check.big (p, c, v) SELECT i % 3 AS p, i AS c, repeat('x', 2000) AS v FROM generate_series(1, 400) i`)
		request := s.mistake("check.big", "SQL: DELETE FROM check.big WHERE c > 100")
		if rows := s.undo("check.big", request); len(rows) != 300 {
			t.Errorf("the undo %+v reports %d rows: %.200q", request, len(rows), rows)
		}
		s.play("SQL: SELECT count(*), sum(length(v)) FROM check.big => 400|800000")
	})
}

// A key that is inserted again is another row, so it must not get the values of the first.
func TestUndoDoesNotMixRowsOfOneKey(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`
			SQL: CREATE SCHEMA app
			SQL: CREATE TABLE app.u (id int PRIMARY KEY, name text, note text) WITH (history = '1h')
			SQL: INSERT INTO app.u VALUES (1, 'ann', 'private')`)
		from := strings.Trim(moment(), "'")
		s.play(`
			SQL: DELETE FROM app.u WHERE id = 1
			SQL: INSERT INTO app.u (id, name) VALUES (1, 'bob')
			SQL: DELETE FROM app.u WHERE id = 1`)
		moment()
		s.wantUndo("app.u", undo.UndoRequest{From: from, Deletions: true}, "restore {id:1} {name:bob}")
		s.play("SQL: SELECT name, note FROM app.u => bob|null")
	})
}

// A batch that moves a row is listed apart from the bursts around it, so they must not undo either half of it.
func TestUndoOfABurstLeavesOtherChanges(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE TABLE check.h (p int, c int, v int, PRIMARY KEY (p, c)) WITH history = '1h' AND cdc = {'enabled': true, 'ttl': 60, 'streams': 2}
			UPDATE check.h SET v = 1 WHERE p = 1 AND c IN (0, 1, 2, 3, 4, 5, 10, 11)`)
		from := strings.Trim(moment(), "'")
		for c := range 6 {
			s.must(consistency.Quorum, fmt.Sprint("DELETE FROM check.h WHERE p = 1 AND c = ", c))
			s.must(consistency.Quorum, fmt.Sprint("UPDATE check.h SET v = 2 WHERE p = 2 AND c = ", c))
			if c == 2 {
				s.must(consistency.Quorum, "BEGIN BATCH DELETE FROM check.h WHERE p = 1 AND c = 10; UPDATE check.h SET v = 1 WHERE p = 3 AND c = 10; APPLY BATCH")
				s.must(consistency.Quorum, "DELETE FROM check.h WHERE p = 1 AND c > 10")
			}
		}
		moment()
		var list undo.RecentChanges
		_, body := s.get(ip(3), "/v1/undo/check.h/changes?from="+from)
		if err := json.Unmarshal([]byte(body), &list); err != nil || len(list.Deletions) != 3 || len(list.Writes) != 1 {
			t.Fatalf("the changes are %s", body)
		}
		bursts := undo.UndoRequest{Changes: []string{list.Deletions[2].Name, list.Writes[0].Name}}
		for name, warns := range map[string]bool{list.Deletions[0].Name: false, list.Deletions[2].Name: true} {
			report := s.undoReport("check.h", undo.UndoRequest{Changes: []string{name}, DryRun: true})
			if strings.Contains(report, "whichever clients") != warns {
				t.Errorf("the undo of %s reports %s", name, report)
			}
		}
		s.undo("check.h", bursts)
		s.play("SELECT p, c FROM check.h => 1|0, 1|1, 1|2, 1|3, 1|4, 1|5, 3|10")
		time.Sleep(5 * time.Minute)
		s.wantUndoError("check.h", bursts, "select them by their times")
	})
}
