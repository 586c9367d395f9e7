package layerfiles

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/gossip/rpc"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// pageRows is how many rows of a layer are read at a time.
var pageRows = sizes.Vary("layerfiles.pageRows", 1024, 2)

var (
	errNoJob   = errors.New("this replica has no files for the transaction")
	errChanged = errors.New("the ring or the table has changed, or the transaction has ended")
)

// An error of beforeIngest leaves a layer to be written.
var beforeIngest = fault.New("layerfiles/before-ingest")

// job is a replica's files for one transaction.
type job struct {
	rows     atomic.Int64
	prepared chan struct{} // is closed once files no longer grows
	ended    chan struct{} // is closed once the files are gone
	cancel   func()
	expiry   *time.Timer // calls cancel

	mu    sync.Mutex // guards files once it is prepared
	files map[row.StorageID]*layerFiles
}

type layerFiles struct {
	storeapi.PreparedRows
	layer   schema.Layer
	digests []uint64
	rows    int64
}

// Handle answers VerbLayerFiles.
func (s *Service) Handle(in *rpc.Inbound) {
	var q request
	if err := msgpack.Unmarshal(in.Body, &q); err != nil {
		in.Reply(nil, &rpc.RemoteError{Code: rpc.CodeInvalid, Message: "layer files: " + err.Error()})
		return
	}
	if err := s.Lifetime.Err(); err != nil {
		in.Reply(nil, err)
		return
	}
	s.Go(func() {
		ctx, cancel := context.WithDeadline(s.Lifetime, in.Deadline)
		defer cancel()
		known := make(chan error, 1)
		s.Cluster.Await(ctx, in.From, q.Epoch, func(err error) { known <- err })
		if err := <-known; err != nil {
			in.Reply(nil, err)
		} else if j := s.jobFor(&q, in.Tag); j == nil {
			in.Reply(nil, errNoJob)
		} else if q.End {
			in.Reply(msgpack.Marshal(s.end(ctx, j, &q)))
		} else {
			in.Reply(msgpack.Marshal(j.progress()))
		}
	})
}

// jobFor renews or begins the job of a request. It returns nil if there is none.
func (s *Service) jobFor(q *request, tag sched.Tag) *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	if j := s.jobs[q.Draft]; j != nil {
		j.expiry.Reset(lease)
		return j
	}
	if !q.Begin {
		return nil
	}
	ctx, cancel := context.WithCancel(s.Scheduler.With(s.Lifetime, tag))
	j := &job{prepared: make(chan struct{}), ended: make(chan struct{}), cancel: cancel, expiry: time.AfterFunc(lease, cancel)}
	if s.jobs == nil {
		s.jobs = map[string]*job{}
	}
	s.jobs[q.Draft] = j
	s.Go(func() { s.run(ctx, j, q) })
	return j
}

// run prepares the files, and keeps them until ctx ends.
func (s *Service) run(ctx context.Context, j *job, q *request) {
	j.files = map[row.StorageID]*layerFiles{}
	for _, l := range q.Layers {
		if files, err := s.prepare(ctx, j, q, l); err == nil {
			j.files[l.From] = files
		} else if ctx.Err() == nil {
			s.logWritten(q.Draft, err)
		}
	}
	close(j.prepared)
	<-ctx.Done()
	j.mu.Lock()
	for _, files := range j.files {
		files.Discard()
	}
	clear(j.files)
	j.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	j.expiry.Stop()
	delete(s.jobs, q.Draft)
	close(j.ended)
}

func (s *Service) prepare(ctx context.Context, j *job, q *request, l schema.Layer) (files *layerFiles, err error) {
	v := s.Cluster.View()
	where := layoutOf(v, l)
	if where == nil || v.Ring.Epoch() != q.Ring {
		return nil, errChanged
	}
	files = &layerFiles{layer: l}
	if files.PreparedRows, err = s.Store.PrepareRows(ctx, l.To); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			files.Discard()
		}
	}()
	defer budget.Recover(&err, "preparing the files of a large transaction")
	for _, r := range where.ranges {
		if !r.Replicas.Contains(s.Self) {
			continue
		}
		if err := s.addRange(ctx, j, q, l, r.Range, files); err != nil {
			return files, err
		}
		files.digests = append(files.digests, files.TakeDigest())
	}
	return files, files.Finish()
}

func (s *Service) addRange(ctx context.Context, j *job, q *request, l schema.Layer, r vnodes.Range, files *layerFiles) (err error) {
	spec := storeapi.ReadSpec{Storage: l.From, Range: r, Now: q.Now, RowLimit: pageRows}
	var page []byte
	for more := true; more; more = spec.After != nil {
		if err := s.Readable(q.Ring, &spec); err != nil {
			return err
		}
		if page, err = s.Store.Read(ctx, &spec, page[:0]); err != nil {
			return err
		}
		ms, stop, err := row.PageMutations(l.To, page)
		rows := int64(0)
		for i := 0; i < len(ms) && err == nil; i++ {
			err = exec.RestampInPlace(&ms[i], l.Stamp)
			rows += int64(len(ms[i].Rows))
		}
		if err != nil {
			return err
		}
		if err := files.Add(ms); err != nil {
			return err
		}
		j.rows.Add(rows)
		spec.After, files.rows = stop.Clone(), files.rows+rows
	}
	return nil
}

// progress waits a moment for the files.
func (j *job) progress() answer {
	patience := time.NewTimer(pollPatience)
	defer patience.Stop()
	select {
	case <-patience.C:
		return answer{Rows: j.rows.Load()}
	case <-j.prepared:
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	a := answer{Rows: j.rows.Load(), Prepared: true, Digests: map[row.StorageID][]uint64{}}
	for from, files := range j.files {
		a.Digests[from] = files.digests
	}
	return a
}

// end ingests the layers of a request. It waits until the other files are gone, because writing their rows needs the room.
func (s *Service) end(ctx context.Context, j *job, q *request) (a answer) {
	for _, l := range q.Layers { // They are prepared, or the coordinator would not name them.
		if err := s.ingest(j, q, l); err == nil {
			a.Ingested = append(a.Ingested, l.From)
		} else {
			s.logWritten(q.Draft, err)
		}
	}
	j.cancel()
	select {
	case <-j.ended:
	case <-ctx.Done():
	}
	return a
}

// ingest counts as a write in flight, so a change of the ring or of the table's horizon waits for it.
func (s *Service) ingest(j *job, q *request, l schema.Layer) error {
	if err := beforeIngest.Hit(); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	v, admitted := s.Admission.Enter(s.Cluster)
	defer admitted.Leave()
	files := j.files[l.From]
	if files == nil || files.layer != l {
		return errNoJob
	}
	if v.Ring.Epoch() != q.Ring || layoutOf(v, l) == nil || !mayTake(v.Catalog, q.Draft, l) {
		return errChanged
	}
	err := files.Commit()
	if err == nil {
		s.Ingested.Add(float64(files.rows))
	}
	return err
}

// mayTake reports whether a layer is committed, or else nobody but its transaction sees its table. REQUIRES: that exists.
func mayTake(c *schema.Catalog, draft string, l schema.Layer) bool {
	if d := c.Draft(draft); d != nil && slices.ContainsFunc(d.Unapplied, l.SameRows) {
		return true
	}
	t, _ := c.TableByStorage(l.To)
	staging := c.Keyspaces[t.Keyspace].Draft
	return staging != nil && staging.ID == draft
}
