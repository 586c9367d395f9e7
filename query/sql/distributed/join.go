package distributed

import (
	"errors"
	"slices"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// A task gives up a join that is larger than this, and the asked node streams it.
var (
	// maxJoinedBytes bounds the joined rows.
	maxJoinedBytes = sizes.Vary("distributed.maxJoinedBytes", 8<<20, 256)
	// maxPairs bounds the pairs of rows that a task tries, because it keeps other queries' tasks waiting.
	maxPairs = sizes.Vary("distributed.maxPairs", 2<<20, 4)
	// maxBesidePages bounds the pages of each table beside the leading one.
	maxBesidePages = sizes.Vary("distributed.maxBesidePages", 16, 2)
)

var errTooLarge = errors.New("the joined rows of one page are too large for one response")

// joinID names one run of a join. It is random.
type joinID [16]byte

// joinTask says what a task's page is joined with: the small inputs that go by ID, and the rows of the page's tokens in the tables that lie beside it.
type joinTask struct {
	ID     joinID
	Number int // in Statement.Joins
	Need   eval.Set
	Beside []part
	// Streams is the place in Beside, from 1, of the table that is expected to give the most rows; 0: the leading one is.
	Streams int
}

// part is where a scan goes on, within a task's range.
type part struct {
	Scan   int
	Need   eval.Set
	After  []byte
	Sieves []eval.Sieve
}

// from gives the join of the next task.
func (t *joinTask) from(after [][]byte) *joinTask {
	if t == nil {
		return nil
	}
	next := *t
	next.Beside = slices.Clone(t.Beside)
	for i := range next.Beside {
		next.Beside[i].After = after[i]
	}
	return &next
}

// join is a sql.Join that runs page by page.
type join struct {
	*query
	node  *sql.Join
	small []operators.Node // for each input; nil: it is read by the task
	move  *move            // on the asked node; else nil
}

// whole runs a task here, and gives all its rows or none.
func (j *join) whole(x *eval.Run, t *task) outcome {
	p := &pages{join: j, task: t, most: maxBesidePages, get: func(s *scan, t *task) page { return s.page(x.Ctx, t) }}
	x.MaxPairs = maxPairs
	var batches []*eval.Batch
	err := func() (err error) {
		defer eval.Catch(&err)
		bytes := 0
		for b := range p.rows(x) {
			if batches, bytes = append(batches, b), bytes+b.Bytes(); bytes > maxJoinedBytes {
				return errTooLarge
			}
		}
		return nil
	}()
	for _, bound := range []error{errTooLarge, eval.ErrPairs, eval.ErrMemory, eval.ErrBusy, eval.ErrSpill} {
		if errors.Is(err, bound) {
			return outcome{}
		}
	}
	eval.Check(err)
	p.batches, p.joined = batches, true
	return p.outcome
}

// streamed runs a task on the asked node, with pages as any scan gets them, and notes in o how it goes on. It reports whether more rows are wanted.
func (j *join) streamed(of *eval.Run, t *task, o *outcome, yield func(*eval.Batch) bool) bool {
	x := j.newRun(of.Ctx)
	x.Pace = of.Pace
	defer x.Close()
	p := &pages{join: j, task: t, most: -1, get: func(s *scan, t *task) page {
		plain := *t
		plain.Join, plain.Into = nil, nil
		var got outcome
		x.Pace.Wait(func() { got = s.anywhere(x.Ctx, &plain) })
		s.known.Add(1)
		s.count(got)
		return page{outcome: got, rows: func([]eval.Sieve) operators.Node {
			all := &operators.Union{Columns: t.Need}
			for _, b := range got.batches {
				all.Inputs = append(all.Inputs, &operators.Constants{Batch: b})
			}
			return all
		}}
	}}
	for b := range p.rows(x) {
		if !yield(b) {
			return false
		}
	}
	*o = p.outcome
	return true
}

// pages is the sql.Source of one task of a join. Its tables are the task's page, and of the others at least the rows with that page's tokens.
type pages struct {
	*join
	outcome
	task    *task
	get     func(*scan, *task) page
	most    int // pages of each table beside the leading one; -1: any number
	leading page
}

func (p *pages) rows(x *eval.Run) eval.Rows {
	t, lead := p.task, p.Scans[p.task.Scan]
	p.leading = p.get(p.newScan(lead, t.Need, sql.ByToken), t)
	p.outcome = outcome{next: p.leading.next, read: p.leading.read, cached: p.leading.cached}
	for _, other := range t.Join.Beside {
		p.beside = append(p.beside, other.After)
	}
	x.Pace.Rest()
	x.Source = struct{ sql.Source }{p} // and no sql.Cluster: it has no other rows to seek
	streams := lead
	if i := t.Join.Streams; i > 0 && i <= len(t.Join.Beside) {
		streams = p.Scans[t.Join.Beside[i-1].Scan]
	}
	return operators.RowsOf(x, p.node.Page(p.small, slices.Index(p.node.Scans, streams)), t.Join.Need)
}

// Scan implements sql.Source.
func (p *pages) Scan(x *eval.Run, node *sql.Scan, need eval.Set, yield func(*eval.Batch) bool) {
	if node.Number == p.task.Scan {
		eval.Check(covers(p.task.Need, need))
		operators.RowsOf(x, p.leading.rows(slices.Concat(operators.SievesFor(x, node), p.task.Sieves)), need)(yield)
		return
	}
	i := slices.IndexFunc(p.task.Join.Beside, func(other part) bool { return other.Scan == node.Number })
	if i < 0 {
		eval.Fail(errTask)
	}
	other := p.task.Join.Beside[i]
	eval.Check(covers(other.Need, need))
	s, t := p.newScan(node, other.Need, sql.ByToken), &task{Scan: other.Scan, Need: other.Need, Range: p.task.Range, After: other.After, Sieves: other.Sieves}
	last, cut := exec.TokenOf(p.next) // the leading page's; the next begins there, maybe within a partition
	for n := 0; n != p.most; n++ {
		got := p.get(s, t)
		p.read += got.read
		rows := got.rows(slices.Concat(operators.SievesFor(x, node), t.Sieves))
		if k, cached := rows.(*operators.Block); cached {
			p.narrow(k, node)
		}
		for b := range operators.RowsOf(x, rows, need) {
			if !yield(b) {
				return
			}
		}
		reached, known := exec.TokenOf(got.next)
		if got.next == nil || cut && known && reached > last {
			return
		}
		if t.After = got.next; cut && known && reached < last {
			p.beside[i] = got.next
		}
	}
	eval.Fail(errTooLarge)
}

// narrow leaves of a block beside the leading page the rows with that page's tokens. The table has fewer rows for each
// token, so several tasks read the same block.
func (p *pages) narrow(k *operators.Block, node *sql.Scan) {
	key := node.KeyColumn()
	first, cutBelow := exec.TokenOf(p.task.After)
	last, cutAbove := exec.TokenOf(p.next)
	if key == nil || k.Columns[key.Index] == nil || !cutBelow && !cutAbove || !fault.ZoneMaps.Take() {
		return
	}
	k.Narrow(key.Index, func(v *eval.Vector) int {
		stored := v.Value(0)
		if len(stored) == 0 && node.Table.AllowsEmptyKey() {
			stored = eval.Must(node.Table.PartitionKeyOf([][]byte{{}}))
		}
		switch token := vnodes.PartitionToken(stored); {
		case cutBelow && token < first:
			return -1
		case cutAbove && token > last:
			return 1
		}
		return 0
	})
}

func covers(read, need eval.Set) error {
	if !need.In(read) {
		return errTask
	}
	return nil
}
