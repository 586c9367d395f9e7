package antientropy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/antientropy/stream"
	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/background"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// retry is how soon a range is tried again whose owners are up but could not be compared: a tenth of the target, at most this.
const retry = 5 * time.Minute

// recordTimeout bounds telling an owner what came of a session. It isn't told again: the next session's record replaces it.
const recordTimeout = 5 * time.Second

// storeEvery is how often records are stored, with one sync for all that changed; wakes come at most idleWait apart. Those that a crash takes are compared again.
const storeEvery = 5 * time.Second

// rereadTargets is after how many targets a range is read though no owner has changed it: a disk may have lost something without a word.
const rereadTargets = 7

// Run compares ranges until ctx ends. A node that begins was away itself, so its own ranges are looked at first.
func (r *Repairer) Run(ctx context.Context) {
	r.Suspect(r.Self)
	defer r.store()
	stored, windows := time.Now(), stream.NewWindows()
	step := func(ctx context.Context, run *background.Run) error {
		if time.Since(stored) >= storeEvery {
			r.store()
			stored = time.Now()
		}
		t, wait := r.next()
		run.After(wait)
		if t != nil && r.catchUp(ctx, t) {
			return nil
		}
		if t == nil || r.postponed(ctx, t) {
			if run.Skip(); windows.Idle() {
				windows = stream.NewWindows()
			}
			return nil
		}
		if r.surveyTurn(ctx, t) {
			return nil
		}
		run.Skip() // the session is a run
		end, within := windows.Begin(), windows.Context(ctx)
		run.Go(func() error {
			defer end()
			if _, err := r.drive(within, t, nil, r.trusted(t)); err != nil && !over(err) {
				return fmt.Errorf("%s: %w", t.name(), err)
			}
			return nil
		})
		return windows.AwaitRoom(ctx, r.Parallel)
	}
	background.Loop(ctx, background.Job{Name: stream.RepairJob, AtStart: true, Wake: r.wake, Step: step})
}

// trusted gives the stamps by which a task need not be read; nil: it has to be.
func (r *Repairer) trusted(t *task) stream.Stamps {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Now().Sub(t.cost.Read)/rereadTargets >= r.Target {
		return nil
	}
	return t.equal
}

// stamp is this node's of a range.
func (r *Repairer) stamp(table row.StorageID, span vnodes.Range) (stream.Stamp, error) {
	version, err := r.Version(table, span)
	return stream.Stamp{Life: r.Life, Version: version}, err
}

// drive runs a session over a task that the caller has made busy, keeps its record and tells the other owners. With report nothing is moved, and only an
// agreement is kept. Where the owners' stamps are those in trusted, nothing is read: that is for the schedule alone, not for a purge or a person.
func (r *Repairer) drive(ctx context.Context, t *task, report func(stream.Difference), trusted stream.Stamps) (*stream.Outcome, error) {
	begun := r.Now()
	r.mu.Lock()
	lastCall := r.mu.agreeCalls
	r.mu.Unlock()
	peers, down := r.peersOf(t)
	out, equal, err := r.session(ctx, t, begun, peers, report, trusted)
	if err == nil {
		err = r.failure(out, down)
	}
	agreed := err == nil && (report == nil || out.Differed == 0)
	r.mu.Lock()
	if t.busy, t.unsettled, t.equal = false, false, nil; agreed {
		t.equal = equal
	}
	if agreed && !out.Unread {
		t.servedCall = lastCall
	}
	gone := ctx.Err() != nil || over(err)
	if report == nil || agreed {
		r.keep(t, out, begun, len(down) > 0, gone, err)
	}
	r.place(t)
	rec := t.record
	r.mu.Unlock()
	if gone {
		return out, err
	}
	r.count(out, err == nil, agreed)
	if err != nil {
		r.Logger.Info("anti-entropy: a range could not be repaired on "+
			"all its replicas", "table", t.name(), "range", t.rng, "why", err)
	} else if out.Rows > 0 && report == nil {
		r.Logger.Info("anti-entropy: replicas differed and were repaired", "table", t.name(), "range", t.rng, "rows", out.Rows,
			"partitions", out.Partitions, "bytes", out.Sent+out.Received)
	}
	if agreed {
		r.tell(peers, &rec)
	}
	return out, err
}

// keep notes what came of a session. REQUIRES: mu.
func (r *Repairer) keep(t *task, out *stream.Outcome, begun time.Time, down, gone bool, err error) {
	t.tried = begun
	if !gone {
		t.plan(r, begun, down, err != nil)
		t.record, t.missed = merged(t.record, out, begun, err), nil
		if missed, ok := errors.AsType[*missedError](err); ok && len(out.Failed) == 0 {
			t.missed, t.missedAt = slices.Clone(missed.owners), out.Stamp
		}
		if t.cost.Scanned, t.cost.Took = out.Scanned, r.Now().Sub(begun); !out.Unread {
			t.cost.Read = begun
		}
		r.mu.dirty[t.key] = true
	} else if !t.urgent.IsZero() {
		t.urgent = begun.Add(idleWait) // if it is a task still: the news that ended it is on its way
	}
}

