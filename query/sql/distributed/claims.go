package distributed

import (
	"bytes"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/base/workers"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// claimLookup finds the rows of a table by the claims of one of its unique indexes.
type claimLookup struct {
	query         *query
	table, claims *schema.Table
}

// newClaimLookup returns nil unless a scan may look its rows up in claims. The alternative is the unique
// index's entries, which are on all nodes.
func newClaimLookup(q *query, node *sql.Scan, keys *sql.Keys) *claimLookup {
	w, t := q.whole, node.Table
	if keys.Claims == nil || w == nil || w.repeatable || q.private {
		return nil
	}
	if !q.isSpread(t) && !w.hasReservedRows(t) { // The entries require a snapshot.
		return nil
	}
	now, exists := w.Catalog().TableByStorage(t.Storage)
	unaltered := exists && (now.Epoch == t.Epoch || w.hasReservedRows(t) && now.SameButForEpoch(t))
	if !unaltered || now.Provisional || !coordinator.CanSnapshot(t) || w.isLockedByOther(t) && !w.hasReservedRows(t) ||
		slices.ContainsFunc(q.Scans, func(s *sql.Scan) bool { return s.Number != node.Number && s.Table.Storage == t.Storage }) {
		return nil
	}
	if claims, ok := w.Catalog().TableByStorage(keys.ClaimsIn); ok && coordinator.CanSnapshot(claims) {
		return &claimLookup{q, t, claims}
	}
	return nil
}

// tasks returns the reads of the rows that some claims name. The scan's conditions drop a row that has lost its
// value since. The reads bypass the statement's transaction, which has not written the table: it would remember them
// as reads by key, and so have more conflicts than with an index.
func (l *claimLookup) tasks(x *eval.Run, keys [][]byte) (list []task, where sql.Restriction) {
	w, t := l.query.whole, l.table
	w.mu.Lock()
	w.direct = append(w.direct, t.Storage, l.claims.Storage)
	w.mu.Unlock()
	var overlap workers.Overlap
	var wave []claimPage
	for i, key := range keys {
		var read claimPage
		x.Pace.Wait(func() {
			if n := overlap.Next(len(keys) - i); n > 0 {
				wave = l.readWave(x.Ctx, &overlap, keys[i:i+n])
			}
			if len(wave) > 0 {
				read, wave = wave[0], wave[1:]
			} else {
				read = l.read(x.Ctx, key)
			}
		})
		page, err := read.page, read.err
		if eval.Check(context.Cause(x.Ctx)); err != nil {
			l.query.requireSnapshot()
		}
		for _, holder := range eval.Must(constraints.ClaimedKeys(t, page)) {
			listed := func(other task) bool { return slices.EqualFunc(other.key, holder, bytes.Equal) }
			if !slices.ContainsFunc(list, listed) {
				list = append(list, task{key: holder})
			}
		}
	}
	return list, sql.Restriction{Where: build.Equal(build.Names(t.Key())...)}
}

type claimPage struct {
	page []byte
	err  error
}

func (l *claimLookup) read(ctx context.Context, key []byte) claimPage {
	q, claims := l.query, l.claims
	spec := storeapi.ReadSpec{Storage: claims.Storage, Token: claims.Token(key), Key: key, Now: q.terms.Seconds}
	r := &coordinator.ReadRequest{Level: q.terms.Level, Table: claims, Spec: spec}
	page, err := coordinator.ReadAndWait(ctx, q.whole.Read, r)
	return claimPage{page, err}
}

func (l *claimLookup) readWave(ctx context.Context, overlap *workers.Overlap, keys [][]byte) []claimPage {
	wave := make([]claimPage, len(keys))
	overlap.Go(len(keys), func(k int) int {
		wave[k] = l.read(ctx, keys[k])
		return len(wave[k].page)
	})
	return wave
}
