package purge

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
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
}

// report answers it.
type report struct {
	Life   uint64
	Off    bool
	Free   uint64 // bytes of its disk
	Tables []tableReport

	byTable map[row.StorageID]tableReport
	err     error // why there is none
}

type tableReport struct {
	Table   row.StorageID
	Census  storage.Census
	Disk    uint64 // bytes
	Counted int64  // when; 0: not yet
	Swept   uint64 // the Horizon.Epoch of that sweep
	Limit   int64  // account.limit
	Marked  bool   // which clients' old timestamps hold down
	Watched bool   // for a whole grace
	Done    bool   // its part of the raise
	Problem string // why not, or why the sweep failed
}

// ask puts a question to all members, and gives their reports in their order. An error names those that gave none.
func (p *Purger) ask(ctx context.Context, st *metalog.State, q question) ([]report, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	q.Epoch, q.Ring = st.Epoch, st.RingEpoch
	body, reports := encode(messageVersion, &q), make([]report, len(st.Members))
	var all sync.WaitGroup
	for i := range st.Members {
		switch m, r := &st.Members[i].Node, &reports[i]; {
		case m.ID == p.Self:
			*r = p.answer(ctx, p.Node.Peer(m), &q)
		case !p.Node.Alive(m.ID):
			r.err = errors.New("the node is down: start, replace or remove it")
		default:
			all.Add(1)
			p.Transport.Send(&rpc.Call{To: p.Node.Peer(m), Verb: rpc.VerbPurge, Body: body, Timeout: askTimeout, Done: func(body []byte, err error) {
				defer all.Done()
				if re := (*rpc.RemoteError)(nil); errors.As(err, &re) && (re.Code == rpc.CodeNoHandler || re.Code == rpc.CodeInvalid) {
					err = errors.New("the node runs an older release")
				}
				if r.err = err; err == nil {
					r.err = decode(messageVersion, body, r)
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
			if err := decode(messageVersion, in.Body, &q); err != nil {
				if errors.Is(err, row.ErrVersion) {
					err = errors.New("tombstone purging is paused until all nodes run the same release")
				}
				in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: err.Error()})
				continue
			}
			until, cancel := context.WithDeadline(ctx, in.Deadline)
			r := p.answer(until, in.From, &q)
			cancel()
			in.Reply(encode(messageVersion, &r), r.err)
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
	for i := 0; q.Sizes && i < len(r.Tables); i++ {
		r.Tables[i].Disk, r.Free = p.Node.OnDisk(r.Tables[i].Table)
	}
	if q.Witness {
		r.err = p.store()
	}
	if len(q.Raises) > 0 {
		p.Wake()
	}
	return r
}

// report takes what a question asks for as the tables' goals, and tells how they stand.
func (p *Purger) report(st *metalog.State, q *question) report {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, raise := range q.Raises {
		t := p.mu.tables[raise.Table]
		if t == nil {
			continue
		}
		if t.aim(goal{raise, q.Ring, q.Lives}); q.Witness && t.done && t.goal.agrees() {
			a := p.mu.ledger[raise.Table]
			a.Witnessed, a.Round = max(a.Witnessed, raise.To), max(a.Round, raise.From.Changed)
			p.mu.dirty = true
		}
	}
	r, now := report{Life: p.Life, Off: p.Off}, p.now()
	for _, s := range tablesOf(st) {
		if t, a := p.mu.tables[s.Storage], p.mu.ledger[s.Storage]; t != nil {
			limit := a.limit(now, p.grace(s))
			r.Tables = append(r.Tables, tableReport{Table: s.Storage, Census: t.census, Counted: t.counted, Swept: t.swept, Limit: limit, Marked: len(a.Marks) > 0,
				Watched: now-a.Since >= p.grace(s), Done: t.done, Problem: t.problem})
		}
	}
	return r
}
