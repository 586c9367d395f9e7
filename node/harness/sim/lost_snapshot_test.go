package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// A quorum is up throughout, but by the second page only one of its nodes has the query's snapshot.
func TestQueryThatLosesItsSnapshotFails(t *testing.T) {
	const text = "SELECT generate_series(1, 2) UNION ALL SELECT n FROM pg.t"
	tell(t, 3, 1<<20, func(s story) {
		s.play(`CREATE SCHEMA pg
			CREATE TABLE pg.t (k int PRIMARY KEY, n int)
			SQL: INSERT INTO pg.t VALUES (1, 7)`)
		s.machines[2].crash(disk.Cut{})
		time.Sleep(20 * time.Second)
		engine, session := s.machines[0].alive().running().Engine(), &query.Session{}
		res, err := engine.Query(s.t.Context(), session, text, &query.Params{Level: consistency.LocalQuorum, PageSize: 1})
		if err != nil {
			s.t.Fatal(err)
		}
		s.allOn()
		time.Sleep(20 * time.Second)
		s.machines[1].crash(disk.Cut{})
		time.Sleep(20 * time.Second)
		res, err = engine.Query(s.t.Context(), session, text, &query.Params{Level: consistency.LocalQuorum, PageState: res.PageState})
		if err == nil || !strings.Contains(err.Error(), "too few replicas have the snapshot") {
			s.t.Errorf("got %+v, %v", res, err)
		}
	})
}
