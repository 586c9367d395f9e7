package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// purgeAndBackfill leaves check.b with writes below each kind of purged tombstone, and below tombstones that it has.
func (s story) purgeAndBackfill(history string) {
	s.play(`
		CREATE TABLE check.b (p int, c int, s int STATIC, v int, m map<int, int>, PRIMARY KEY (p, c)) \
			WITH history = '` + history + `' AND gc_grace_seconds = 1 AND cdc = {'enabled': true, 'streams': 1}
		INSERT INTO check.b (p, c, s, v) VALUES (1, 9, 0, 0)
		DELETE FROM check.b WHERE p = 1
		INSERT INTO check.b (p, c, v) VALUES (2, 0, 0)
		INSERT INTO check.b (p, c, v) VALUES (2, 1, 0)
		DELETE FROM check.b WHERE p = 2 AND c > 0
		DELETE FROM check.b WHERE p = 3 AND c = 1
		DELETE s, v, m FROM check.b WHERE p = 3 AND c = 2
		DELETE m[1] FROM check.b WHERE p = 3 AND c = 3
		UPDATE check.b USING TTL 1 SET v = 0 WHERE p = 3 AND c = 4`)
	time.Sleep(20 * time.Second)
	for i := range 15 {
		s.play(fmt.Sprintf("UPDATE check.b USING TIMESTAMP 1000 SET s = 1, v = 1, m[1] = 1 WHERE p = %d AND c = %d", 1+i/5, i%5))
	}
	s.play(`
		DELETE FROM check.b USING TIMESTAMP 2000 WHERE p = 1 AND c >= 4
		DELETE FROM check.b USING TIMESTAMP 2000 WHERE p = 4 AND c = 0
		UPDATE check.b USING TIMESTAMP 1000 SET v = 1 WHERE p = 4 AND c = 0
		SELECT count(v) FROM check.b => 14`)
	time.Sleep(time.Second)
}

// wantPastAsPresent compares reads of check.b with the same reads as of now, in small pages.
func (s story) wantPastAsPresent() {
	s.t.Helper()
	for _, query := range []string{
		"SELECT p, c, s, v, m, writetime(v) FROM check.b %s", "SELECT * FROM check.b %s WHERE p = 1 ORDER BY c DESC",
		"SELECT * FROM check.b %s WHERE p = 2 AND c > 1 AND c < 4", "SELECT * FROM check.b %s WHERE p = 3 AND c = 1",
		"SELECT DISTINCT p, s FROM check.b %s",
	} {
		want := s.must(consistency.Quorum, fmt.Sprintf(query, ""))
		for _, size := range []int{2, 100} {
			if got := s.paged(fmt.Sprintf(query, "AS OF SYSTEM TIME '-500ms'"), size); !slices.Equal(got, want) {
				s.t.Errorf("%s in pages of %d gives\n%q, but the table has\n%q", query, size, got, want)
			}
		}
	}
}

func TestHistoryShowsWritesBelowPurgedTombstones(t *testing.T) {
	tell(t, 3, 1<<20, func(s story) {
		s.purgeAndBackfill("1h")
		s.wantPastAsPresent()
		s.play(`
			SELECT p, c, v FROM check.b AS OF SYSTEM TIME '-10s' => 2|0|0
			SELECT s, v, row_deleted FROM check.b FOR SYSTEM_TIME ALL WHERE p = 1 AND c = 0 => 1|1|False`)
		before := s.must(consistency.Quorum, "SELECT * FROM check.b")
		for _, statement := range []string{
			"UPDATE check.b SET v = 7 WHERE p = 3 AND c = 1", "UPDATE check.b SET s = 7 WHERE p = 1", "DELETE FROM check.b WHERE p = 2",
		} {
			rows := s.undo("check.b", s.mistake("check.b", statement))
			if after := s.must(consistency.Quorum, "SELECT * FROM check.b"); !slices.Equal(after, before) {
				t.Errorf("the undo of %s reports %q, and leaves\n%q, want\n%q", statement, rows, after, before)
			}
		}
	})
}

