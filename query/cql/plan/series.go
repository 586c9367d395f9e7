package plan

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A coordinator writes logRun rows to one shard of a log table, and then goes on to the next of logShards. So a batch
// reaches few partitions, and all nodes get the same share of a few thousand rows.
const (
	logShards = 1024
	logRun    = 64
)

// LogCounter counts the rows that this process appends to log tables. It starts at a random 62-bit number, so the rows
// of different processes get different numbers. Each function has its own count, because SQL evaluates one for many rows
// before the other.
type LogCounter struct {
	seed            sync.Once
	shard, sequence atomic.Int64
}

func (s *Sources) logRows() *LogCounter {
	s.Log.seed.Do(func() {
		random := s.UUID()
		first := int64(binary.BigEndian.Uint64(random[8:]) & (1<<62 - 1))
		s.Log.shard.Store(first)
		s.Log.sequence.Store(first)
	})
	return s.Log
}

func init() {
	none := []*types.Type{}
	register(
		&Function{Name: schema.LogShard, Args: none, Result: types.IntType, Call: func(env *Env, _ *Expr, _ [][]byte) ([]byte, error) {
			return types.AppendInt32(nil, int32(env.Sources.logRows().shard.Add(1)/logRun%logShards)), nil
		}},
		&Function{Name: schema.LogSequence, Args: none, Result: types.BigintType, Call: func(env *Env, _ *Expr, _ [][]byte) ([]byte, error) {
			return types.AppendInt64(nil, env.Sources.logRows().sequence.Add(1)), nil
		}},
	)
}

// AppendOnly is the refusal of an UPDATE or a DELETE of a log table.
func AppendOnly(t *schema.Table, kind string) string {
	return kind + " is not supported on " + t.FullName() + ", because a log table is append-only: " +
		"its rows are removed by the series sub-option 'keep' and by TRUNCATE"
}

// changed is target for an UPDATE or a DELETE.
func (c *compiler) changed(n cql.Name, kind string) error {
	if err := c.target(n); err != nil || !c.table.IsLog() {
		return err
	}
	return at(n, "%s", AppendOnly(c.table, kind))
}

// MayHaveStaleMarks reports whether a column is like the values of Prometheus' samples, where a NaN marks the end of a
// series or a failed scrape. The rollup table leaves NaN out of such a column.
func MayHaveStaleMarks(t *schema.Table, c *schema.Column) bool {
	return TagsOf(t) != nil && c.Type.Kind == types.Double
}

// CheckExpired is about an aggregate of the ticks from first to last, which sees only a series table's kept points. It
// fails if the query asks for a time of which rollups are left, because another form of the query would include those.
// Otherwise the result is true of the table, as after a TTL, and there is a warning if points of that time have expired.
func CheckExpired(t *schema.Table, first, last int64) (warnings []string, _ error) {
	s := t.Series
	bounded := first != math.MinInt64 || last < s.Cutoff()
	if s.Oldest == math.MinInt64 || first >= s.Cutoff() || s.KeepRollup == 0 && !bounded {
		return nil, nil
	}
	const rollups = "SQL uses their rollups for count, sum, avg, min, max, first and last, if it groups by time_bucket " +
		"or bounds the time"
	expired := fmt.Sprintf("the points of %s before %s have expired", t.FullName(), s.TimeOf(s.Cutoff()).Format(time.RFC3339))
	switch {
	case s.KeepRollup == 0:
		return []string{expired + ", and this result leaves them out"}, nil
	case !bounded:
		return []string{expired + ", and this result leaves them out. " + rollups}, nil
	}
	return nil, wire.Errorf(wire.CodeInvalid, "%s, and this query cannot use their rollups: begin its range there. %s",
		expired, rollups).WithState(sqlstate.FeatureNotSupported)
}

// StaleMarkWarning is about an aggregate of a table that has given NaN. It is nil if the table has no staleness marks.
func StaleMarkWarning(t *schema.Table) []string {
	for _, c := range t.Regulars {
		if MayHaveStaleMarks(t, c) {
			return []string{fmt.Sprintf("an aggregate of %s is NaN, which Prometheus stores as a staleness mark. To leave "+
				"those points out, add a condition such as %s <> 'NaN'", t.FullName(), types.QuoteName(c.Name))}
		}
	}
	return nil
}

// SampleValues returns the column with the values of a table that Prometheus' remote write fills, or nil.
func SampleValues(t *schema.Table) *schema.Column {
	if c, ok := t.Column("value"); ok && t.Name == "samples" && MayHaveStaleMarks(t, c) {
		return c
	}
	return nil
}

// CautionStaleCount warns of a count of Prometheus' samples without a condition that excludes NaN. Unlike a sum, a count
// doesn't show whether it has met a staleness mark.
func (p *Plan) CautionStaleCount(t *schema.Table) {
	p.Warn(WarnAlways, fmt.Sprintf("a count of %s includes Prometheus' staleness marks, which PromQL doesn't count. To leave "+
		"them out, add the condition value <> 'NaN'", t.FullName()))
}

// reviewCounts applies CautionStaleCount to a query in CQL.
func (p *Plan) reviewCounts() {
	sel, ok := p.Body.(*Select)
	if !ok || !slices.ContainsFunc(sel.Aggregates, func(a *Aggregate) bool { return a.Kind == AggCount || a.Kind == AggCountRows }) {
		return
	}
	values := SampleValues(sel.Table)
	mayExcludeNaN := func(r *Relation) bool { return r.Columns[0] == values && r.Op != cql.Greater && r.Op != cql.GreaterEq }
	if values != nil && !slices.ContainsFunc(sel.Where.Filters, mayExcludeNaN) {
		p.CautionStaleCount(sel.Table)
	}
}

// KeptRollupsWarning is about a DELETE of a series table's points from a tick on. It is "" unless some of that time is
// left only as rollups.
func KeptRollupsWarning(t *schema.Table, first int64) string {
	s := t.Series
	if s.KeepRollup == 0 || s.Oldest == math.MinInt64 || first >= s.Cutoff() {
		return ""
	}
	return fmt.Sprintf("the points of %s.%s before %s have expired, and this DELETE leaves their rollups, which aggregates "+
		"still read. To remove those too, delete the same series from %[1]s.%[4]s",
		t.Keyspace, t.Name, s.TimeOf(s.Cutoff()).Format(time.RFC3339), t.CompanionName())
}
