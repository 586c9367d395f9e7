package plan

import (
	"encoding/binary"
	"fmt"
	"math"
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

// SampleValues returns the column with the values of a table that Prometheus' remote write fills, or nil.
func SampleValues(t *schema.Table) *schema.Column {
	if c, ok := t.Column("value"); ok && t.Name == "samples" && MayHaveStaleMarks(t, c) {
		return c
	}
	return nil
}

// staleMark is the NaN with which Prometheus ends a series. Any other NaN is a sample.
const staleMark = 0x7ff0000000000002

// IsStaleMark reports whether a number is Prometheus' staleness mark. Aggregates leave out the rows that have one in
// SampleValues, as PromQL's functions do. Other statements see those rows, so that a copy of the table is whole.
func IsStaleMark(v float64) bool { return math.Float64bits(v) == staleMark }

// HasRollupAt reports whether a tick of a table with 'keep_rollup' may be left only as part of a rollup.
func HasRollupAt(s *schema.Series, tick int64) bool {
	return s.Oldest != math.MinInt64 && s.Cutoff()-s.Ticks(s.KeepRollup) <= tick && tick < s.Cutoff()
}

// DividesRollup reports whether the ticks from first to last have only a part of the expired points of some rollup.
func DividesRollup(s *schema.Series, first, last int64) bool {
	step := s.Ticks(s.Rollup)
	return HasRollupAt(s, first) && first%step != 0 || HasRollupAt(s, last) && (last+1)%step != 0
}

// DividedRollupError is the refusal of a statement for which DividesRollup holds.
func DividedRollupError(t *schema.Table) error {
	return wire.Errorf(wire.CodeInvalid, "a bound of the time divides a step of the rollups of %s, whose points have "+
		"expired: put the bounds on multiples of %[2]s, as with time_bucket('%[2]s', …)",
		t.FullName(), t.Options.Map("series")["rollup"]).WithState(sqlstate.FeatureNotSupported)
}