// Purges come between random writes and deletions, most of which have old timestamps.
func TestHistoryAgreesWithItsTableAcrossPurges(t *testing.T) {
	testscale.Require(t, testscale.CI)
	for seed := range testscale.Count[uint64](2, 2, 200) {
		tell(t, 3, 1<<20, func(s story) {
			s.purgeAndBackfill("1h")
			random := rand.New(rand.NewPCG(seed, 0))
			statements := []string{
				"UPDATE check.b %[1]s SET v = %[4]d WHERE p = %[2]d AND c = %[3]d", "UPDATE check.b %[1]s SET s = %[4]d WHERE p = %[2]d",
				"INSERT INTO check.b (p, c, m) VALUES (%[2]d, %[3]d, {%[3]d: %[4]d}) %[1]s",
				"UPDATE check.b %[1]s SET m[1] = %[4]d WHERE p = %[2]d AND c = %[3]d",
				"DELETE FROM check.b %[1]s WHERE p = %[2]d", "DELETE FROM check.b %[1]s WHERE p = %[2]d AND c > %[3]d",
				"DELETE FROM check.b %[1]s WHERE p = %[2]d AND c = %[3]d", "DELETE v, m[1] FROM check.b %[1]s WHERE p = %[2]d AND c = %[3]d",
			}
			for i := 0; i < 80 && !t.Failed(); i++ {
				using := fmt.Sprint("USING TIMESTAMP ", 1000+100*random.IntN(30))
				if random.IntN(8) == 0 {
					using = ""
				}
				kind := max(0, random.IntN(len(statements)+4)-4)
				if kind == 0 {
					kind = random.IntN(4)
				}
				statement := fmt.Sprintf(statements[kind], using, 1+random.IntN(2), random.IntN(3), i)
				t.Log(seed, statement)
				s.must(consistency.All, statement)
				time.Sleep(time.Duration(1+9*(random.IntN(6)/5)) * time.Second)
				s.wantPastAsPresent()
			}
		})
	}
}

// The copy keeps a tombstone for more than an hour, and the versions above it wait for that.
func TestBackfillOutlastsTheRetentionOfItsHistory(t *testing.T) {
	testscale.Require(t, testscale.CI)
	tell(t, 3, 1<<20, func(s story) {
		s.purgeAndBackfill("1m")
		time.Sleep(3 * time.Minute)
		s.wantPastAsPresent()
		s.play("UPDATE check.b SET v = 2 WHERE p = 1 AND c = 0\nDELETE FROM check.b WHERE p = 3 AND c = 1")
		time.Sleep(3 * time.Minute)
		s.wantPastAsPresent()
		s.play("SELECT v, row_start FROM check.b FOR SYSTEM_TIME ALL WHERE p = 1 AND c <= 1 => 1|null, 2|null")
		if n := s.versionsOfB(); n == 0 {
			t.Error("no version has waited for the copy")
		}
		time.Sleep(70 * time.Minute)
		s.wantPastAsPresent()
		if n := s.versionsOfB(); n != 0 {
			t.Errorf("%d versions have not moved into the copy", n)
		}
	})
}

// versionsOfB counts the live rows in the versions of check.b.
func (s story) versionsOfB() (n int) {
	running := s.machines[0].alive().running()
	catalog := running.MetadataState().Catalog
	table, _ := catalog.Table("check", "b")
	versions, _ := catalog.TableByStorage(table.Log.History[0].Changes)
	all := storeapi.ReadSpec{Range: vnodes.RangeBetween(vnodes.FirstBoundary, vnodes.LastBoundary)}
	count := func(page []byte) (*row.Position, error) {
		partitions, stop, err := row.PageMutations(versions.Storage, page)
		for _, m := range partitions {
			for _, e := range m.Rows {
				if row.View(e.Fragment).Len() > 0 {
					n++
				}
			}
		}
		return stop, err
	}
	if err := running.Engine().Executor().ReadPages(s.t.Context(), consistency.Quorum, versions, all, count); err != nil {
		s.t.Fatal(err)
	}
	return n
}
