package purge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// askTimeout bounds a question: more than the requests take that its answer waits for.
const askTimeout = 15 * time.Second

// question is VerbPurge's body. It is answered once Epoch is applied and drained (Node.Drain).
type question struct {
	Epoch uint64
	Ring  uint64
	Lives []uint64 // of the ring's members, in their order, each of which has drained Epoch
	// Raises are about to be proposed: do your part. With Witness all have done it, and are to note that durably.
	Raises  []metalog.Raise
	Witness bool
	Sizes   bool // on disk are asked for

	More moreQuestion `msgpack:"-"`
}

// moreQuestion follows a question as a second msgpack value.
type moreQuestion struct {
	Tokens []row.Spans[bool] // of each raise
	Absent []vnodes.HostID   // the members that are not asked
}

func (q *question) encode() []byte {
	more := q.More
	for _, raise := range q.Raises {
		more.Tokens = append(more.Tokens, raise.Tokens)
	}
	return encode(messageVersion, q, &more)
}

func (q *question) decode(body []byte) error {
	if err := decode(messageVersion, body, q, &q.More); err != nil {
		return err
	}
	if len(q.More.Tokens) != len(q.Raises) {
		return fmt.Errorf("purge: a question has %d raises, and the tokens of %d", len(q.Raises), len(q.More.Tokens))
	}
	for i := range q.Raises {
		q.Raises[i].Tokens = q.More.Tokens[i]
	}
	return nil
}

// report answers a question.
type report struct {
	Life   uint64
	Off    bool
	Free   uint64 // bytes of its disk
	Tables []tableReport
	More   moreReport `msgpack:"-"`
	// Unflushed has the tables' bytes in memtables, if sizes were asked for. It follows More as a third value.
	Unflushed map[row.StorageID]uint64 `msgpack:"-"`

	byTable map[row.StorageID]tableReport
	err     error // why there is none
}

// moreReport follows a report as moreQuestion follows a question.
type moreReport struct {
	CleanedUp      bool // under the question's ring
	HintWindow     time.Duration
	OlderHintsGone bool   // than that ring
	Delivered      uint64 // as in metalog.Clearance
	Deferred       []row.StorageID
	Marks          map[row.StorageID]marksReport // of the tables that are Marked
	Full           bool                          // its disk refuses writes
}

// marksReport says where a tableReport's Limit applies, and what the limit is at the other tokens.
type marksReport struct {
	Tokens    row.Spans[bool]
	Elsewhere int64
}

func (r *report) marksOf(id row.StorageID) marksReport {
	if marks, ok := r.More.Marks[id]; ok {
		return marks
	}
	return marksReport{row.OneSpan(true), r.byTable[id].Limit}
}

type tableReport struct {
	Table   row.StorageID
	Census  storeapi.Census
	Disk    uint64 // bytes
	Counted int64  // when; 0: not yet
	Swept   uint64 // the Horizon.Epoch of that sweep
	Limit   int64  // account.limit
	Marked  bool   // which clients' old timestamps hold down
	Watched bool   // for a whole grace
	Done    bool   // its part of the raise
	Problem string // why not, or why the sweep failed
}

// ask puts a question to all members but the absent, and gives their reports in their order. An error names those that gave none.
func (p *Purger) ask(ctx context.Context, st *metalog.State, q question) ([]report, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	q.Epoch, q.Ring = st.Epoch, st.RingEpoch
	body, reports := q.encode(), make([]report, len(st.Members))
	var all sync.WaitGroup
	for i := range st.Members {
		switch m, r := &st.Members[i].Node, &reports[i]; {
		case slices.Contains(q.More.Absent, m.ID):
		case m.ID == p.Self:
			*r = p.answer(ctx, p.Node.Peer(m), &q)
		case !p.Node.Alive(m.ID):
			r.err = errors.New("the node is down: start, replace or remove it")
		default:
			all.Add(1)
			p.Transport.Send(&rpc.Call{To: p.Node.Peer(m), Verb: rpc.VerbPurge, Body: body, Timeout: askTimeout, Done: func(body []byte, err error) {
				defer all.Done()
				if r.err = err; err == nil {
					r.err = decode(messageVersion, body, r, &r.More, &r.Unflushed)
				}
			}})
		}
	}
	all.Wait()
	var failed []error
	for i := range reports {
		r := &reports[i]
		r.byTable = make(map[row.StorageID]tableReport, len(r.Tables))
		for _, t := range r.Tables {
			r.byTable[t.Table] = t
		}
		if r.Off {
			r.err = errors.New("the node runs with the setting purge: off")
		}
		if r.err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", st.Members[i].Address, r.err))
		}
	}
	return reports, errors.Join(failed...)
}

