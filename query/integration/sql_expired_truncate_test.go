package integration

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/maintenance/retention"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// fixedLog has one state, whatever the node has applied.
type fixedLog struct {
	retention.Log
	state   metalog.State
	catchUp func()
}

func (l *fixedLog) State() *metalog.State { return &l.state }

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