func (t *task) name() string { return t.table.FullName() }

// pause is how soon a range is compared again that failed, or was suspected meanwhile.
func (r *Repairer) pause() time.Duration { return min(retry, r.Target/10) }

// plan says when a task comes first again. Where owners are down it waits for them to come up. REQUIRES: mu.
func (t *task) plan(r *Repairer, begun time.Time, down, failed bool) {
	if t.failed = failed && !down; t.failed {
		t.urgent = begun.Add(r.pause())
	} else {
		t.settled(begun, r.pause())
	}
}

// merged is the record after a session.
func merged(rec Record, out *stream.Outcome, begun time.Time, err error) Record {
	rec.Compared, rec.Problem = begun, ""
	if err == nil {
		rec.Agreed = begun
	} else {
		rec.Problem = err.Error()
		rec.Problem = strings.ToValidUTF8(rec.Problem[:min(len(rec.Problem), maxProblem)], "")
	}
	rec.Rows, rec.Partitions, rec.Sent, rec.Received = out.Rows, out.Partitions, out.Sent, out.Received
	rec.TotalRows += out.Rows
	rec.TotalSent += out.Sent
	rec.TotalReceived += out.Received
	return rec
}

// errMoved says that the ring or the table changed under a task.
var errMoved = errors.New("the range moved, or its table was dropped or truncated")

// over reports whether a session ended because its table or range is no more: nothing to tell.
func over(err error) bool {
	var re *rpc.RemoteError
	return errors.Is(err, errMoved) || errors.Is(err, storeapi.ErrDropped) || errors.Is(err, storeapi.ErrClosed) ||
		errors.As(err, &re) && (re.Code == rpc.CodeDropped || re.Code == rpc.CodeNotOwner)
}

// session runs one, under the newest view.
func (r *Repairer) session(ctx context.Context, t *task, begun time.Time, peers []stream.Peer, report func(stream.Difference), trusted stream.Stamps) (*stream.Outcome, stream.Stamps, error) {
	view, current := r.under(t)
	if !current {
		return &stream.Outcome{}, nil, errMoved
	}
	if r.Pending(t.key.table) {
		return &stream.Outcome{}, nil, errors.New("this node is still reloading the memory table's rows")
	}
	s := stream.Session{
		Ordered: t.table.Ordered != nil,
		Table:   t.key.table, Range: t.rng, Needs: max(view.Ring.Epoch(), t.table.Epoch, view.Horizons.Of(t.key.table).Needs()), Ring: view.Ring.Epoch(), Now: begun.Unix(),
		Store: r.Store, Transport: r.Transport, Apply: r.Apply, Pace: r.pace, Settle: r.Settle, Report: report,
	}
	out, equal, err := s.RunUnlessSame(ctx, peers, r.stamp, trusted)
	if err != nil {
		return out, nil, err
	}
	for _, failed := range out.Failed {
		if over(failed) {
			return out, nil, failed
		}
	}
	return out, equal, nil
}

// under gives the newest view, and whether a task is still one under it.
func (r *Repairer) under(t *task) (stream.View, bool) {
	for {
		r.refresh()
		view := r.View()
		r.mu.Lock()
		same, current := r.mu.view.Epoch == view.Epoch, r.mu.tasks[t.key] == t
		r.mu.Unlock()
		if same {
			return view, current
		}
	}
}

// failure says which owners were not compared.
func (r *Repairer) failure(out *stream.Outcome, down []*vnodes.Node) error {
	view := r.View()
	var parts []string
	var missed []vnodes.HostID
	for _, n := range down {
		parts, missed = append(parts, n.Address+" is down"), append(missed, n.ID)
	}
	for _, n := range view.Ring.Nodes() { // by host id, so that the text is the same each time
		if err := out.Failed[n.ID]; err != nil {
			parts, missed = append(parts, fmt.Sprintf("%s: %v", n.Address, err)), append(missed, n.ID)
		}
	}
	if len(parts) == 0 {
		return nil
	}
	return &missedError{missed, strings.Join(parts, "; ")}
}

// tell sends the other owners what came of a session.
func (r *Repairer) tell(peers []stream.Peer, rec *Record) {
	view := r.View()
	body, err := stream.EncodeRecord(view.Epoch, view.Ring.Epoch(), rec.Table, rec.Append(nil))
	if err != nil {
		return // a record has nothing that can't be encoded
	}
	for _, p := range peers {
		r.Transport.Send(&rpc.Call{To: p.Addr, Verb: rpc.VerbRepair, Body: body, Timeout: recordTimeout, Done: func([]byte, error) {}})
	}
}

// Records gives what is known of the ranges that this node owns.
func (r *Repairer) Records() (all []Record) {
	for _, s := range r.statuses() {
		all = append(all, s.Record)
	}
	return all
}

func (r *Repairer) statuses() []Status {
	r.refresh()
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make([]Status, 0, len(r.mu.tasks))
	for _, t := range r.mu.tasks {
		all = append(all, Status{t.record, t.cost})
	}
	sortStatuses(all)
	return all
}
