package distributed

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

const (
	maxPartitions = 256
	maxParts      = 32 // of one shuffle at a time on one node
	// A partition with more than heavyFactor times the mean of the rows has a heavy key.
	heavyFactor = 2
	// A part may give maxGrowth times the rows that its stage reads, shared among the parts, and growthSlack more.
	// A join that gives more is better streamed by the coordinator, whose client may not want all of it.
	maxGrowth   = 16
	growthSlack = 1 << 20
)

var partitionRows = sizes.Vary("distributed.partitionRows", 250_000, 16) // that a partition should have at most

var errMiscounted = errors.New("the nodes do not have the rows that their tasks reported")

// attempt is one run of a shuffle, as its coordinator sees it.
type attempt struct {
	*query
	of      *sql.Shuffle
	id      joinID
	ctx     context.Context // ends with the first failure
	fail    context.CancelCauseFunc
	asked   []*vnodes.Node
	members []member // this node first
	renewer sync.WaitGroup

	partitions int
	filling    *target      // the stream that tasks add to now
	reported   atomic.Int64 // rows that were added to the current stream

	stages, parts, heavy, shuffledRows, shuffledBytes int
	spilled                                           int64
}

type member struct {
	*vnodes.Node
	cores int
}

// written is a sealed stream.
type written struct {
	*target
	sizes [][]operators.Size // by member, then by partition
	rows  int
}

func (q *query) newAttempt(x *eval.Run, s *sql.Shuffle) *attempt {
	a := &attempt{query: q, of: s}
	_, _ = rand.Read(a.id[:]) // it never fails
	a.ctx, a.fail = context.WithCancelCause(x.Ctx)
	return a
}

// together calls f for 0 to n-1 at the same time. A failure ends the attempt.
func (a *attempt) together(n int, f func(i int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { a.try(func() { f(i) }) })
	}
	all.Wait()
}

// try calls f, and ends the attempt if that fails.
func (a *attempt) try(f func()) {
	if err := a.guard(f); err != nil {
		a.fail(err)
	}
}

// open finds the members. A node that refuses, as an older one does, takes no part: its tasks return their rows.
func (a *attempt) open() {
	a.asked = a.candidates()
	all := make([]member, len(a.asked))
	a.together(len(all), func(i int) {
		if reply, err := a.askMember(a.ctx, a.asked[i], &shuffleRequest{ID: a.id, Open: true}); err == nil {
			all[i] = member{a.asked[i], min(max(reply.Cores, 1), maxParts)}
		}
	})
	if len(all) == 0 || all[0].Node == nil {
		return
	}
	a.members = slices.DeleteFunc(all, func(m member) bool { return m.Node == nil })
	a.renewer.Go(func() { a.together(len(a.members), a.renew) })
}

// renew keeps a member's lease, and notices when the member is lost.
func (a *attempt) renew(i int) {
	tick := time.NewTicker(renewEvery)
	defer tick.Stop()
	for {
		select {
		case <-a.ctx.Done():
			return
		case <-tick.C:
			a.must(i, &shuffleRequest{})
		}
	}
}

// must asks a member, and fails unless all is well there.
func (a *attempt) must(i int, req *shuffleRequest) *shuffleAnswer {
	req.ID = a.id
	reply, err := a.askMember(a.ctx, a.members[i].Node, req)
	if err == nil && reply.Failure != "" {
		err = errors.New(reply.Failure)
	}
	if err != nil {
		eval.Failf("node %s: %w", a.members[i].Address, err)
	}
	return reply
}

// dropLost excludes the members that no longer answer from the query, and reports whether there are any.
func (a *attempt) dropLost(ctx context.Context) bool {
	var lost atomic.Bool
	a.together(len(a.members)-1, func(i int) {
		n := a.members[i+1].Node
		if _, err := a.askMember(ctx, n, &shuffleRequest{ID: a.id}); err != nil {
			a.failed.Store(n.ID, true)
			lost.Store(true)
		}
	})
	return lost.Load()
}

// close frees the members. One that doesn't hear of it waits for the end of its lease.
func (a *attempt) close() {
	a.fail(context.Canceled)
	a.renewer.Wait()
	a.leases.end(a.id)
	body, _ := msgpack.Marshal(&request{Forget: &a.id}) // it is plain data
	for _, n := range a.asked {
		if n.ID != a.Self {
			a.Transport.Send(&rpc.Call{
				To: a.Cluster.Peer(n), Verb: rpc.VerbSQL, Body: slices.Clone(body), Timeout: taskTimeout, Done: func([]byte, error) {},
			})
		}
	}
}

