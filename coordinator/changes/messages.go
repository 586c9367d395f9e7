package changes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// step is what a request asks for. Only append to this list: it is on the wire.
type step uint8

const (
	stepWake   step = iota + 1 // publish the stream up to Bound
	stepClose                  // promise no ballot up to Bound, and report open rounds
	stepRead                   // return the outbox up to Bound
	stepDelete                 // delete IDs from the outbox
	stepCopy                   // return the outbox after Watermark, to a node that takes a range over
	stepClock                  // report the clock
	stepWatch                  // send Watcher a notice once the watermark is above Watermark (idle.go)
	stepRisen                  // that notice
)

// request is the body of rpc.VerbChanges, in MessagePack. The field names are on the wire.
type request struct {
	Step      step
	Stream    outbox.Stream
	Epoch     uint64 // of the sender's view
	Ring      uint64
	Clock     int64
	Watermark row.ChangeID
	Bound     int64
	IDs       []byte // row.ChangeIDs
	Bytes     int64  // of the entries with these ids
	Brief     bool   `msgpack:",omitempty"` // stepRead may abbreviate its reply (brief.go)

	Watcher *vnodes.HostID `msgpack:",omitempty"`
}

// reply answers a request.
type reply struct {
	Epoch      uint64
	Floor      int64
	Clock      int64
	Oldest     int64 // of the open rounds
	SeenRounds bool
	Largest    int         // the size of the largest entry that stepRead may return
	Old, New   outbox.Page // up to the watermark, and after it
	Sizes      []int       `msgpack:",omitempty"` // of the entries of Old and New, if those are abbreviated
	Risen      bool        `msgpack:",omitempty"` // stepWatch came too late
}

const (
	// askTimeout is how long a publisher waits for a replica, before it goes on with a quorum of the others.
	askTimeout = time.Second
	// slowLink is the rate, in bytes a second, for which large entries get more time.
	slowLink = 256 << 10
	// maxAnswering bounds the requests that a node answers at a time.
	maxAnswering = 1024
)

// transferTime is the time that entries of a size get on top of a timeout.
func transferTime(size int) time.Duration { return time.Duration(size) * time.Second / slowLink }

// roundTime is the same for a whole round, or for the recovery of its LWT. Either moves an entry up to four times.
func roundTime(size int) time.Duration { return 4 * transferTime(size) }

func (p *partition) request(s step) request {
	return request{Step: s, Stream: p.stream, Epoch: p.view.Epoch, Ring: p.view.Ring.Epoch(), Clock: p.c.Clock.Tentative()}
}

