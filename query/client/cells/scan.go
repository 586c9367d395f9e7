package cells

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A server may fail to deliver a page: the page has too many tombstones, takes too long, or is too large. A scan then
//
//  1. requests fewer rows, down to one;
//  2. splits its token range, down to one token, because the tombstones before the next row may be too many;
//  3. retries as for any other request, and fails with the name of the partition.

var (
	pageBytes = sizes.Vary("cells.pageBytes", 1<<20, 128)
	firstPage = sizes.Vary("cells.firstPage", 25, 1) // rows; they may be very wide
	mostPage  = sizes.Vary("cells.mostPage", 5000, 2)
)

const (
	pageTime    = 2 * time.Second // well below Cassandra's range_request_timeout of 10 s
	pageStep    = 8               // the factor by which a page grows at most, or shrinks after repeated failures
	calmPages   = 32              // must succeed after a failure, before the limit doubles
	maxTimeouts = 16              // consecutive ones, after which a smaller request is not expected to help
)

// pageSize chooses the number of rows of the next page.
type pageSize struct {
	rows   int
	limit  int // lowered by failures
	calm   int // pages since limit changed
	failed bool
}

// shrink follows a failure.
func (p *pageSize) shrink() {
	by := 2
	if p.failed {
		by = pageStep
	}
	p.rows = max(p.rows/by, 1)
	p.limit, p.calm, p.failed = p.rows, 0, true
}

// adapt follows a page, and aims at pageBytes and pageTime.
func (p *pageSize) adapt(rows, bytes int, took time.Duration) {
	if p.failed = false; rows == 0 {
		return
	}
	if p.calm++; p.calm == calmPages {
		p.limit, p.calm = min(2*p.limit, mostPage), 0
	}
	next := min(pageBytes/(bytes/rows+1), p.rows*pageStep, p.limit)
	if took > 0 { // a server that is slow for any request would only get more of them below firstPage
		next = int(min(int64(next), max(int64(rows)*int64(pageTime)/int64(took), int64(firstPage))))
	}
	p.rows = max(next, 1)
}

// Rows are those of a range of tokens or of a partition, in their order.
type Rows struct {
	r     *Reader
	st    session.Statement
	state []byte // the paging state
	size  pageSize

	// The statement reads the tokens above after, up to the last of ends. The other ends are those of the ranges that
	// follow it. The scan is over when none is left.
	after     int64
	ends      []int64
	partition *Row // if set, the statement reads this row's partition, and ends has one unused element

	timeouts int  // consecutive ones
	last     *Row // the key of the last row that was read
	repeats  bool // the statement began at or before last
	decoder  decoder
	ready    []Row
}

func (r *Reader) scan(where string, after, to int64) *Rows {
	return &Rows{r: r, decoder: decoder{Reader: r}, after: after, ends: []int64{to}, size: pageSize{rows: firstPage, limit: mostPage},
		st: session.Statement{CQL: "SELECT " + r.fields + " FROM " + r.t.String() + where}}
}

// Range reads the rows with tokens after one, up to another.
func (r *Reader) Range(after, to int64) *Rows {
	token := r.t.token()
	return r.scan(" WHERE "+token+" > ? AND "+token+" <= ?", after, to)
}

// Partition reads the rows of the partition that a row lies in.
func (r *Reader) Partition(like *Row) *Rows {
	rows := r.scan(r.t.where(false), 0, 0)
	rows.partition, rows.st.Values = like, like.Key
	return rows
}

// Next gives the next row; nil: there is none.
func (rows *Rows) Next(ctx context.Context) (*Row, error) {
	for len(rows.ready) == 0 {
		if len(rows.ends) == 0 {
			return nil, nil
		}
		if err := rows.page(ctx); err != nil {
			return nil, err
		}
	}
	next := &rows.ready[0]
	rows.ready = rows.ready[1:]
	return next, nil
}

func (rows *Rows) end() int64 { return rows.ends[len(rows.ends)-1] }

// width is the number of tokens that the statement reads.
func (rows *Rows) width() uint64 { return uint64(rows.end() - rows.after) }

