package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

const tableWithOldRows = `
	SQL: CREATE SCHEMA app
	SQL: CREATE TABLE app.t (c int PRIMARY KEY, v int) WITH (gc_grace_seconds = 0)
	SQL: INSERT INTO app.t SELECT n, n FROM generate_series(1, 9) n`

func TestMissingValueInIndexesAndAfterAPurge(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.play(tableWithOldRows + `
			INSERT INTO app.t (c) VALUES (10) USING TTL 3
			SQL: ALTER TABLE app.t ADD d int DEFAULT 7, ADD e int DEFAULT 8
			UPDATE app.t SET d = null, e = null WHERE c = 1
			UPDATE app.t USING TTL 1 SET d = 1, e = 1 WHERE c = 2
			UPDATE app.t USING UPSERT SET v = 0 WHERE c IN (3, 11)
			CREATE INDEX ON app.t (d) USING 'sai'
			CREATE INDEX ON app.t (e) USING 'global'
			CREATE MATERIALIZED VIEW app.m AS SELECT * FROM app.t WHERE d IS NOT NULL AND c IS NOT NULL PRIMARY KEY (d, c)
			DELETE FROM app.t WHERE c = 9`)
		if !s.purged() {
			t.Fatal("the table was not purged")
		}
		s.play(`
			SELECT d FROM app.t => 7, 7, 7, 7, 7, 7, null, null, null
			SELECT c FROM app.t WHERE d = 7 => 3, 4, 5, 6, 7, 8
			SELECT c FROM app.t WHERE e = 8 => 3, 4, 5, 6, 7, 8
			SELECT sum(e) FROM app.m WHERE d = 7 => 48
			SQL: SELECT count(*), sum(d) FROM app.t => 9|42`)
	})
}

func TestMissingValueInChangesAndHistory(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 1, 1<<20, func(s story) {
		s.play(tableWithOldRows + "\nALTER TABLE app.t WITH " + wholeRows)
		c := &consumer{s: s, table: "app.t", position: "snapshot"}
		c.wantRowCopy(1, true)
		s.play("SQL: ALTER TABLE app.t ADD d int DEFAULT 7")
		c.wantRowCopy(1, false)
		nulled := s.mistake("app.t", "UPDATE app.t SET d = null WHERE c = 1")
		s.play("UPDATE app.t USING UPSERT SET v = 0 WHERE c IN (2, 10)\nDELETE FROM app.t WHERE c = 3")
		c.wantRowCopy(1, false)
		s.play("SQL: SELECT c, d FROM app.t FOR SYSTEM_TIME ALL WHERE c IN (1, 3, 10) => 10|null, 1|7, 1|null, 3|7, 3|null")
		s.undo("app.t", nulled)
		s.play(`SELECT d FROM app.t WHERE c = 1 => 7
			ALTER TABLE app.t WITH cdc = {'enabled': true, 'whole_rows': false}`)

		c = &consumer{s: s, table: "app.t", position: "snapshot"}
		c.mustCatchUp(1)
		s.play("SQL: ALTER TABLE app.t ADD e int DEFAULT 8")
		time.Sleep(10 * time.Millisecond)
		c.mustCatchUp(1)
		for _, want := range []string{"{c:4,d:7,v:4}", "{c:4,e:8}"} {
			if !slices.ContainsFunc(c.brief(0), func(event string) bool { return strings.Contains(event, want) }) {
				t.Errorf("no event has %s: %q", want, c.brief(0))
			}
		}
	})
}

func TestHistoryKeepsAMissingValueThatHasEnded(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 1, 1<<20, func(s story) {
		s.play(tableWithOldRows + "\nALTER TABLE app.t WITH " + wholeRows)
		c := &consumer{s: s, table: "app.t", position: "snapshot"}
		c.wantRowCopy(1, true)
		s.play("SQL: ALTER TABLE app.t ADD d int DEFAULT 7")
		c.wantRowCopy(1, false)
		nulled := s.mistake("app.t", "UPDATE app.t SET d = null WHERE c = 1")
		before := moment()
		deleted := s.mistake("app.t", "DELETE FROM app.t WHERE c = 2")
		s.play("ALTER TABLE app.t WITH transactional_mode = 'off'\nUPDATE app.t USING UPSERT SET v = 0 WHERE c = 10")
		c.wantRowCopy(1, false)
		s.play("SELECT d FROM app.t AS OF SYSTEM TIME " + before + " WHERE c IN (1, 2, 3) => 7, 7, null")
		s.play("SQL: SELECT sum(d) FROM app.t FOR SYSTEM_TIME AS OF " + before + " => 56")
		s.play("SELECT d FROM app.t AS OF SYSTEM TIME " + moment() + " WHERE c IN (3, 10) => 7, null")
		s.play("SQL: SELECT c, d FROM app.t FOR SYSTEM_TIME ALL WHERE c IN (1, 10) => 10|null, 1|7, 1|null")
		s.undo("app.t", nulled)
		s.undo("app.t", deleted)
		s.play("SELECT d FROM app.t WHERE c IN (1, 2) => 7, 7")
	})
}
