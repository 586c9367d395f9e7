package cells

import (
	"context"
	"math"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Cassandra has no selector for the TTL of a row without values. But a read in protocol 5 may state the current time,
// and so can ask whether the row will still exist later.
//
// Such a read must not cause a read repair of cells, because a replica returns a cell that has expired by then as a
// tombstone. If the table can have cells, the read therefore goes to one replica, and is a range read, which has no
// speculative retry.

const (
	lastSecond      = math.MaxInt32 - 1 // that a request can state
	expiryPrecision = 100               // a TTL is found to within one part in this many
	clockMargin     = 5                 // seconds by which the server's clock may be ahead
)

// HidesExpiry reports whether a row has only its primary key, and its server has not said when it expires.
func (t *Table) HidesExpiry(r *Row) bool { return !t.Counter && r.keyOnly() && !r.Marker.Known }

// KeyExpiry returns a second by which a row without values will have expired, at least ttl seconds after it was read,
// or 0 if it does not expire. If the server cannot tell, the result is 0 and false.
func (r *Reader) KeyExpiry(ctx context.Context, row *Row, ttl int64) (end int64, known bool, err error) {
	if !r.s.TellsNow() {
		return 0, false, nil
	}
	level := r.futureLevel()
	exists := func(second int64, level uint16) (there bool) {
		if err == nil {
			there, err = r.existsAt(ctx, row, second, level)
		}
		return there
	}
	ttl = boundTTL(ttl+clockMargin, lastSecond-row.Read, func(after int64) bool { return exists(row.Read+after, level) })
	if ttl == 0 {
		return 0, true, err
	}
	if level != 0 && !exists(row.Read, level) && exists(time.Now().Unix(), 0) { // The replica has missed the row.
		return 0, false, err
	}
	return row.Read + ttl, true, err
}

// futureLevel returns the consistency level of a read at a future time, or 0 for the session's.
func (r *Reader) futureLevel() uint16 {
	if len(r.t.Columns) > len(r.t.Key(true)) {
		return uint16(consistency.LocalOne)
	}
	return 0
}

// ExposeEarlyExpiry makes a row that hides its expiry differ from its copy, if it outlives the copy by some seconds.
// Either row may be nil.
func (r *Reader) ExposeEarlyExpiry(ctx context.Context, want, have *Row, seconds int64) error {
	if want == nil || have == nil || have.Marker.End == 0 || !r.t.HidesExpiry(want) || !r.s.TellsNow() {
		return nil
	}
	outlives, err := r.existsAt(ctx, want, min(have.Marker.End+seconds, lastSecond), r.futureLevel())
	if outlives {
		want.Marker = Marker{Known: true, There: true, Untimed: true, End: want.Marker.End}
	}
	return err
}

// boundTTL returns a TTL between low and high that a row does not outlive, or 0 if there is none.
func boundTTL(low, high int64, outlives func(int64) bool) int64 {
	if low = min(low, high); !outlives(low) {
		return low
	}
	if outlives(high) {
		return 0
	}
	for high-low > max(1, low/expiryPrecision) {
		if middle := max(low+1, int64(math.Sqrt(float64(low*high)))); outlives(middle) {
			low = middle
		} else {
			high = middle
		}
	}
	return high
}

// existsAt may also find a row of another partition with the same token, which can only lengthen a TTL.
func (r *Reader) existsAt(ctx context.Context, row *Row, second int64, level uint16) (bool, error) {
	t, token := r.t, types.AppendInt64(nil, row.Token)
	where := []string{t.token() + " >= ?", t.token() + " <= ?"}
	for _, c := range t.Key(true)[t.partition:] {
		where = append(where, types.QuoteName(c.Name)+" = ?")
	}
	st := session.Statement{
		CQL:    "SELECT " + t.token() + " FROM " + t.String() + " WHERE " + strings.Join(where, " AND "),
		Values: append([][]byte{token, token}, row.Clustering...),
	}
	if t.clustering > 0 {
		st.CQL += " ALLOW FILTERING"
	}
	res, err := r.s.Page(ctx, &st, wire.Params{Consistency: level, HasNow: true, NowInSeconds: int32(second)})
	if err != nil {
		return false, err
	}
	return res.Next(), res.Err()
}
