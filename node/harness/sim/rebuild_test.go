package sim

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storage/integrity"
	"github.com/nodedb/nodedb/vnodes/storage/lostspan"
)

// cutOut stops a machine, and does to it what a scrub does that can't read these tokens of check.t.
func (s story) cutOut(i int, first, last vnodes.Token) {
	s.kill(i)
	s.cutOutSpan(i, lostspan.Span{Storage: 1, First: first, Last: last})
}

// cutOutSpan is cutOut for any table, on a machine that is off.
func (s story) cutOutSpan(i int, span lostspan.Span) {
	e, err := storage.OpenToScrub(core.Options{FS: s.machines[i-1].disk.mu.mem, Dir: "data/store"})
	if err == nil {
		err = errors.Join(e.Integrity.CutOutDamage(s.t.Context(), []integrity.Damage{{Spans: []lostspan.Span{span}}}), e.Close())
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// alone counts the rows that machine 1 has once it had time to rebuild.
func (s story) alone() int {
	s.allOn()
	time.Sleep(noticed)
	s.kill(2)
	s.kill(3)
	return len(s.must(consistency.One, "SELECT * FROM check.t"))
}

func TestRebuildWaitsForTheOtherHalfOfEachQuorum(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		for _, away := range []int{2, 3} {
			s.kill(away)
			s.must(consistency.Quorum, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (0, %d, 1)", away))
			s.allOn()
		}
		s.kill(3)
		s.cutOut(1, vnodes.MinToken, vnodes.MaxToken)
		s.machines[0].turnOn()
		time.Sleep(2 * noticed)
		if r := s.try(consistency.Quorum, "SELECT * FROM check.t WHERE p = 0"); r.Err == nil {
			s.t.Errorf("a quorum without a row that a quorum took: %v", r.Rows)
		}
		if n := s.alone(); n != 2 {
			s.t.Errorf("%d rows of 2", n)
		}
	})
}

func TestRebuildOfTwoReplicasAtOnce(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.fill(consistency.All, 20)
		s.cutOut(1, vnodes.MinToken, vnodes.MaxToken/2)
		s.cutOut(2, 0, vnodes.MaxToken)
		if n := s.alone(); n != 40 {
			s.t.Errorf("%d rows of 40", n)
		}
	})
}

// All rows are below the horizon, and doubtful everywhere. Machine 1 has none left, and the others withhold theirs.
func TestAnAcceptedLossKeepsWhatOtherReplicasWithhold(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.fill(consistency.All, 10)
		s.must(consistency.All, "DELETE FROM check.t WHERE p IN (1, 2, 3)")
		if time.Sleep(time.Minute); s.metric(1, "purge_freed_bytes_total") == 0 {
			s.t.Fatal("nothing was purged")
		}
		all := []integrity.Damage{{Spans: []lostspan.Span{{Storage: 1, First: vnodes.MinToken, Last: vnodes.MaxToken}}}}
		for i, salvageDir := range []string{"", "/data/snapshots", "/data/snapshots"} {
			s.kill(i + 1)
			e, err := storage.OpenToScrub(core.Options{FS: s.machines[i].disk.mu.mem, Dir: "/data/store", SalvageDir: salvageDir})
			s.succeed(err)
			if s.succeed(e.Integrity.CutOutDamage(s.t.Context(), all)); i == 0 {
				s.succeed(e.Integrity.AcceptLoss())
			}
			s.succeed(e.Close())
		}
		s.allOn()
		time.Sleep(healedIn)
		if n := s.alone(); n != 14 {
			s.t.Errorf("%d rows, want 14", n)
		}
	})
}

func TestTheRebuildOfAnIndexDoesNotBlockAReplacement(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.fill(consistency.All, 5)
		s.play("CREATE INDEX ON check.t (v) USING 'global'")
		time.Sleep(noticed)
		s.kill(1)
		s.kill(2)
		e, err := storage.OpenToScrub(core.Options{FS: s.machines[1].disk.mu.mem, Dir: "/data/store"})
		s.succeed(err)
		s.succeed(errors.Join(e.Integrity.RequireRecheck(1), e.Close(), s.machines[0].disk.mu.mem.RemoveAll("/data/store")))
		s.machines[1].turnOn()
		s.machines[0].turnOn()
		time.Sleep(2 * healedIn)
		s.aloneHas(1, "SELECT * FROM check.t", 10)
	})
}

func TestRebuildFromReplicasThatAreNeverUpTogether(t *testing.T) {
	tell(t, 3, 1, func(s story) {
		s.play("CREATE TABLE check.o (k bigint PRIMARY KEY) WITH ordered = true")
		for _, away := range []int{2, 3} {
			s.allOn()
			s.kill(away)
			s.must(consistency.Quorum, fmt.Sprintf("INSERT INTO check.t (p, c, v) VALUES (0, %d, 1)", away))
		}
		s.cutOut(1, vnodes.MinToken, vnodes.MaxToken)
		s.machines[0].turnOn()
		time.Sleep(2 * noticed)
		s.mustPost(1, "/v1/spans/check/o/split?at=0") // a new ring, which must not void the progress
		s.kill(2)
		s.machines[2].turnOn()
		time.Sleep(2 * noticed)
		s.kill(3)
		if n := len(s.must(consistency.One, "SELECT * FROM check.t")); n != 2 {
			s.t.Errorf("%d rows of 2", n)
		}
	})
}