// ask sends a request to a node, which may be this one, and waits for the reply.
func (s *Service) ask(ctx context.Context, to *vnodes.Node, r request, timeout time.Duration) (*reply, error) {
	type outcome struct {
		reply *reply
		err   error
	}
	done := make(chan outcome, 1)
	r.Brief = r.Brief && to.DC != s.DC
	if to.ID == s.Self {
		r.Clock = 0 // Update would make a tentative timestamp binding
		s.answerLater(rpc.Peer{}, time.Now().Add(timeout), &r, func(out *reply, err error) { done <- outcome{out, err} })
	} else {
		body, _ := msgpack.Marshal(&r) // plain values
		answered := func(body []byte, err error) {
			out := new(reply)
			if err == nil {
				err = msgpack.Unmarshal(body, out)
			}
			done <- outcome{out, err}
		}
		s.Transport.Send(&rpc.Call{To: s.Cluster.Peer(to), Verb: rpc.VerbChanges, Body: body, Timeout: timeout, Done: answered})
	}
	ctx, cancel := context.WithTimeout(ctx, timeout) // the own disk may stall
	defer cancel()
	select {
	case o := <-done:
		if o.err != nil {
			return nil, o.err
		}
		return o.reply, o.reply.check()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// check requires entries with ascending ids.
func (r *reply) check() error {
	var last row.ChangeID
	for _, page := range []*outbox.Page{&r.Old, &r.New} {
		for _, m := range page.Mutations {
			if len(m) < loggedMutationFixed || row.MutationID(m).Compare(last) <= 0 {
				return fmt.Errorf("%w: an entry of an outbox", row.ErrCorrupt)
			}
			last = row.MutationID(m)
		}
	}
	return nil
}

// answered is one node's reply.
type answered struct {
	node *vnodes.Node
	*reply
}

// askAll asks nodes at the same time. It returns the replies in their order, and the errors of the others.
func (s *Service) askAll(ctx context.Context, nodes []*vnodes.Node, r request, timeout time.Duration) (replies []answered, err error) {
	all, errs := make([]*reply, len(nodes)), make([]error, len(nodes))
	var asking sync.WaitGroup
	for i, n := range nodes {
		asking.Go(func() { all[i], errs[i] = s.ask(ctx, n, r, timeout) })
	}
	asking.Wait()
	for i, n := range nodes {
		if errs[i] != nil {
			errs[i] = fmt.Errorf("%s: %w", n.Address, errs[i])
			continue
		}
		replies = append(replies, answered{n, all[i]})
	}
	return replies, errors.Join(errs...)
}

// Now returns a time after all acknowledged writes to a table with a log. This node's clock alone may be behind those
// that dated them, so it is raised to the clocks of the nodes that answer.
func (s *Service) Now(ctx context.Context, log *schema.ChangeLog) int64 {
	if p, err := s.openPartition(outbox.Stream{Log: log.Storage}); err == nil {
		var live []*vnodes.Node
		for _, n := range p.view.Ring.Nodes() {
			if s.Cluster.Alive(n.ID) {
				live = append(live, n)
			}
		}
		replies, _ := s.askAll(ctx, live, p.request(stepClock), askTimeout) // a quorum has seen each write
		for _, a := range replies {
			if a.node.ID != s.Self {
				_ = s.Clock.Update(a.Clock) // a node whose clock is far ahead dates no writes
			}
		}
	}
	return s.Clock.Tentative()
}

func (s *Service) handle(in *rpc.Inbound) {
	r := new(request)
	if err := msgpack.Unmarshal(in.Body, r); err != nil || len(r.IDs)%row.ChangeIDBytes != 0 {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "invalid request for a change log"})
		return
	}
	if (r.Step == stepClose || r.Step == stepCopy) && s.Clock.Unchecked() { // these take a timestamp
		s.Clock.Suspect()
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeNotReady, Message: "the node has not compared its clock yet"})
		return
	}
	s.answerLater(in.From, in.Deadline, r, func(out *reply, err error) {
		body, _ := msgpack.Marshal(out) // plain values
		in.Reply(body, err)
	})
}

// answerLater answers on a goroutine, once the sender's metadata is applied here.
func (s *Service) answerLater(from rpc.Peer, until time.Time, r *request, done func(*reply, error)) {
	if s.answering.Add(1) > maxAnswering {
		s.answering.Add(-1)
		done(nil, &rpc.RemoteError{Code: rpc.CodeOverloaded, Message: "too many requests for change logs are waiting"})
		return
	}
	started := s.start(func(life context.Context) {
		defer s.answering.Add(-1)
		ctx, cancel := context.WithDeadline(life, until)
		defer cancel()
		if err := s.await(ctx, from, r.Epoch); err != nil {
			done(nil, err)
			return
		}
		done(s.answer(r))
	})
	if !started {
		s.answering.Add(-1)
		done(nil, &rpc.RemoteError{Code: rpc.CodeNotReady, Message: "the node is starting or stopping"})
	}
}

// await returns once a metadata epoch is applied here.
func (s *Service) await(ctx context.Context, from rpc.Peer, epoch uint64) error {
	applied := make(chan error, 1)
	s.Cluster.Await(ctx, from, epoch, func(err error) { applied <- err })
	return <-applied
}

