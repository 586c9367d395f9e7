package sim

import (
	"strings"
	"sync"
	"testing"
	"time"

	faultpoint "github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// besideAMigration calls meanwhile when a migration has committed its rows. Its schema changes follow after a delay.
func besideAMigration(t *testing.T, delay time.Duration, meanwhile func(story)) {
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE SCHEMA pg
			SQL: CREATE TABLE pg.t (k int PRIMARY KEY, n int)
			SQL: CREATE TABLE pg.applied (k int PRIMARY KEY, n int)
			SQL: INSERT INTO pg.t VALUES (1, 0)
			SQL: INSERT INTO pg.applied VALUES (1, 0)`)
		halfway := make(chan struct{})
		disable, err := faultpoint.Enable("draft/rows-committed", sync.OnceValue(func() error {
			close(halfway)
			time.Sleep(delay)
			return nil
		}))
		if err != nil {
			s.t.Fatal(err)
		}
		defer disable()
		migration := s.begin(1, "read committed")
		defer migration.close()
		migration.want("ALTER TABLE pg.t ALTER n TYPE bigint USING n + 1", "")
		migration.want("UPDATE pg.applied SET n = 1", "1")
		var commit sync.WaitGroup
		defer commit.Wait()
		commit.Go(func() { migration.want("COMMIT", "") })
		<-halfway
		meanwhile(s)
	})
}

func (s story) wantMigrated(keyspace string) {
	s.t.Helper()
	reader := s.begin(0, "read committed")
	defer reader.close()
	reader.want("SELECT count(*) FROM "+keyspace+".t JOIN "+keyspace+".applied USING (n) WHERE n = 1", "1")
}

func TestAQuerySeesAWholeMigration(t *testing.T) {
	besideAMigration(t, 5*time.Second, func(s story) { s.wantMigrated("pg") })
}

// The longer delay outlasts the wait of the first attempt.
func TestABackupHasAWholeMigration(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for _, delay := range []time.Duration{5 * time.Second, 40 * time.Second} {
		destination := t.TempDir()
		besideAMigration(t, delay, func(s story) {
			if out := s.mustOperate("backup", destination); strings.Contains(out, "parts of transactions") {
				t.Errorf("the backup reports %s", out)
			}
			s.mustOperate("restore", "--as", "restored", destination, "pg")
			s.wantMigrated("restored")
		})
	}
}
