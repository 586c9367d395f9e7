package distributed

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/feature"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file lets any node continue a query of one table from its paging state alone. PAGING.md has the design.

// errNeedsPositions ends the first attempt of a query that turns out to have a second page.
var errNeedsPositions = errors.New("the result requires positions")

const newSnapshot = "The node no longer had this result, and has continued it from a newer snapshot. No unchanged row " +
	"is missing or repeated, but the pages together may have parts of concurrent transactions"

// position follows the pageState of a sql.Paging. Its bytes, big-endian:
//
//	| checksum u64 | statement u64 | order u8 | read u32 | left i64 | times, 5 × i64 | the keys of the last row, as [bytes] |
//
// The checksum is the xxHash of all that follows it. It is no signature: the statement reads with its own rights.
type position struct {
	positionHead
	after []byte // sql.Position.After
}

type positionHead struct {
	Statement uint64 // see statementMark
	Order     sql.PageOrder
	Read      uint32 // task.number of the last row
	Left      int64

	// The times of the first page: those of terms, and query.clock.
	Seconds, Millis, Micros, Began, Clock int64
}

const checksumBytes = 8

// isAfterRow is false for nil, and before the first page.
func (p *position) isAfterRow() bool { return p != nil && len(p.after) > 0 }

func (p *position) append(dst []byte) []byte {
	body := append(eval.Must(binary.Append(nil, binary.BigEndian, p.positionHead)), p.after...)
	return append(binary.BigEndian.AppendUint64(dst, xxhash.Sum64(body)), body...)
}

// decodePosition returns nil for no bytes. The result shares nothing with b.
func decodePosition(b []byte) (_ *position, ok bool) {
	if len(b) < checksumBytes {
		return nil, len(b) == 0
	}
	p, body := &position{}, b[checksumBytes:]
	n, err := binary.Decode(body, binary.BigEndian, &p.positionHead)
	if err != nil || binary.BigEndian.Uint64(b) != xxhash.Sum64(body) || len(b) > exec.MaxPageState {
		return nil, false
	}
	p.after = bytes.Clone(body[n:])
	return p, p.isAfterRow() && p.Order <= sql.KeyedPages
}

// resumable returns nil unless a statement's paging states can have positions. Equal masked keys would be one position.
func resumable(st *sql.Statement, t *terms) *sql.Paging {
	rows := st.Paging()
	isMasked := func(c *schema.Column) bool { return c.Mask != nil }
	if rows == nil || t.Masked != nil && slices.ContainsFunc(rows.Scan.Table.Key(), isMasked) {
		return nil
	}
	return rows
}

// onePage ends a query that has begun without positions once it turns out to need them. The zero value never does.
type onePage struct {
	q    *query
	rows int // of the page; 0: the query goes on as it is
}

func newOnePage(params *exec.Params, q *query) onePage {
	// A transaction's result ends with it, and that of a PostgreSQL client with its connection.
	isBound := params.Buffer != nil || params.Draft != nil || q.plan.Settings != nil && q.plan.Settings.PID != 0
	if isBound || params.PageSize <= 0 || !q.exec.Has(feature.PagePositions) {
		return onePage{}
	}
	return onePage{q, params.PageSize}
}

// exceed says that the result has a second page.
func (o *onePage) exceed() {
	if o.rows > 0 && resumable(o.q.Statement, &o.q.terms) != nil {
		eval.Fail(errNeedsPositions)
	}
	o.rows = 0
}

// expect is exceed as soon as a scan has found more rows than the page holds, so that they are sorted only once.
func (o *onePage) expect(x *eval.Run, found int) {
	if o.rows == 0 || found <= o.rows {
		return
	}
	rows := resumable(o.q.Statement, &o.q.terms)
	if rows == nil {
		o.rows = 0
		return
	}
	offset, count := rows.Bounds(x)
	if (count < 0 || count > int64(o.rows)) && int64(found-o.rows) > offset {
		eval.Fail(errNeedsPositions)
	}
}

// paging follows the position of a query whose statement is a sql.Paged. A nil paging does nothing.
type paging struct {
	*sql.Paged
	q        *query
	at       position // after the rows that were passed
	pageRows int

	reading uint32         // the number of the task whose rows the operators have
	keys    []*eval.Vector // of the batch that is being given; valid until the next one
	passed  int            // rows of that batch
}

// begin replaces the query's statement by the one that continues at the position, or fails.
func (p *paging) begin(ctx context.Context) {
	q, at := p.q, &p.at
	rows := resumable(q.Statement, &q.terms)
	switch {
	case rows == nil, at.isAfterRow() && at.Statement != p.statementMark(rows):
		eval.Fail(errState)
	case at.isAfterRow():
		q.terms.Millis, q.terms.Micros, q.terms.Began, q.clock = at.Millis, at.Micros, at.Began, at.Clock
		if rows.OrdersByTTL() { // Otherwise the rows that have expired since are left out.
			q.terms.Seconds = at.Seconds
		}
	default:
		p.chooseFirstPosition(ctx, rows)
	}
	q.terms.Position = &sql.Position{Order: at.Order, After: at.after, Left: at.Left}
	p.Paged = rows.At(*q.terms.Position)
	q.Statement = p.Statement
}

