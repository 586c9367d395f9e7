package integration

import (
	"context"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/maintenance/retention"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// fixedLog has a state of its own, whatever the node has applied.
type fixedLog struct {
	retention.Log
	state   metalog.State
	catchUp func()
}

func (l *fixedLog) State() *metalog.State { return &l.state }

func (l *fixedLog) Propose(_ context.Context, e *metalog.Entry) (_ *metalog.State, target schema.Target, err error) {
	change, err := schema.DecodeChange(e.Change)
	if err == nil {
		l.state.Catalog, target, err = l.state.Catalog.Apply(change, l.state.Catalog.Epoch+1)
	}
	return &l.state, target, err
}

func (l *fixedLog) CatchUp(context.Context) error {
	l.catchUp()
	return nil
}

// The node applies a TRUNCATE between the summariser's read and its write.
func TestTruncatedPointsAreNotSummarised(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	day := time.Now().UTC().Truncate(24*time.Hour).AddDate(0, 0, -8)
	c.must("CREATE TABLE t (k int, at timestamp, PRIMARY KEY (k, at))" + keepsRollups)
	c.expireBefore(day) // creates the rollup table
	for _, logIsAhead := range []bool{false, true} {
		c.must("INSERT INTO t (k, at) VALUES (1, toTimestamp(now()))")
		catalog := c.Engine().Catalog()
		if logIsAhead {
			var err error
			catalog, _, err = catalog.Apply(&schema.Change{Op: schema.TruncateTable, Keyspace: "ks", Name: "t"}, catalog.Epoch+1)
			c.noError(err)
		}
		log := &fixedLog{state: metalog.State{Catalog: catalog}, catchUp: func() { c.must("TRUNCATE t") }}
		table, _ := catalog.Table("ks", "t")
		s := retention.Summariser{Engine: c.Engine, Log: log, Now: time.Now, AwaitWrites: context.Context.Err}
		if s.BeforeDrop(t.Context(), table, math.MinInt64, table.Series.WindowOf(time.Now().UnixMilli())+1) == nil {
			t.Errorf("with the log ahead: %v, the windows may expire", logIsAhead)
		}
		c.gives("SELECT count(*) FROM t_1h", "0")
	}
}

func TestADeleteFailsIfItsPointsExpireMeanwhile(t *testing.T) {
	c := startSQL(t, 1, 1)[0]
	point := time.Now().Add(-5 * 24 * time.Hour)
	c.must("CREATE TABLE t (k int, at timestamp, v int, PRIMARY KEY (k, at)) " +
		"WITH series = {'keep': '30d', 'window': '1d', 'rollup': '1h', 'keep_rollup': '365d'}")
	c.must("INSERT INTO t (k, at, v) VALUES (1, %d, 1)", point.UnixMilli())
	runner := c.Engine().SQL()
	stored, other := runner.Stored, *c
	var scanned atomic.Bool
	runner.Stored = func() *schema.Catalog { // The first caller is the scan, which has just found the point.
		catalog := stored()
		if !scanned.Swap(true) {
			other.expireBefore(point)
		}
		return catalog
	}
	c.must("SET language = 'sql'")
	c.refuses("DELETE FROM t WHERE k = 1 AND v > 0", nil, "have expired while they were deleted")
}
