package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// beginSQL, in front of statements with "; " between them, has them run as the PostgreSQL port runs a SERIALIZABLE
// transaction. They may include SAVEPOINT and ROLLBACK TO, without a name.
const beginSQL = history.BeginSQL

// askInTransaction commits some statements, and returns the result of the last.
func askInTransaction(ctx context.Context, e *query.Engine, script string, p *query.Params) (res *query.Result, err error) {
	s := &query.Session{
		Language: query.LanguageSQL, Transaction: &sqlsession.Transaction{Block: true},
		Settings: &settings.Session{Values: map[string]string{settings.Isolation: settings.Serializable}},
	}
	defer s.Transaction.RollBack()
	var savepoint sqlsession.Savepoint
	for text := range strings.SplitSeq(script, "; ") {
		switch text {
		case "SAVEPOINT":
			savepoint = s.Transaction.Savepoint()
		case "ROLLBACK TO":
			if err := s.Transaction.RollBackTo(savepoint); err != nil {
				return nil, err
			}
		default:
			planned, err := e.PlanSQL(ctx, s, text, nil)
			if err == nil {
				res, err = e.Run(ctx, s, planned, new(*p))
			}
			if err != nil {
				return nil, err
			}
		}
	}
	return res, s.Transaction.Commit(ctx, e.ForSessions(), s, p.Level)
}

// TestSerializableScansUnderKills has each transaction scan two tables, and insert their count into both. The
// transactions share no row, so the counts differ only if scans are serializable.
func TestSerializableScansUnderKills(t *testing.T) {
	testscale.Require(t, testscale.CI)
	const clients, each = 6, 8
	const count = "(SELECT count(*) FROM pg.a) + (SELECT count(*) FROM pg.b)"
	tell(t, 3, 1<<20, func(s story) {
		s.play("CREATE SCHEMA pg\nCREATE TABLE pg.a (id serial PRIMARY KEY, n int)\nCREATE TABLE pg.b (id serial PRIMARY KEY, n int)")
		var racing sync.WaitGroup
		var left atomic.Int64
		left.Store(clients)
		for client := range clients {
			racing.Go(func() {
				defer left.Add(-1)
				random := rand.New(rand.NewPCG(uint64(client), 1))
				script := fmt.Sprintf("%sINSERT INTO pg.a (n) SELECT %s; INSERT INTO pg.b (n) SELECT %[2]s", beginSQL, count)
				for done := 0; done < each; time.Sleep(time.Duration(random.IntN(400)) * time.Millisecond) {
					if r := s.via(random.IntN(3), script); r.Err == nil {
						done++
					} else if strings.Contains(r.Err.Error(), "duplicate key") {
						t.Errorf("a serial number was given twice: %v", r.Err)
					}
				}
			})
		}
		kills := 0
		for ; left.Load() > 0; kills++ {
			time.Sleep(337 * time.Millisecond)
			s.machines[kills%3].crash(disk.Cut{})
			time.Sleep(time.Second)
			s.allOn()
		}
		racing.Wait()
		time.Sleep(10 * time.Second) // replicas recover the open votes
		rows := s.must(consistency.All, chooseSQL+"SELECT n FROM pg.a UNION ALL SELECT n FROM pg.b ORDER BY 1")
		want := make([]string, max(len(rows), 2*clients*each))
		for i := range want {
			want[i] = fmt.Sprint(i)
		}
		if !slices.Equal(rows, want) || len(rows)%2 != 0 {
			t.Errorf("under %d kills, the transactions counted %v", kills, rows)
		}
	})
}
