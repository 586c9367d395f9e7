package transaction

import (
	"context"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// One step of validateLog has at most validatedReads reads, whose pages had little more than validatedBytes.
var (
	validatedReads = sizes.Vary("transaction.validatedReads", 1024, 2)
	validatedBytes = sizes.Vary("transaction.validatedBytes", 2<<20, 256)
)

const (
	// sliceBytes is the memory of a slice of a window, beside its keys.
	sliceBytes = 48
	// digestCost is the estimated CPU time of comparing one read.
	digestCost = 2 * time.Microsecond
)

// loggedRead is what a large transaction keeps of a pinned keyRead. Nothing looks it up, so it needs no tree.
type loggedRead struct {
	treeKey
	window  window
	digest  digest
	number  int64 // of the next write
	bytes   int   // of its page
	unknown row.ColumnID
	depends aspect
	keys    *keyRead // under FOR KEY SHARE it takes the place of the digest; otherwise nil
}

// loggedReadOf returns a read of a partition without its number. hasRows is false if the page stops before any row.
func (val *validator) loggedReadOf(asked *coordinator.ReadRequest, page []byte, how need) (r loggedRead, hasRows bool, err error) {
	spec := &asked.Spec
	c, err := val.partitionContents(spec, page, asked.Table.NextColumn)
	if err != nil || c.stop != nil && !c.stop.Done && c.stop.Clustering == nil {
		return r, false, err
	}
	r = loggedRead{
		treeKey: treeKey{spec.Token, slices.Clone(spec.Key)}, window: windowOf(spec, spec.Key, c.stop).clone(),
		bytes: len(page), unknown: asked.Table.NextColumn, depends: shareLocks,
	}
	if r.digest = c.ofWindow(r.window); how == shared {
		r.depends = updateLocks
	}
	return r, true, nil
}

func (r loggedRead) at() int64 { return r.number }

// cost returns the memory of the read and of its row's lock.
func (r loggedRead) cost() int {
	bytes := entryBytes + 2*len(r.key)
	for i := 0; i < len(r.window) && !r.window.isOnlyRow(); i++ {
		bytes += sliceBytes + len(r.window[i].Start) + len(r.window[i].End)
	}
	return bytes
}

// readLog is the logged reads of one table, in the order of their numbers.
type readLog []loggedRead

// takePinned moves the pinned reads of a partition to the log, except for those of FOR KEY SHARE. It returns their cost.
func (l *readLog) takePinned(p *partition) (bytes int) {
	pinnedBy := int64(0)
	for _, r := range slices.Collect(p.reads.all) {
		switch {
		case r.pinnedBy == 0:
		case r.only != nil:
			pinnedBy = p.pinnedBy
		default:
			logged := loggedRead{p.treeKey, r.window, r.digest, r.pinnedBy, r.bytes, r.unknown, r.depends, nil}
			*l, bytes = append(*l, logged), bytes+logged.cost()
			p.reads.remove(treeKey{key: r.key})
		}
	}
	p.pinnedBy = pinnedBy
	return bytes
}

// validateLog repeats the logged reads of a table at QUORUM, in the order of their rows.
func (val *validator) validateLog(ctx context.Context, t *schema.Table, log readLog) error {
	sorted := make([]*loggedRead, len(log))
	for i := range log {
		sorted[i] = &log[i]
	}
	var steps sched.Steps
	slices.SortFunc(sorted, func(p, q *loggedRead) int {
		_ = steps.Add(ctx, 1) // The loop below notices the end of ctx.
		return p.compare(q.treeKey)
	})
	steps.End()
	var work sched.Estimate
	for len(sorted) > 0 && ctx.Err() == nil {
		checks, taken := checksOf(t, sorted, val.cluster.Seconds())
		if err := val.validateMany(ctx, checks); err != nil {
			return err
		}
		work.Add(ctx, time.Duration(taken)*digestCost)
		sorted = sorted[taken:]
	}
	return context.Cause(ctx)
}

// checksOf returns the checks of the first of some sorted reads, and how many reads those are.
func checksOf(t *schema.Table, sorted []*loggedRead, now int64) (checks []check, taken int) {
	for bytes, count := 0, 0; taken < min(len(sorted), validatedReads) && bytes < validatedBytes; taken++ {
		r := sorted[taken]
		if count += len(r.window); taken == 0 || r.compare(sorted[taken-1].treeKey) != 0 || count > limits.Items {
			checks, count = append(checks, check{Table: t, treeKey: r.treeKey, now: now}), len(r.window)
		}
		k := &checks[len(checks)-1]
		if r.keys != nil {
			k.reads = append(k.reads, *r.keys)
		} else {
			k.reads = append(k.reads, keyRead{window: r.window, digest: r.digest, unknown: r.unknown, depends: r.depends})
		}
		bytes += r.bytes
	}
	return checks, taken
}

// validateMany is validate at QUORUM, with reads that share their requests.
func (val *validator) validateMany(ctx context.Context, checks []check) error {
	reads := make([]coordinator.ReadRequest, len(checks))
	for i := range checks {
		reads[i] = coordinator.ReadRequest{Level: consistency.Quorum, Table: checks[i].Table, Spec: checks[i].spec()}
	}
	var unread []check
	for i, page := range val.fetchMany(ctx, reads) {
		if page == nil {
			unread = append(unread, checks[i])
		} else if err := val.holds(&checks[i], page); err != nil {
			return err
		}
	}
	return val.validate(ctx, consistency.Quorum, unread, nil)
}