// serve answers others' questions, one after the other.
func (p *Purger) serve(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case in := <-p.asked:
			var q question
			if err := q.decode(in.Body); err != nil {
				in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: err.Error()})
				continue
			}
			until, cancel := context.WithDeadline(ctx, in.Deadline)
			r := p.answer(until, in.From, &q)
			cancel()
			in.Reply(encode(messageVersion, &r, &r.More, r.Unflushed), r.err)
		}
	}
}

func (p *Purger) answer(ctx context.Context, from rpc.Peer, q *question) report {
	if err := p.Node.Drain(ctx, from, q.Epoch); err != nil {
		return report{err: err}
	}
	st := p.Log.State()
	p.watch(st)
	r := p.report(st, q)
	if !q.Sizes && len(q.Raises) == 0 {
		if err := p.confirm(st, q.Ring, &r.More); err != nil {
			return report{err: err}
		}
	}
	r.More.HintWindow, r.More.Deferred = p.Node.HintWindow(), p.deferred.list()
	if q.Sizes {
		r.Unflushed = map[row.StorageID]uint64{}
		for i := range r.Tables {
			t := &r.Tables[i]
			t.Disk, r.Unflushed[t.Table], r.Free = p.Node.OnDisk(t.Table)
		}
	}
	if q.Witness {
		r.err = p.store()
	}
	if len(q.Raises) > 0 {
		p.Wake()
	}
	return r
}

// confirm adds to a report what this node's clearance is made of. It also records the tables in the batch log, whose
// batches may be older than announcements.
func (p *Purger) confirm(st *metalog.State, ring uint64, r *moreReport) error {
	r.OlderHintsGone = p.olderHintsGone(ring)
	r.CleanedUp = p.Node.CleanedUp(ring) // first, so that the batches of earlier rings are in the batch logs
	tables, err := p.Node.Batched()
	if err != nil {
		return err
	}
	r.Delivered = p.delivered(st, tables)
	return p.deferred.add(p.System, st, tables)
}

// takeGoals makes a question's raises the goals of their tables, and witnesses those that are reached. REQUIRES: mu.
func (p *Purger) takeGoals(st *metalog.State, q *question) {
	byTable := map[row.StorageID][]metalog.Raise{}
	for _, raise := range q.Raises {
		byTable[raise.Table] = append(byTable[raise.Table], raise)
	}
	for id, raises := range byTable {
		t, a := p.mu.tables[id], p.mu.ledger[id]
		if t == nil {
			continue
		}
		t.aim(goal{raises, q.Ring, q.Lives, q.More.Absent, st.Turns[id]})
		for _, raise := range raises {
			if q.Witness && t.done && raise.Agrees() {
				a.Witnessed = max(a.Witnessed, raise.To)
				a.Round = max(a.Round, raise.From.Changed, q.Epoch) // the spans of one close may be agreed at different times
				p.mu.dirty = true
			}
		}
	}
}

// report takes what a question asks for as the tables' goals, and tells how they stand.
func (p *Purger) report(st *metalog.State, q *question) report {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.takeGoals(st, q)
	r, now := report{Life: p.Life, Off: p.Off}, p.now()
	r.More = moreReport{Marks: map[row.StorageID]marksReport{}, Full: p.Node.Full()}
	for _, s := range tablesOf(st) {
		if t, a := p.mu.tables[s.Storage], p.mu.ledger[s.Storage]; t != nil {
			limit := a.limit(now, p.grace(s))
			if len(a.Marks) > 0 {
				r.More.Marks[s.Storage] = marksReport{a.marked(), now - p.grace(s)}
			}
			r.Tables = append(r.Tables, tableReport{Table: s.Storage, Census: t.census, Counted: t.counted, Swept: t.swept, Limit: limit, Marked: len(a.Marks) > 0,
				Watched: now-a.Since >= p.grace(s), Done: t.done, Problem: t.problem})
		}
	}
	return r
}