// run returns the operator's rows, or why the attempt has failed. An error of an input is that of the query.
func (a *attempt) run(x *eval.Run, stages []sql.Stage, rows float64, need eval.Set, inputs []operators.Input) (eval.Rows, error) {
	a.partitions, a.stages = min(max(2*a.cores(), int(rows/float64(partitionRows))), maxPartitions), len(stages)
	var result *written
	for n, stage := range stages {
		var from []*written
		var have eval.Set
		for place, i := range stage.Inputs {
			in := result
			if i >= 0 {
				into := a.target(i, a.of.Carried(i, need), stage, place)
				a.fill(x, into, inputs[i].Stream)
				in = a.seal(x, into)
			}
			from, have = append(from, in), have.Or(in.Columns)
		}
		into := a.target(len(inputs)+n, need, sql.Stage{}, 0)
		if n+1 < len(stages) {
			into = a.target(len(inputs)+n, a.of.CarriedOn(have, need), stages[n+1], 0)
		}
		if a.ctx.Err() == nil {
			x.Pace.Wait(func() { a.compute(a.partsOf(from, len(stage.Keys), into, n+1 == len(stages))) })
		}
		result = a.seal(x, into)
	}
	return a.collect(x, result)
}

func (a *attempt) cores() (n int) {
	for _, m := range a.members {
		n += m.cores
	}
	return n
}

// target describes a stream that a stage reads as its input at some place.
func (a *attempt) target(stream int, columns eval.Set, stage sql.Stage, place int) *target {
	t := &target{ID: a.id, Shuffle: a.of.Number, Stream: stream, Columns: columns, Partitions: 1}
	if place < len(stage.Keys) {
		t.Keys, t.Partitions = stage.Keys[place], a.partitions
	}
	return t
}

// fill has the further tasks of an input keep their rows, and keeps here those that reach the coordinator.
func (a *attempt) fill(x *eval.Run, into *target, rows eval.Rows) {
	if a.ctx.Err() != nil {
		return
	}
	if f := a.flows[a.of.Paged(into.Stream)]; f != nil {
		a.filling, f.into = into, a
	}
	own := a.newRun(a.ctx) // a failure would leave x unfit to go on
	own.Pace = x.Pace
	defer own.Close()
	for b := range rows {
		a.try(func() {
			a.leases.must(a.id).store.Add(own, into.Stream, into.Partitions, b, into.Columns, into.keys(a.of))
			a.reported.Add(int64(b.N))
		})
		if a.ctx.Err() != nil {
			return
		}
	}
}

// seal ends a stream on all members (S2). The sizes are valid only if the attempt has not failed.
func (a *attempt) seal(x *eval.Run, t *target) *written {
	w, spilled := &written{target: t, sizes: make([][]operators.Size, len(a.members))}, atomic.Int64{}
	if a.ctx.Err() != nil {
		return w
	}
	x.Pace.Wait(func() {
		a.together(len(a.members), func(i int) {
			reply := a.must(i, &shuffleRequest{Seal: t})
			if len(reply.Sizes) != t.Partitions {
				eval.Fail(errMiscounted)
			}
			w.sizes[i] = reply.Sizes
			spilled.Add(reply.Spilled)
		})
	})
	for _, size := range slices.Concat(w.sizes...) {
		w.rows += size.Rows
		a.shuffledBytes += size.Bytes
	}
	if a.shuffledRows, a.spilled = a.shuffledRows+w.rows, spilled.Load(); int64(w.rows) != a.reported.Swap(0) {
		a.fail(errMiscounted)
	}
	return w
}

// source says where the chunks of a partition are.
func (a *attempt) source(w *written, partition int) source {
	s := source{Stream: w.Stream, Partition: partition, Columns: w.Columns}
	for i, sizes := range w.sizes {
		if size := sizes[partition]; size.Chunks > 0 {
			s.Spans = append(s.Spans, span{Node: a.members[i].ID, To: size.Chunks})
			s.size = operators.Size{Rows: s.size.Rows + size.Rows, Bytes: s.size.Bytes + size.Bytes, Chunks: s.size.Chunks + size.Chunks}
		}
	}
	return s
}

