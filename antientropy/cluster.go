package antientropy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/clock"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// What VerbRepairRun asks for. Only append to this list: it is on the wire.
const (
	runBegin uint8 = iota + 1
	runAsk
	runCancel
	_ // reserved
	runAudit
	runStatuses
)

const (
	runVersion = 1
	// runTimeout bounds one question; askEvery is how often a job's progress is asked for, and asksLost how many answers in a row may be missing.
	runTimeout = 5 * time.Second
	askEvery   = 250 * time.Millisecond
	asksLost   = 3
	// maxDown bounds the hosts of a request.
	maxDown = 1 << 14
)

// recordsPage bounds the records of an answer.
var recordsPage = sizes.Vary("antientropy.recordsPage", 8192, 32)

// runRequest is VerbRepairRun's body: a positional msgpack envelope.
type runRequest struct {
	_msgpack struct{} `msgpack:",as_array"` //nolint:unused // how the package is told
	Version  uint8
	Op       uint8
	Job      [16]byte
	Needs    uint64 // as in stream.Request
	Ring     uint64
	Table    row.StorageID
	Verify   bool
	Down     []vnodes.HostID // those whose ranges others drive
	After    int             // records: how many to leave out
}

// runReply answers it.
type runReply struct {
	_msgpack struct{} `msgpack:",as_array"` //nolint:unused // how the package is told
	Version  uint8
	Progress Progress
	Records  [][]byte
	More     bool // there are more records
}

// handleRun answers VerbRepairRun.
func (r *Repairer) handleRun(in *rpc.Inbound) {
	var q runRequest
	err := msgpack.Unmarshal(in.Body, &q)
	if err == nil && q.Version != runVersion {
		err = fmt.Errorf("message version %d, expected %d: mixed nodedb versions?", q.Version, runVersion)
	}
	if err == nil && (len(q.Down) > maxDown || q.After < 0) {
		err = fmt.Errorf("%d hosts, %d records", len(q.Down), q.After)
	}
	if err != nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "repair: " + err.Error()})
		return
	}
	if (q.Op == runBegin || q.Op == runAudit) && r.View().Epoch < q.Needs {
		ctx, cancel := context.WithDeadline(context.Background(), in.Deadline)
		r.Await(ctx, in.From, q.Needs, func(err error) {
			cancel()
			if err != nil {
				in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeStale, Message: "the node lacks metadata: " + err.Error(), Epoch: r.View().Epoch})
				return
			}
			r.answerRun(in, &q)
		})
		return
	}
	r.answerRun(in, &q)
}

func (r *Repairer) answerRun(in *rpc.Inbound, q *runRequest) {
	reply, err := r.run(q)
	if err != nil {
		in.Reply(nil, err)
		return
	}
	reply.Version = runVersion
	body, err := msgpack.Marshal(reply)
	in.Reply(body, err)
}

// run does what VerbRepairRun asks for, for this node or another.
func (r *Repairer) run(q *runRequest) (*runReply, error) {
	switch q.Op {
	case runBegin:
		if epoch := r.View().Ring.Epoch(); epoch != q.Ring {
			return nil, &rpc.RemoteError{Code: rpc.CodeNotOwner, Message: fmt.Sprintf("this node has the ring of epoch %d", epoch), Epoch: r.View().Epoch}
		}
		return &runReply{}, r.begin(q.Job, q.Table, q.Verify, q.Down)
	case runAudit:
		return &runReply{}, r.startJob(q.Job, 0, func(ctx context.Context, j *job) { r.audit(ctx, j, q.Table, q.Verify) })
	case runAsk, runCancel:
		r.jobs.mu.Lock()
		j := r.jobs.byID[q.Job]
		if q.Op == runCancel && j != nil {
			j.cancel()
			delete(r.jobs.byID, q.Job)
		}
		r.jobs.mu.Unlock()
		if j == nil {
			return nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "this node does not know the repair; " +
				"it may have been restarted"}
		}
		j.mu.Lock()
		defer j.mu.Unlock()
		j.mu.asked = time.Now()
		p := j.mu.progress
		p.Differences, p.Problems = slices.Clone(p.Differences), slices.Clone(p.Problems)
		if !p.Ended {
			p.Differences = nil // many bytes, four times a second
		}
		return &runReply{Progress: p}, nil
	case runStatuses:
		all := r.statuses()
		all = all[min(q.After, len(all)):]
		reply := &runReply{More: len(all) > recordsPage}
		for i := range all[:min(len(all), recordsPage)] {
			reply.Records = append(reply.Records, all[i].append(nil))
		}
		return reply, nil
	}
	return nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: fmt.Sprintf("repair: unknown operation %d", q.Op)}
}