func (p *paging) chooseFirstPosition(ctx context.Context, rows *sql.Paging) {
	q, at := p.q, &p.at
	x := q.newRun(ctx)
	defer x.Close()
	defer x.Pace.End()
	if rows.Scan.Past != nil {
		q.clock = q.exec.Cluster().Timestamp()
	}
	at.Order = rows.ChooseOrder(x)
	at.Statement = p.statementMark(rows)
	_, at.Left = rows.Bounds(x)
	at.Seconds, at.Millis, at.Micros, at.Began, at.Clock = q.terms.Seconds, q.terms.Millis, q.terms.Micros, q.terms.Began, q.clock
}

// statementMark is the same for runs in which a position means the same.
func (p *paging) statementMark(rows *sql.Paging) uint64 {
	q := p.q
	b := fmt.Appendf(nil, "%d %d %d %q %q", sql.Semantics, resultMark(q.plan), rows.Scan.Table.Storage, q.terms.Identity, q.Views)
	b = q.plan.Settings.Shared().AppendKey(b)
	for _, v := range q.terms.Values {
		b = types.AppendElement(b, v)
	}
	return xxhash.Sum64(rows.At(sql.Position{Order: p.at.Order}).AppendMeaning(b, q.terms.Masked != nil))
}

// withKeys adds the columns of a position to those of the result.
func (p *paging) withKeys(need eval.Set) eval.Set {
	if p == nil {
		return need
	}
	return need.Or(eval.ColumnsOf(p.Keys...))
}

// enter begins a batch of the result.
func (p *paging) enter(x *eval.Run, b *eval.Batch) {
	if p != nil {
		p.keys, p.passed = x.EvalAll(p.Keys, b), 0
	}
}

// pass moves the position behind the first n rows of the batch.
func (p *paging) pass(n int) {
	if p == nil || n == p.passed {
		return
	}
	p.at.after, p.at.Read = nil, p.reading
	for _, v := range p.keys {
		p.at.after = v.AppendElement(p.at.after, n-1)
	}
	if p.at.Left > 0 {
		p.at.Left -= int64(n - p.passed)
	}
	p.passed = n
}

// appendPosition appends the position to a paging state, unless the keys of the last row are too long.
func (p *paging) appendPosition(state []byte) []byte {
	if p == nil {
		return state
	}
	if whole := p.at.append(state); len(whole) <= exec.MaxPageState {
		return whole
	}
	return state
}

func (p *paging) isInStoredOrder() bool { return p != nil && p.at.Order != sql.SortedPages }

// scan is Scan for a query whose positions are places in the table. It ends each task before it takes the
// rows of the next.
func (p *paging) scan(x *eval.Run, node *sql.Scan, need eval.Set, yield func(*eval.Batch) bool) {
	todo, where := p.tasks(x, node)
	s := p.q.newScan(node, need, where)
	if p.Last != nil {
		todo = s.tasksAfter(todo)
	} else if where.ByToken {
		todo = p.q.gathered(node, todo)
	}
	describe := func(t *task) { t.Scan, t.Need = node.Number, need }
	give := func(t *task, o *outcome) bool {
		p.reading = uint32(t.number)
		return o.give(yield)
	}
	s.each(x, todo, describe, func(t *task, o *outcome) bool {
		rest := *t
		rest.After, rest.few = o.next, 0
		o.next = nil
		return give(t, o) && (rest.After == nil || s.each(x, []task{rest}, describe, give))
	})
}

// tasks is query.tasks for the order of the position, whatever this node would choose now.
func (p *paging) tasks(x *eval.Run, node *sql.Scan) ([]task, sql.Restriction) {
	p.q.warnings.add(node.CheckExpired(x))
	if p.at.Order == sql.RingPages {
		return ringScan{p.q, node}.tasks(x), sql.ByToken
	}
	keys := node.ByPrimaryKey(x)
	if keys == nil {
		eval.Fail(errState)
	}
	todo, where := p.q.lookupTasks(x, node, keys)
	for i := range todo {
		todo[i].number = i
	}
	return todo, where
}

// tasksAfter returns what is left of a scan's first tasks after the row of its paging state.
func (s *scan) tasksAfter(todo []task) []task {
	table, values := s.node.Table, make([][]byte, len(s.paging.Last))
	for i, v := range s.paging.Last {
		values[i] = append([]byte{}, v.Value(0)...) // SQL reads CQL's empty value as NULL.
	}
	n := len(table.PartitionKey)
	at := &row.Position{
		Key: eval.Must(table.AppendPartitionKey(nil, values[:n])), Clustering: eval.Must(table.AppendClustering([]byte{}, values[n:])),
	}
	at.Token = table.Token(at.Key)
	first := int(s.paging.at.Read)
	if s.paging.at.Order == sql.RingPages {
		first = slices.IndexFunc(todo, func(t task) bool { return t.Range.End >= at.Token })
	}
	if first < 0 || first >= len(todo) {
		eval.Fail(errState)
	}
	t := &todo[first]
	t.After, t.resumed = exec.PageStateAt(s.cql, table, t.values(), at, true), true
	if s.paging.pageRows > 0 {
		t.few = s.paging.pageRows + 1
	}
	return todo[first:]
}

// values returns the bind parameters of the task's CQL.
func (t *task) values() [][]byte {
	if t.key == nil {
		return bounds(t.Range)
	}
	return t.key
}
