package distributed

import (
	"context"
	"time"

	"github.com/nodedb/nodedb/query/sql/colcache"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/rowkey"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// This file keeps a replica's sums current. They are cached as blocks without rows: in memory they are the block's
// Next, and in a file its only column.

const (
	sumsSelector = "sums"
	// storeSumsEvery bounds how often the sums of rows that keep changing are written.
	storeSumsEvery = time.Minute
	// expiryStep is the step, in seconds, of the time at which sums are computed, so that replicas nearly always use the
	// same. That time is a step behind the clock, and thus before the start of most running queries.
	expiryStep = 10
)

// sumsRequest asks a replica whether it stores the same as the sender in an interval of row keys.
type sumsRequest struct {
	Format      int
	Storage     row.StorageID
	From, To    row.Position // Unlike a string of bytes, every position gives a well-formed key.
	Ring, Needs uint64       // as in message.Fence
	Sum         uint64       // the sender's total
}

func (req *sumsRequest) interval() rowkey.Interval {
	return rowkey.Interval{From: rowkey.At(&req.From), To: rowkey.At(&req.To)}
}

func (req *sumsRequest) valid() bool {
	fits := func(at *row.Position) bool {
		return len(at.Key) <= row.MaxKeyBytes && len(at.Clustering) <= row.MaxClusteringBytes+1
	}
	return req.Format == colcache.SumsFormat && fits(&req.From) && fits(&req.To) && !req.interval().Empty()
}

// answerSums answers another node. It finishes even if that node stops waiting, or a long read would never be kept.
func (r *Runner) answerSums(ctx context.Context, req *sumsRequest) *answer {
	if !req.valid() {
		eval.Failf("the request for sums of row hashes is malformed, or from a different nodedb version")
	}
	a := &answer{Stamp: r.stampOf(req)}
	s := r.sumsOf(sched.AsBulk(sched.From(ctx).Attach(r.life)), req, req.interval())
	if a.Same = req.Sum != noSum && req.Sum == s.total(); !a.Same {
		a.Sums = s.hashes()
	}
	return a
}

// sumsOf returns this replica's sums of a request's interval. They include every write that it acknowledged before the
// call, and only writes that are durable. It fails where the replica would refuse a read.
func (r *Runner) sumsOf(ctx context.Context, req *sumsRequest, in rowkey.Interval) sums {
	view := r.Cluster.View()
	table, exists := view.Catalog.TableByStorage(req.Storage)
	if !exists || view.Epoch < req.Needs {
		eval.Failf("this node has a different schema or nodedb version")
	}
	key := colcache.SumsKey(req.Storage, table.Epoch, in)
	b := r.refreshSums(ctx, req.Ring, key, r.cachedSums(key))
	b.unused = 0
	r.keepBlock(key, b)
	if stored := r.disk.Find(key); stored != nil {
		stored.Touch()
	} else {
		r.storeSums(key, b)
	}
	return b.Next
}

// cachedSums returns an empty block if there are no sums.
func (r *Runner) cachedSums(key colcache.Key) block {
	if b := r.blocks.Get(key); b != nil {
		return *b
	}
	if stored := r.disk.Find(key); stored != nil {
		if columns := r.disk.Read(stored, []string{sumsSelector}); columns != nil {
			return block{State: colcache.State{Next: columns[0], Version: stored.Version, Until: stored.Until}}
		}
	}
	return block{}
}

// followSums brings an entry of the cache up to date, if it holds sums.
func (r *Runner) followSums(ctx context.Context, key colcache.Key, old *block) {
	if key.IsSums() {
		b := r.refreshSums(ctx, r.Cluster.View().Ring.Epoch(), key, *old)
		r.blocks.Replace(key, old, b, b.bytes())
	}
}

// refreshSums returns the present sums, given earlier ones or none. It adds the leaves that it reads to block.unused.
func (r *Runner) refreshSums(ctx context.Context, ring uint64, key colcache.Key, b block) *block {
	view, in, spec := r.Cluster.View(), key.Interval(nil), storeapi.ReadSpec{Storage: key.Table, Range: key.Tokens}
	table, exists := view.Catalog.TableByStorage(key.Table)
	if !exists {
		eval.Failf("the table was dropped")
	}
	eval.Check(r.Readable(ring, &spec))
	changed, version, known := r.Changed(key.Table, b.Version, in)
	old, h := sums(b.Next), horizonsOf(view.Horizons.Spans(key.Table), key.Tokens)
	purged := old != nil && old.horizonEpoch() != h.epoch
	if !known || purged && table.Series != nil { // Points take the horizon's timestamp.
		old = nil
	}
	now := (r.Now().Unix()/expiryStep - 1) * expiryStep
	outdated := old == nil || purged || len(changed) > 0 || b.Until <= now
	if b.Version = version; outdated {
		m := summer{in: in, horizons: h, now: now}
		b.Next = r.sumReplica(ctx, table, &m, old, changed)
		b.unused, b.Until = b.unused+m.hashed, sums(b.Next).expiry()
	}
	if eval.Check(r.Readable(ring, &spec)); outdated {
		stored := r.disk.Find(key)
		if stored != nil && (old == nil || r.Now().Sub(time.Unix(stored.Written, 0)) >= storeSumsEvery) {
			r.storeSums(key, &b)
		}
	}
	return &b
}

func horizonsOf(spans row.Spans[row.Horizon], tokens vnodes.Range) horizons {
	all := horizons{lowest: row.Never, highest: row.NoDeletion}
	for span, h := range row.EachSpan(spans) {
		if all.epoch = max(all.epoch, h.Needs()); span.Start < tokens.End && tokens.Start < span.End {
			all = horizons{all.epoch, min(all.lowest, h.Agreed), max(all.highest, h.Agreed)}
		}
	}
	return all
}

// sumReplica runs a summer on this node's replica. All of its reads share one wait for the writes in doubt, and one
// task of the scheduler: beside requests, each leaf would otherwise queue for a slice of its own.
func (r *Runner) sumReplica(ctx context.Context, table *schema.Table, m *summer, old sums, changed []rowkey.Interval) sums {
	pages, release := r.pinnedPages(table)
	defer release()
	outer := paceInSlot(ctx)
	outer.Pause()
	defer outer.Resume()
	ctx, task, end := sched.Join(context.WithValue(ctx, workerSlotKey{}, nil))
	defer end()
	var unsynced storeapi.Unsynced
	m.purge.Dropped, m.purge.Hidden = table.Purgeable()
	m.purge.KeepsNulls = table.Missing().IDs()
	m.walk = func(in rowkey.Interval, take func([]byte) *row.Position) {
		spec := storeapi.ReadSpec{Storage: table.Storage, ByteLimit: sumsPageBytes, Local: storeapi.LocalOptions{Unsynced: &unsynced}}
		if task.Checkpoint(); restrict(&spec, in) {
			pages.walk(ctx, spec, func(page []byte) *row.Position {
				r.stats.SummedBytes.Add(int64(len(page)))
				return take(page)
			})
		}
	}
	s := m.refresh(old, changed)
	task.Wait(func() { eval.Check(unsynced.Await(ctx)) })
	return s
}

// storeSums writes sums to a file, if they are worth one.
func (r *Runner) storeSums(key colcache.Key, b *block) {
	table, exists := r.Cluster.View().Catalog.TableByStorage(key.Table)
	if exists && !table.Options.Memory && sums(b.Next).items() >= uint64(r.disk.MinRows) {
		state := colcache.State{Version: b.Version, Until: b.Until}
		h := colcache.Header{Key: key, State: state, Written: r.Now().Unix()}
		r.disk.Store(h, []colcache.Column{{Selector: sumsSelector, Data: b.Next}})
	}
}
