package distributed

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/operators"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/rowkey"
)

// rowsPerRequest is how many rows of a page are read in the time of one more request to the replicas.
var rowsPerRequest = sizes.Vary("distributed.rowsPerRequest", 16, 1)

// cachedPage returns a task's page from the columnar cache, at the query's consistency level. With any other origin than
// fromCache, the coordinator has to read the page.
func (s *scan) cachedPage(ctx context.Context, t *task) (page, rowOrigin) {
	if s.node.Past != nil || s.private || !s.cacheable() {
		return page{}, notCacheable
	}
	q := s.quorumOf(t)
	if q == nil && (t.replaces != nil || s.node.Table.Options.Memory || s.terms.Level.IsSerial()) {
		return page{}, notCacheable
	}
	if q == nil {
		return page{}, notConfirmed
	}
	var read rowOrigins
	b, kept := s.block(ctx, t, &read)
	if b == nil {
		return page{}, notConfirmed
	}
	differing, ok := s.confirmBlock(ctx, q, b)
	if !ok {
		return page{}, notConfirmed
	}
	why := replicasDiffer
	if at := s.snapshotOf(s.node); at != nil { // last, so that it covers all that was compared
		newer, _, known := s.Changed(b.key.Table, s.PinnedVersion(at.ID, b.key.Table), b.in)
		if !known {
			return page{}, notYetCached // when the snapshot was taken
		}
		if differing = rowkey.Union(append(differing, newer...)); len(newer) > 0 {
			why = afterSnapshot
		}
	} else { // A later read of only some rows could show a part of a partition's batch.
		differing = rowkey.Widen(differing, nil)
	}
	if differing = rowkey.Intersect(differing, []rowkey.Interval{b.in}); len(differing) > 0 {
		if b = new(*b); !s.overlay(ctx, b, differing, &read[why]) {
			return page{}, why
		}
	}
	if s.mayHaveEmptyKeys(ctx, b) {
		return page{}, notCacheable
	}
	read.complete(b.Rows)
	s.origins.add(read[:])
	rows := func(sieves []eval.Sieve) operators.Node { return b.rowsFor(s, sieves) }
	return page{outcome: outcome{next: b.Next, read: b.Rows, cached: kept}, rows: rows}, fromCache
}

// overlay replaces some intervals of a query's own copy of a block by what an ordinary read returns.
func (s *scan) overlay(ctx context.Context, b *block, list []rowkey.Interval, read *int64) bool {
	if len(list) > 1+b.Rows/rowsPerRequest || !s.loadKeys(b) {
		return false
	}
	rows, ok := b.patch(ctx, s.replicaPages(), s.terms.Seconds, list, maxBlockRows())
	*read = int64(rows)
	return ok && s.prepare(ctx, b)
}

// rowOrigin says where a scan's rows came from, or why they didn't come from the columnar cache. The list only grows.
type rowOrigin int

const (
	fromCache rowOrigin = iota
	notYetCached
	mostlyChanged
	changedRow
	replicasDiffer
	afterSnapshot
	notConfirmed
	notCacheable
	originCount
)

var originTexts = [originCount]string{
	notYetCached:   "not cached yet",
	mostlyChanged:  "in outdated blocks",
	changedRow:     "changed or expired",
	replicasDiffer: "where replicas differed",
	afterSnapshot:  "written after the snapshot",
	notConfirmed:   "with replicas moving or unavailable",
	notCacheable:   "in scans that cannot use the cache",
}

// rowOrigins counts rows by their origin.
type rowOrigins [originCount]int64

// complete counts the rest of a page's rows as cached.
func (o *rowOrigins) complete(rows int) {
	left := int64(rows)
	for origin := range o {
		o[origin] = min(o[origin], left)
		left -= o[origin]
	}
	o[fromCache] = left
}

// explain returns the line for EXPLAIN ANALYZE, if a table was scanned.
func (o *rowOrigins) explain() []string {
	if *o == (rowOrigins{}) {
		return nil
	}
	var others []string
	for origin, text := range originTexts {
		if text != "" && o[origin] > 0 {
			others = append(others, fmt.Sprintf("%d %s", o[origin], text))
		}
	}
	line := fmt.Sprintf("Columnar cache: %d rows", o[fromCache])
	if others != nil {
		line += "; read from the table: " + strings.Join(others, ", ")
	}
	return []string{line}
}

// originCounts are the rowOrigins of a query's tasks.
type originCounts [originCount]atomic.Int64

func (c *originCounts) add(rows []int64) {
	for origin := range min(len(c), len(rows)) {
		c[origin].Add(rows[origin])
	}
}

func (c *originCounts) load() *rowOrigins {
	var o rowOrigins
	for origin := range c {
		o[origin] = c[origin].Load()
	}
	return &o
}