func (s *Service) answer(r *request) (out *reply, err error) {
	defer budget.Recover(&err, "answering the publisher of a change log")
	p, err := s.openPartition(r.Stream)
	if err != nil {
		return nil, err
	}
	if p.view.Ring.Epoch() > r.Ring && (r.Step == stepClose || r.Step == stepRead) {
		return nil, &rpc.RemoteError{Code: rpc.CodeNotOwner, Epoch: p.view.Epoch, Message: "the token ring has changed"}
	}
	if err := s.Clock.Update(r.Clock); err != nil {
		return nil, err
	}
	out = new(reply)
	switch r.Step {
	case stepWake:
		s.publish(r.Stream, r.Bound)
	case stepClose:
		s.Clock.Now() // so that the clock stays above the floor after a restart
		s.Outbox.RaiseFloor(r.Stream, r.Bound)
		out.Largest = s.Outbox.Largest(r.Stream)
		out.Oldest, out.SeenRounds, err = s.Outbox.OldestRound(p.table, r.Stream, r.Watermark.Time-1)
	case stepRead:
		err = s.readOutbox(r, out)
	case stepDelete:
		ids := make([]row.ChangeID, len(r.IDs)/row.ChangeIDBytes)
		for i := range ids {
			ids[i] = row.ReadChangeID(r.IDs[i*row.ChangeIDBytes:])
		}
		err = s.Outbox.Delete(r.Stream, ids, r.Bytes)
		s.noteProgress(r.Stream)
	case stepCopy:
		out.Floor = max(s.Outbox.RaiseFloor(r.Stream, 0), s.lagging(s.Clock.Now()))
		out.New, err = s.Outbox.Read(r.Stream, r.Watermark, endOfLog.ID, maxBatchBytes)
	case stepClock:
		out.Clock = s.Clock.Tentative()
	case stepWatch:
		out.Risen = r.Watcher == nil || s.addWatcher(r.Stream, *r.Watcher, r.Watermark)
	case stepRisen:
		s.wakeReaders(r.Stream)
	default:
		err = fmt.Errorf("unknown step %d of a change log", r.Step)
	}
	out.Epoch = s.Cluster.View().Epoch
	return out, err
}

func (s *Service) readOutbox(r *request, out *reply) (err error) {
	s.noteVisit(r.Stream, r.Watermark.Time)
	if out.Old, err = s.Outbox.Read(r.Stream, row.ChangeID{}, r.Watermark, maxBatchBytes); err != nil {
		return err
	}
	if out.New, err = s.Outbox.Read(r.Stream, r.Watermark, EndOf(r.Bound).ID, maxBatchBytes); err != nil {
		return err
	}
	if len(out.Old.Mutations)+len(out.New.Mutations) == 0 {
		if !out.New.Later {
			s.noteIdle(r.Stream)
		}
		return nil
	}
	if r.Brief {
		out.abbreviate()
	}
	return s.Outbox.Sync()
}

// copyTimeout bounds one page of CopyOutbox.
const copyTimeout = 10 * time.Second

// CopyOutbox takes over what another replica has in its outbox for a range that is moving to this node. It must be
// called after that replica's Paxos state was read.
func (s *Service) CopyOutbox(ctx context.Context, from *vnodes.Node, table row.StorageID, span vnodes.Range) error {
	log := s.Cluster.View().LogOf(table)
	if log == nil {
		return nil
	}
	for i := log.StreamOf(span.Start + 1); i <= log.StreamOf(span.End); i++ {
		if err := s.copyStream(ctx, from, outbox.Stream{Log: log.Storage, Index: i}, span); err != nil {
			return fmt.Errorf("copying unpublished changes: %w", err)
		}
	}
	return nil
}

func (s *Service) copyStream(ctx context.Context, from *vnodes.Node, stream outbox.Stream, span vnodes.Range) error {
	p, err := s.openPartition(stream)
	if err != nil {
		return err
	}
	for r := p.request(stepCopy); ; {
		out, err := s.ask(ctx, from, r, copyTimeout+transferTime(limits.LoggedMutation))
		if err == nil {
			err = s.Clock.Update(out.Floor)
		}
		if err != nil {
			return err
		}
		s.Clock.Now() // as for stepClose
		s.Outbox.RaiseFloor(stream, out.Floor)
		var wanted [][]byte
		for _, m := range out.New.Mutations {
			if _, token, _ := row.MutationPlace(m); span.Holds(token, row.MutationKey(m)) {
				wanted = append(wanted, m)
			}
			r.Watermark = row.MutationID(m)
		}
		if len(wanted) > 0 {
			err = s.Outbox.Adopt(stream, wanted)
		}
		if err != nil || !out.New.Cut {
			return err
		}
	}
}