// partsOf makes the parts of a stage, the largest first. The first keyed inputs are partitioned.
func (a *attempt) partsOf(from []*written, keyed int, into *target, last bool) (parts []*shufflePart) {
	rows := 0
	for _, w := range from[:keyed] {
		rows += w.rows
	}
	mean := rows/a.partitions + 1
	for partition := range a.partitions {
		p := &shufflePart{Into: into, Last: last, MaxRows: maxGrowth*mean + growthSlack}
		for place, w := range from {
			p.Sources = append(p.Sources, a.source(w, min(partition, w.Partitions-1)))
			if place < keyed && p.Sources[place].size.Rows > p.Sources[p.Largest].size.Rows {
				p.Largest = place
			}
		}
		size := p.Sources[p.Largest].size
		p.MaxRows += size.Rows
		switch {
		case size.Rows == 0:
		case size.Rows > heavyFactor*mean && size.Chunks > 1 && a.of.Divisible(p.Largest):
			a.heavy++
			parts = append(parts, p.divide(min(size.Chunks, size.Rows/mean))...)
		default:
			parts = append(parts, p)
		}
	}
	slices.SortStableFunc(parts, func(p, o *shufflePart) int { return cmp.Compare(o.bytes(), p.bytes()) })
	return parts
}

// divide shares the chunks of the largest source among n parts, each of which reads all of the other sources.
func (p *shufflePart) divide(n int) (parts []*shufflePart) {
	whole := p.Sources[p.Largest]
	for i := range n {
		piece := whole
		piece.Spans, piece.size.Bytes = nil, whole.size.Bytes/n
		from, to := i*whole.size.Chunks/n, (i+1)*whole.size.Chunks/n
		for _, s := range whole.Spans {
			if cut := (span{s.Node, max(from, 0), min(to, s.To)}); cut.From < cut.To {
				piece.Spans = append(piece.Spans, cut)
			}
			from, to = from-s.To, to-s.To
		}
		part := *p
		part.Sources = slices.Clone(p.Sources)
		part.Sources[p.Largest] = piece
		parts = append(parts, &part)
	}
	return parts
}

func (p *shufflePart) bytes() (n int) {
	for _, s := range p.Sources {
		n += s.size.Bytes
	}
	return n
}

// compute runs parts, one on each core of each member. A core that is done takes the next.
func (a *attempt) compute(parts []*shufflePart) {
	a.parts += len(parts)
	if len(parts) == 0 {
		return
	}
	// Each part may take the memory of a query. Hashed rows take several times their encoded size, and a part spills
	// at about a quarter of that memory.
	most := max(2, int(a.Pool.Query/8)/(parts[len(parts)/2].bytes()+1))
	var cores []int // the member of each
	for core := range min(most, maxParts) {
		for i, m := range a.members {
			if core < m.cores {
				cores = append(cores, i)
			}
		}
	}
	var taken atomic.Int64
	a.together(min(len(cores), len(parts)), func(core int) {
		for n := core; n < len(parts) && a.ctx.Err() == nil; n = len(cores) + int(taken.Add(1)) - 1 {
			a.reported.Add(int64(a.must(cores[core], &shuffleRequest{Part: parts[n]}).Rows))
		}
	})
}

// collect brings the result to the coordinator, so that no failure can come between its rows (S1).
func (a *attempt) collect(x *eval.Run, result *written) (eval.Rows, error) {
	if a.ctx.Err() != nil {
		return nil, context.Cause(a.ctx)
	}
	store, from := operators.NewStore(x.Ctx, a.Pool), a.source(result, 0)
	closed := context.AfterFunc(x.Ctx, store.Close) // the query may end before it asks for the rows
	x.Pace.Wait(func() {
		a.together(len(from.Spans), func(i int) {
			for s := from.Spans[i]; s.From < s.To; {
				store.AddChunks(0, a.readSpan(a.ctx, a.id, from, &s))
			}
		})
	})
	if a.ctx.Err() != nil {
		closed()
		store.Close()
		return nil, context.Cause(a.ctx)
	}
	return func(yield func(*eval.Batch) bool) {
		defer store.Close()
		defer closed()
		for at, end := 0, store.Seal(0, 1)[0].Chunks; at < end; at++ {
			if !a.giveChunks(store.Read(0, 0, at, end, 1), result.Columns, yield) {
				return
			}
		}
	}, nil
}

func (a *attempt) summary() string {
	return fmt.Sprintf("%d nodes, %d stages, %d parts, %d heavy partitions divided, %d rows, %d KiB, %d KiB spilled",
		len(a.members), a.stages, a.parts, a.heavy, a.shuffledRows, a.shuffledBytes>>10, a.spilled>>10)
}