// ask sends a question to a node, this one included.
func (r *Repairer) ask(ctx context.Context, n *vnodes.Node, q runRequest) (*runReply, error) {
	if n.ID == r.Self {
		return r.run(&q)
	}
	q.Version = runVersion
	body, err := msgpack.Marshal(&q)
	if err != nil {
		return nil, err
	}
	type result struct {
		reply *runReply
		err   error
	}
	ch := make(chan result, 1)
	r.Transport.Send(&rpc.Call{To: r.Peer(n), Verb: rpc.VerbRepairRun, Body: body, Timeout: runTimeout, Done: func(body []byte, err error) {
		var reply *runReply
		if err == nil {
			reply, err = decodeRunReply(body)
		}
		ch <- result{reply, err}
	}})
	select {
	case got := <-ch:
		return got.reply, got.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func decodeRunReply(body []byte) (*runReply, error) {
	reply := &runReply{}
	if err := msgpack.Unmarshal(body, reply); err != nil {
		return nil, fmt.Errorf("malformed answer: %w", err)
	}
	if reply.Version != runVersion {
		return nil, fmt.Errorf("response of version %d, expected %d: mixed nodedb versions?", reply.Version, runVersion)
	}
	return reply, nil
}

// Repair compares all ranges of a table, each driven by its first live owner, and repairs what differs, or only says what does (verify). progress hears how
// far it is; id names the job.
func (r *Repairer) Repair(ctx context.Context, id [16]byte, table row.StorageID, verify bool, progress func(*Progress)) (*Progress, error) {
	view := r.View()
	t, ok := view.Catalog.TableByStorage(table)
	if !ok {
		return nil, errMoved
	}
	q := runRequest{Op: runBegin, Job: id, Needs: max(view.Ring.Epoch(), t.Epoch), Ring: view.Ring.Epoch(), Table: table, Verify: verify}
	var drivers []*vnodes.Node
	start := r.survey(&view, view.Catalog.ReplicationOf(t, view.Ring), &q, &drivers)
	return r.follow(ctx, q, drivers, start, progress)
}

// follow begins a job on some nodes, and adds their progress to start until all have ended.
func (r *Repairer) follow(ctx context.Context, q runRequest, drivers []*vnodes.Node, start *Progress, progress func(*Progress)) (*Progress, error) {
	defer func() {
		var all sync.WaitGroup
		for _, n := range drivers {
			all.Go(func() { _, _ = r.ask(context.WithoutCancel(ctx), n, runRequest{Op: runCancel, Job: q.Job}) })
		}
		all.Wait()
	}()
	follow := make([]*follower, len(drivers))
	var begun sync.WaitGroup
	for i, n := range drivers {
		follow[i] = &follower{node: n}
		begun.Go(func() {
			if _, err := r.ask(ctx, n, q); err != nil {
				follow[i].lose(err)
			}
		})
	}
	begun.Wait()
	var reported time.Time
	for began := time.Now(); ; {
		all := start.clone()
		all.Ended = true
		r.poll(ctx, q.Job, follow)
		for _, f := range follow {
			all.join(&f.last)
			all.Ended = all.Ended && f.last.Ended
		}
		if progress != nil && (all.Ended || time.Since(reported) >= askEvery) {
			reported = time.Now()
			progress(all)
		}
		if all.Ended {
			return all, nil
		}
		if err := clock.Sleep(ctx, nextAsk(time.Since(began), follow)); err != nil {
			return all, err
		}
	}
}

// nextAsk returns the pause before the next poll. A young job is polled more often, so that its end is noticed soon.
func nextAsk(age time.Duration, follow []*follower) time.Duration {
	if slices.ContainsFunc(follow, func(f *follower) bool { return f.lost > 0 }) {
		return askEvery
	}
	return min(max(age/16, askEvery/25), askEvery)
}

func (p *Progress) clone() *Progress {
	c := *p
	c.Problems = slices.Clone(p.Problems)
	return &c
}

// survey finds who drives the ranges, and says what can't be compared from the outset.
func (r *Repairer) survey(view *stream.View, rep vnodes.Replication, q *runRequest, drivers *[]*vnodes.Node) *Progress {
	start := &Progress{}
	driving := map[vnodes.HostID]bool{}
	down := map[vnodes.HostID]bool{}
	moving, dead := 0, 0
	for _, rr := range view.Ring.Place(rep).Ranges() {
		if rr.Replicas.Moving() {
			moving++
			continue
		}
		var first *vnodes.Node
		for _, n := range rr.Replicas.Old {
			if !r.Alive(n.ID) {
				down[n.ID] = true
			} else if first == nil {
				first = n
			}
		}
		switch {
		case first == nil && len(rr.Replicas.Old) > 0:
			dead++
		case first != nil && len(rr.Replicas.Old) > 1:
			driving[first.ID] = true
		}
	}
	for _, n := range view.Ring.Nodes() {
		if down[n.ID] {
			q.Down = append(q.Down, n.ID)
			start.problem(n.Address + " is down: its replicas were not repaired")
		}
		if driving[n.ID] {
			*drivers = append(*drivers, n)
		}
	}
	if moving > 0 {
		start.problem(fmt.Sprintf("%d ranges are being streamed between nodes: "+
			"they will be repaired when streaming finishes", moving))
	}
	if dead > 0 {
		start.problem(fmt.Sprintf("%d ranges have no live replica", dead))
	}
	return start
}

// follower is what is known of a job on one node.
type follower struct {
	node *vnodes.Node
	last Progress
	lost int // questions without an answer, in a row
}

// lose gives a node up.
func (f *follower) lose(err error) {
	f.last.Ended = true
	f.last.problem(fmt.Sprintf("%s is not responding, so some of the ranges that it coordinates were "+
		"not repaired: %v", f.node.Address, err))
}

// poll asks each node that is still at it.
func (r *Repairer) poll(ctx context.Context, id [16]byte, follow []*follower) {
	var all sync.WaitGroup
	for _, f := range follow {
		if f.last.Ended {
			continue
		}
		all.Go(func() {
			reply, err := r.ask(ctx, f.node, runRequest{Op: runAsk, Job: id})
			if err == nil {
				f.last, f.lost = reply.Progress, 0
			} else if f.lost++; f.lost >= asksLost && ctx.Err() == nil {
				f.lose(err)
			}
		})
	}
	all.Wait()
}

// ClusterRecords gathers the records of all nodes that are up, one a range: the newest, with its cost. unheard names those that did not answer.
func (r *Repairer) ClusterRecords(ctx context.Context) (all []Status, unheard []string) {
	view := r.View()
	var mu sync.Mutex
	newest := map[taskKey]Status{}
	var each sync.WaitGroup
	for _, n := range view.Ring.Nodes() {
		each.Go(func() {
			records, err := r.recordsOf(ctx, n)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				unheard = append(unheard, fmt.Sprintf("%s: %v", n.Address, err))
			}
			for _, rec := range records {
				k := taskKey{rec.Table, rec.Range.Lower()}
				if old, ok := newest[k]; !ok || cmp.Or(old.Compared.Compare(rec.Compared), old.Read.Compare(rec.Read)) < 0 {
					newest[k] = rec
				}
			}
		})
	}
	each.Wait()
	all = slices.Collect(maps.Values(newest))
	sortStatuses(all)
	slices.Sort(unheard)
	return all, unheard
}

func (r *Repairer) recordsOf(ctx context.Context, n *vnodes.Node) (all []Status, err error) {
	if !r.Alive(n.ID) {
		return nil, fmt.Errorf("the node is down")
	}
	for {
		reply, err := r.ask(ctx, n, runRequest{Op: runStatuses, After: len(all)})
		if err != nil {
			return all, err
		}
		for _, b := range reply.Records {
			rec, err := decodeStatus(b)
			if err != nil {
				return all, err
			}
			all = append(all, rec)
		}
		if !reply.More || len(reply.Records) == 0 {
			return all, nil
		}
	}
}

// sortStatuses leaves no ties, because pages of statuses are requested by their offset.
func sortStatuses(all []Status) {
	slices.SortFunc(all, func(a, b Status) int {
		return cmp.Or(cmp.Compare(a.Table, b.Table), a.Range.Lower().Compare(b.Range.Lower()))
	})
}
