package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// TestMigrationIsAtomicUnderKills kills a transaction's node at moments all through a migration whose rows and schema
// changes would each lose data without the other. The node restarts at once, or stays down while the others decide.
func TestMigrationIsAtomicUnderKills(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const (
		moments   = 30
		migration = beginSQL + "TRUNCATE pg.a; INSERT INTO pg.a SELECT * FROM pg.b; DELETE FROM pg.b; " +
			"UPDATE pg.c SET kept = moved WHERE k = 1; ALTER TABLE pg.c DROP COLUMN moved; ALTER TABLE pg.c ADD COLUMN moved int"
		state  = chooseSQL + "SELECT (SELECT v FROM pg.a), (SELECT count(*) FROM pg.b), c.* FROM pg.c"
		before = "a|1|1|null|c"
		after  = "b|0|1|c|null"
	)
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE SCHEMA pg")
		reset := func() {
			s.play(`DROP TABLE IF EXISTS pg.a, pg.b, pg.c
				CREATE TABLE pg.a (k int PRIMARY KEY, v text)
				CREATE TABLE pg.b (k int PRIMARY KEY, v text)
				CREATE TABLE pg.c (k int PRIMARY KEY, kept text, moved text)
				INSERT INTO pg.a (k, v) VALUES (1, 'a')
				INSERT INTO pg.b (k, v) VALUES (1, 'b')
				INSERT INTO pg.c (k, moved) VALUES (1, 'c')`)
		}
		reset()
		began := time.Now()
		s.must(consistency.Quorum, migration)
		took, outcomes := time.Since(began), map[string]int{}
		for i := range moments {
			reset()
			done := make(chan error)
			go func() { done <- s.via(0, migration).Err }()
			time.Sleep(took * time.Duration(i+1) / (moments - 2))
			s.machines[0].crash(disk.Cut{})
			err := <-done
			if i%2 == 0 {
				s.allOn()
			}
			time.Sleep(2 * time.Minute)
			r := s.via(1, state)
			got := strings.Join(r.Rows, ", ")
			if outcomes[fmt.Sprint(got, err == nil)]++; got != after && (got != before || err == nil) {
				t.Fatalf("killed at %d of %d: the migration ended with %v, and left %s (%v)", i, moments, err, got, r.Err)
			}
			if drafts := s.machines[1].alive().running().MetadataState().Catalog.Drafts(); drafts != nil {
				t.Fatalf("killed at %d of %d: a draft is left at stage %d", i, moments, drafts[0].Stage())
			}
			s.allOn()
		}
		if outcomes[before+"false"] == 0 || outcomes[after+"false"] == 0 {
			t.Errorf("the kills must both undo and finish a migration: %v", outcomes)
		}
	})
}

// TestSchemaChangeWaitsForACommit drops a schema while a transaction whose node has died is committing in it.
func TestSchemaChangeWaitsForACommit(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE SCHEMA pg
			CREATE TABLE pg.a (k int PRIMARY KEY)
			CREATE TABLE pg.b (k int PRIMARY KEY)`)
		done := make(chan error, 1)
		go func() { done <- s.via(0, beginSQL+"DROP TABLE pg.a; INSERT INTO pg.b VALUES (1)").Err }()
		for prepared := false; !prepared; time.Sleep(100 * time.Microsecond) { // of virtual time
			if len(done) > 0 {
				t.Fatalf("the transaction ended before it was seen committing: %v", <-done)
			}
			for _, d := range s.machines[1].alive().running().MetadataState().Catalog.Drafts() {
				prepared = d.Stage() == schema.DraftPrepared
			}
		}
		s.machines[0].crash(disk.Cut{})
		if err := <-done; err == nil {
			t.Fatal("the transaction has committed before its node died")
		}
		if err := s.via(1, "DROP KEYSPACE pg").Err; err != nil {
			t.Fatal(err)
		}
	})
}
