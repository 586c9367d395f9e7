package operators

import (
	"math"
	"slices"

	"github.com/nodedb/nodedb/vnodes/types"
)

// The SQL-only types of time. The timestamps count microseconds since 1970, and a stored timestamp milliseconds. The
// parts of an interval may differ in sign, and those of a stored duration may not.
var (
	Timestamptz = SQLType("timestamptz", types.TimestampType)
	Timestamp   = SQLType("timestamp", types.TimestampType) // without time zone
	Interval    = SQLType("interval", types.DurationType)
)

var longTypeNames = map[string]string{
	"timestamptz": "timestamp with time zone",
	"timestamp":   "timestamp without time zone",
}

func init() {
	of := func(f func(int64) int64) func([]byte) []byte {
		return func(value []byte) []byte { return types.AppendInt64(nil, f(types.Integer(value))) }
	}
	recodings[Timestamptz.Name] = recoding{of(floorMillis), of(microsOf)}
	recodings[Timestamp.Name] = recodings[Timestamptz.Name]
}

// hasIntervals reports whether Type.Validate would refuse some values of t. Intervals are checked when they are read.
func hasIntervals(t *types.Type) bool {
	return t.Equal(Interval) || slices.ContainsFunc(t.Elems, hasIntervals)
}

// microsOf converts a stored timestamp. The largest and the smallest are infinity and -infinity in both units.
func microsOf(ms int64) int64 {
	if ms == math.MaxInt64 || ms == math.MinInt64 {
		return ms
	}
	return multiplyInts(ms, 1000)
}

// floorMillis is the latest stored timestamp that is not after a time.
func floorMillis(us int64) int64 {
	if us == math.MaxInt64 || us == math.MinInt64 {
		return us
	}
	return floorDiv(us, 1000)
}
