package transaction

import (
	"context"
	"hash/maphash"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// One step of validateLog has at most validatedReads reads, whose pages had little more than validatedBytes.
var (
	validatedReads = sizes.Vary("transaction.validatedReads", 1024, 2)
	validatedBytes = sizes.Vary("transaction.validatedBytes", 2<<20, 256)
)

// digestCost is the estimated CPU time of comparing one read.
const digestCost = 2 * time.Microsecond

// validator reads pages from the cluster and digests them, to tell whether a transaction's reads still hold. It knows
// nothing of the buffered writes, and is safe for concurrent use.
type validator struct {
	cluster  exec.Cluster
	seed     maphash.Seed // of all digests of the transaction
	began    int64        // seconds
	snapshot *snapshot
}

// secondOf returns the second at which a read's statement judges what has expired.
func (val *validator) secondOf(spec *storeapi.ReadSpec) int64 {
	if spec.Now == 0 {
		return val.cluster.Seconds()
	}
	return spec.Now
}

// partitionContents returns the contents of a page of one partition, in ascending order.
func (val *validator) partitionContents(spec *storeapi.ReadSpec, page []byte, unknown row.ColumnID) (contents, error) {
	c, err := val.contentsOf(spec.Storage, page, nil, val.secondOf(spec), unknown)
	if spec.Reverse {
		slices.Reverse(c.rows)
	}
	return c, err
}

// checkColumns fails unless a page has what a read has found in its columns.
func (val *validator) checkColumns(t *schema.Table, r *keyRead, page []byte) error {
	now, err := val.columnsOf(t, page, r.window)
	for c, then := range r.columns {
		if err == nil && now[c] != then {
			return conflict("a row of table %s that was read has changed", t.FullName())
		}
	}
	return err
}

// fetch reads one page from the cluster.
func (val *validator) fetch(ctx context.Context, r *coordinator.ReadRequest) ([]byte, error) {
	return coordinator.ReadAndWait(ctx, val.cluster.Read, r)
}

// minFetchedTogether is the number of reads from which they share their requests. On a cold disk, the bulk read waits
// for a few blocks before it gives up, and fewer reads in parallel would be done by then.
var minFetchedTogether = sizes.Vary("transaction.minFetchedTogether", 128, 2)

// fetchMany is the bulk read: it returns a page for each of some reads of partitions, of any tables. A page is either
// whole, or nil. The caller then reads it alone, and so also learns of any error.
func (val *validator) fetchMany(ctx context.Context, reads []coordinator.ReadRequest) [][]byte {
	if len(reads) < minFetchedTogether {
		return make([][]byte, len(reads))
	}
	return val.cluster.ReadPartitions(ctx, reads)
}

// fetchEach passes the whole page of each read to use, which must be safe for concurrent use.
func (val *validator) fetchEach(ctx context.Context, reads []coordinator.ReadRequest, use func(i int, page []byte) error) error {
	var unread []int
	for i, page := range val.fetchMany(ctx, reads) {
		if page == nil {
			unread = append(unread, i)
		} else if err := use(i, page); err != nil {
			return err
		}
	}
	return inParallel(unread, func(i *int) error {
		page, err := val.fetchWhole(ctx, reads[*i])
		if err != nil {
			return err
		}
		return use(*i, page)
	})
}

// fetchWhole is fetch for all pages of one partition.
func (val *validator) fetchWhole(ctx context.Context, r coordinator.ReadRequest) ([]byte, error) {
	return whole(r.Spec, func(spec storeapi.ReadSpec) ([]byte, error) {
		next := r
		next.Spec = spec
		return val.fetch(ctx, &next)
	})
}

// whole calls read for each page of one partition, and joins the pages.
func whole(spec storeapi.ReadSpec, read func(storeapi.ReadSpec) ([]byte, error)) ([]byte, error) {
	var w row.PageWriter
	for first, begun := true, false; ; first = false {
		page, err := read(spec)
		if err != nil {
			return nil, err
		}
		if first {
			if stop, err := stopOf(page); stop == nil {
				return page, err
			}
			w.Reset(nil)
		}
		parts, stop, err := row.PageMutations(spec.Storage, page)
		if err != nil {
			return nil, err
		}
		onlyDead := txn.StopsBeforeFirstRow(&spec, nil, page) // WithFirstRows passes the rows of dropped columns
		for _, m := range parts {
			if !begun {
				w.Partition(m.Token, m.Key, m.Header)
			}
			if begun = true; onlyDead && !first {
				continue
			}
			for _, e := range m.Rows {
				w.Row(e.Clustering, e.Fragment)
			}
		}
		if stop == nil || stop.Done || spec.RowLimit > 0 && !onlyDead {
			return w.Finish(stop), nil
		}
		if spec.After = stop; w.Len() > MaxBytes {
			return nil, overflow("validate at most %d bytes of rows", MaxBytes)
		}
	}
}

// validateScans repeats scans, once the writes that they may have seen in part are whole.
func (val *validator) validateScans(ctx context.Context, scans []scan) error {
	var tables []row.StorageID
	for i := range scans {
		if id := scans[i].spec.Storage; !slices.Contains(tables, id) {
			tables = append(tables, id)
		}
	}
	if tables == nil {
		return nil
	}
	ctx, err := val.cluster.AwaitOpenWrites(ctx, tables)
	if err != nil {
		return err
	}
	return inParallel(scans, func(s *scan) error { return val.rescan(ctx, s) })
}

// rescan fails unless a scan would return what it has returned before.
func (val *validator) rescan(ctx context.Context, s *scan) (err error) {
	before := s.digest
	if s.bySnapshot {
		if before, err = val.digestOf(ctx, s, val.snapshot.read); err != nil {
			return err
		}
	}
	now, err := val.digestOf(ctx, s, nil)
	if err == nil && now != before {
		return conflict("rows of table %s that were scanned have changed", s.table.FullName())
	}
	return err
}

// digestOf repeats a scan at a snapshot, or for nil at the present.
func (val *validator) digestOf(ctx context.Context, s *scan, at *coordinator.SnapshotRead) (uint64, error) {
	var end row.PageWriter
	end.Reset(nil)
	cut := end.Finish(s.stop) // merging a page with it leaves out what is behind the stop
	sum, spec := uint64(0), s.spec
	for spec.Now = val.cluster.Seconds(); ; {
		page, err := val.fetch(ctx, &coordinator.ReadRequest{Level: consistency.Quorum, Table: s.table, Spec: spec, Snapshot: at})
		if err != nil {
			return 0, err
		}
		merged, err := readrepair.MergeInOrder(spec.Storage, [][]byte{cut, page}, spec.Reverse, spec.Descending())
		if err != nil {
			return 0, err
		}
		c, err := val.contentsOf(spec.Storage, merged.Page, spec.After, spec.Now, s.table.NextColumn)
		if err != nil {
			return 0, err
		}
		if sum, spec.After = sum+c.ofScan(s.table, spec.Match), c.stop; samePosition(c.stop, s.stop) {
			return sum, nil
		}
	}
}

// check is reads of one partition, as COMMIT validates them.
type check struct {
	Table *schema.Table
	treeKey
	now    int64
	reads  []keyRead
	slices int // of their windows
}

// withRead adds a read to the last of some checks, or else to a new one. One read of a message has limits.Items slices.
func withRead(checks []check, t *schema.Table, r *keyRead, now int64) []check {
	last := len(checks) - 1
	if last < 0 || checks[last].Table != t || checks[last].compare(r.treeKey) != 0 || checks[last].slices+len(r.window) > limits.Items {
		checks, last = append(checks, check{Table: t, treeKey: r.treeKey, now: now}), last+1
	}
	k := &checks[last]
	k.reads, k.slices = append(k.reads, *r), k.slices+len(r.window)
	return checks
}

// spec returns the read that covers all of the check's.
func (k *check) spec() storeapi.ReadSpec {
	rows := slices.Clip(k.reads[0].window)
	for _, r := range k.reads[1:] {
		rows = append(rows, r.window...)
	}
	return storeapi.ReadSpec{Storage: k.Table.Storage, Token: k.token, Key: k.key, Slices: union(rows), Now: k.now}
}

// holds fails unless a page of the check's spec has what was read. A cell that has expired since is a change.
func (val *validator) holds(k *check, page []byte) error {
	second, byColumns := val.cluster.Seconds(), map[row.ColumnID]contents{}
	for _, r := range k.reads {
		if r.columns != nil {
			if err := val.checkColumns(k.Table, &r, page); err != nil {
				return err
			}
			continue
		}
		c, known := byColumns[r.unknown]
		if !known {
			read, err := val.contentsOf(k.Table.Storage, page, nil, second, r.unknown)
			if err != nil {
				return err
			}
			c, byColumns[r.unknown] = read, read
		}
		switch now := c.ofWindow(r.window); {
		case !now.agrees(r.digest, min(r.depends, versions)):
			return conflict("a row of table %s that was read has changed", k.Table.FullName())
		case !now.agrees(r.digest, r.depends):
			return conflict("another transaction has locked a row of table %s", k.Table.FullName())
		}
	}
	return nil
}

// reread is holds for a page that it reads by itself.
func (val *validator) reread(ctx context.Context, k *check, level consistency.Level) error {
	page, err := val.fetchWhole(ctx, coordinator.ReadRequest{Level: level, Table: k.Table, Spec: k.spec()})
	if err != nil {
		return err
	}
	return val.holds(k, page)
}

// validate repeats reads by key at a consistency level, and then scans. It fails if any of them has changed.
func (val *validator) validate(ctx context.Context, level consistency.Level, checks []check, scans []scan) error {
	if err := inParallel(checks, func(k *check) error { return val.reread(ctx, k, level) }); err != nil {
		return err
	}
	return inParallel(scans, func(s *scan) error { return val.rescan(ctx, s) })
}

// validateLog repeats the logged reads of a table at QUORUM, in the order of their rows.
func (val *validator) validateLog(ctx context.Context, t *schema.Table, log []keyRead) error {
	sorted := make([]*keyRead, len(log))
	for i := range log {
		sorted[i] = &log[i]
	}
	var steps sched.Steps
	slices.SortFunc(sorted, func(p, q *keyRead) int {
		_ = steps.Add(ctx, 1) // The loop below notices the end of ctx.
		return p.compare(q.treeKey)
	})
	steps.End()
	var work sched.Estimate
	for len(sorted) > 0 && ctx.Err() == nil {
		var checks []check
		taken, now := 0, val.cluster.Seconds()
		for bytes := 0; taken < min(len(sorted), validatedReads) && bytes < validatedBytes; taken++ {
			checks, bytes = withRead(checks, t, sorted[taken], now), bytes+sorted[taken].bytes
		}
		if err := val.validateMany(ctx, checks); err != nil {
			return err
		}
		work.Add(ctx, time.Duration(taken)*digestCost)
		sorted = sorted[taken:]
	}
	return context.Cause(ctx)
}

// validateMany is validate at QUORUM, with reads that share their requests.
func (val *validator) validateMany(ctx context.Context, checks []check) error {
	reads := make([]coordinator.ReadRequest, len(checks))
	for i := range checks {
		reads[i] = coordinator.ReadRequest{Level: consistency.Quorum, Table: checks[i].Table, Spec: checks[i].spec()}
	}
	return val.fetchEach(ctx, reads, func(i int, page []byte) error { return val.holds(&checks[i], page) })
}
