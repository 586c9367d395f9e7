package distributed

import (
	"bytes"
	"context"
	"time"

	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/base/workers"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// slicesInRead bounds the intervals of a partition that are read together.
var slicesInRead = sizes.Vary("distributed.slicesInRead", 256, 1)

// rowReader reads some columns of a table's rows as they are at a time.
type rowReader struct {
	pages     pageSource
	table     *schema.Table
	selectors []string
	now       int64
}

// intervalRead is the read of one interval, or of several in one partition.
type intervalRead struct {
	spec  storeapi.ReadSpec
	in    rowkey.Interval // Of several, it is the last.
	first []byte          // its first page, if that was read ahead
}

// readIntervals returns the live rows of some intervals in order, and the rows with expired cells. A static row counts
// only if an interval has all of its partition. It gives up beyond the limits, or after half of the time that ctx has.
func (r rowReader) readIntervals(
	ctx context.Context, list []rowkey.Interval, maxRows, maxBytes int,
) (rows []*colcache.Row, expired []expiredRow, ok bool) {
	var read *intervalRead
	var encoded []byte
	var overlap workers.Overlap
	d, begun, ok := newRowDecoder(ctx, r.table, r.selectors, r.now), time.Now(), true
	keep := func() bool {
		if string(d.key) >= string(read.in.To) {
			return false
		}
		encoded = encoded[:0]
		for _, value := range d.values {
			encoded = types.AppendElement(encoded, value)
		}
		rows = append(rows, &colcache.Row{Key: rowkey.Key(d.key), Until: d.until, Values: bytes.Clone(encoded)})
		maxBytes -= len(d.key) + len(encoded)
		ok = len(rows) <= maxRows && maxBytes >= 0
		return ok
	}
	take := func(page []byte) *row.Position {
		overlap.Count(len(page))
		stop := d.decode(page, keep)
		ok = ok && len(d.expired) <= maxExpiredInRead && !exec.HalfSpent(ctx, begun)
		if !ok || stop == nil || rowkey.At(stop) >= read.in.To {
			return nil
		}
		return stop
	}
	var queue []intervalRead
	for next := 0; ok && (next < len(queue) || len(list) > 0); next++ {
		if n := overlap.Next(len(queue) - next + len(list)); next == len(queue) {
			if queue, list = r.nextReads(queue[:0], list, max(n, 1)); len(queue) == 0 {
				break
			}
			if next = 0; len(queue) > 1 {
				d.pace.Wait(func() { r.readAhead(ctx, &overlap, queue) })
			}
		}
		read = &queue[next]
		d.begin(read.in.From, true)
		if read.first != nil {
			if read.spec.After = take(read.first); read.spec.After == nil {
				continue
			}
		}
		r.pages.walk(ctx, read.spec, take)
	}
	return rows, d.expired, ok
}

// maxExpiredInRead bounds the memory of readIntervals for dead rows.
const maxExpiredInRead = 1 << 16

// nextReads appends up to n reads for the first intervals of a list, and returns the other intervals.
func (r rowReader) nextReads(reads []intervalRead, list []rowkey.Interval, n int) ([]intervalRead, []rowkey.Interval) {
	for len(list) > 0 && len(reads) < n {
		read := intervalRead{spec: storeapi.ReadSpec{Storage: r.table.Storage, Now: r.now}, in: list[0]}
		if list = list[1:]; !restrict(&read.spec, read.in) {
			continue
		}
		p, _ := read.in.To.Inside()
		for ; read.spec.Slices != nil && len(read.spec.Slices) < slicesInRead && len(list) > 0; list = list[1:] {
			var more storeapi.ReadSpec
			if q, _ := list[0].From.Inside(); q != p || !restrict(&more, list[0]) || more.Slices == nil {
				break
			}
			read.spec.Slices, read.in = append(read.spec.Slices, more.Slices...), list[0]
		}
		hasEmptyKey := read.spec.Slices == nil || len(read.spec.Slices[0].Start) == 0
		if read.spec.Key != nil && len(r.table.Clustering) == 0 && hasEmptyKey {
			read.spec.Slices = txn.OnlyRow // This takes no iterator.
		}
		reads = append(reads, read)
	}
	return reads, list
}

// readAhead reads the first pages of some reads at once. A read that was shed is repeated in its turn.
func (r rowReader) readAhead(ctx context.Context, overlap *workers.Overlap, reads []intervalRead) {
	overlap.Go(len(reads), func(i int) int {
		eval.GrowStack()
		page, err := r.pages(ctx, reads[i].spec, nil)
		if err == nil {
			reads[i].first = page
		} else if wireError(err).Code != wire.CodeOverloaded {
			eval.Fail(err)
		}
		return len(page)
	})
}