// page reads a page, or prepares a smaller request.
func (rows *Rows) page(ctx context.Context) error {
	if rows.partition == nil {
		rows.st.Values = [][]byte{types.AppendInt64(nil, rows.after), types.AppendInt64(nil, rows.end())}
	}
	reducible := (rows.size.rows > 1 || rows.width() > 1) && rows.timeouts < maxTimeouts
	fetch := rows.r.s.Page
	if reducible {
		fetch = rows.r.s.TryPage
	}
	began := time.Now()
	res, read, err := rows.r.ask(ctx, fetch, &rows.st, wire.Params{PageSize: int32(rows.size.rows), PageState: rows.state})
	switch {
	case err == nil:
		rows.timeouts = 0
		return rows.accept(ctx, res, read, time.Since(began))
	case ctx.Err() != nil || !session.TooHeavy(err):
		return err
	case !reducible:
		return rows.unreadable(err)
	case rows.size.rows > 1:
		rows.size.shrink()
	default:
		rows.split()
	}
	if session.TimedOut(err) {
		rows.timeouts++
	}
	return nil
}

// split narrows the statement's range. A paging state is valid only for the range that it came from, so a partition
// that was begun is read again by itself.
func (rows *Rows) split() {
	end := rows.after + int64(rows.width()/2)
	if rows.last != nil && rows.last.Token > rows.after {
		rows.after, end, rows.repeats = rows.last.Token-1, rows.last.Token, true
	}
	if rows.state = nil; end != rows.end() {
		rows.ends = append(rows.ends, end)
	}
}

// accept decodes a page that was read in a second.
func (rows *Rows) accept(ctx context.Context, res *wire.Result, read int64, took time.Duration) (err error) {
	size, count := 0, 0
	rows.ready = make([]Row, 0, min(res.RowCount, mostPage))
	for res.Next() {
		values := res.Row()
		for _, v := range values {
			size += len(v)
		}
		count++
		if rows.ready, err = rows.decoder.decode(rows.ready, values, read); err != nil {
			return err
		}
	}
	if err := res.Err(); err != nil {
		return err
	}
	if rows.repeats {
		rows.ready = slices.DeleteFunc(rows.ready, func(r Row) bool { return rows.r.t.Compare(&r, rows.last) <= 0 })
	}
	if len(rows.ready) > 0 {
		r := &rows.ready[len(rows.ready)-1]
		rows.last, rows.repeats = &Row{Token: r.Token, Key: r.Key, Clustering: r.Clustering, Statics: r.Statics}, false
	}
	if rows.state = res.PageState; rows.state == nil {
		rows.after, rows.ends = rows.end(), rows.ends[:len(rows.ends)-1]
	}
	rows.size.adapt(count, size, took)
	if rows.r.Paged != nil {
		rows.r.Paged(ctx, count, took)
	}
	if rows.r.Complete != nil {
		return rows.r.Complete(ctx, rows.ready)
	}
	return nil
}

// unreadable explains the failure of the smallest request.
func (rows *Rows) unreadable(err error) error {
	t := rows.r.t
	what := fmt.Sprintf("the partition with %s = %d", t.token(), rows.end())
	switch {
	case rows.partition != nil:
		what = "the partition " + t.RowName(&Row{Key: rows.partition.Key})
	case rows.width() > 1:
		what = fmt.Sprintf("the token range (%d, %d]", rows.after, rows.end())
	case rows.last != nil && rows.last.Token == rows.end():
		what = "the partition " + t.RowName(&Row{Key: rows.last.Key})
	}
	remedy := "The server's log has the reason. If it is \"Scanned over … tombstones\", that line names the key: " +
		"raise tombstone_failure_threshold there, or purge the tombstones with nodetool compact after gc_grace_seconds"
	if session.TimedOut(err) {
		remedy = "Lower the server's load, or raise its range_request_timeout"
	}
	return fmt.Errorf("cannot read %s, even one row at a time: %w. %s. Then run the command again. "+
		"An import of a snapshot has no such limit", what, err, remedy)
}
