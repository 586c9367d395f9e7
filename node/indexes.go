package node

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage/core"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
)

// indexesOf gives the indexes and views of a table as storage keeps them.
func indexesOf(t *schema.Table) (list []storeapi.Index) {
	for _, x := range t.Indexes {
		c, _ := t.Column(x.Column)
		if options := plan.VectorOptions(t, x); options != nil {
			list = append(list, storeapi.Index{ID: x.Storage, Table: t.Storage, Column: c.ID, Vector: options})
		}
		if !x.IsKept(t) || x.Sorted {
			continue
		}
		kept := storeapi.Index{ID: x.Storage, Table: t.Storage, Column: c.ID, Static: c.Kind == schema.Static, Term: x.TermEncoder(t)}
		if c.Kind != schema.Regular || c.Type.IsMultiCell() || x.Cuts() || c.Missing != nil {
			kept.Values = func(key, clustering []byte, v row.View, now int64) [][]byte {
				return x.Values(t, key, clustering, v, now)
			}
		}
		kept.ByPath = c.Type.IsMultiCell() && (c.Type.Kind == types.Set || x.Target == schema.IndexKeys)
		if t.Series != nil && c.Kind == schema.PartitionKey {
			kept.Static, kept.Values = true, keyValue(t, c)
		}
		list = append(list, kept)
	}
	for _, x := range t.SortedIndexes() {
		if sorted := plan.NewSorted(t, x, sql.CompileFormula); sorted != nil {
			list = append(list, sorted.Stored())
		}
	}
	for _, v := range t.Views {
		list = append(list, storeapi.Index{ID: v.Storage, Table: t.Storage, Place: v.Of(t).Place})
	}
	return list
}

// keyValue finds a whole series by a column of its partition key.
func keyValue(t *schema.Table, c *schema.Column) func(key, _ []byte, _ row.View, _ int64) [][]byte {
	return func(key, _ []byte, _ row.View, _ int64) [][]byte {
		values, err := t.SplitPartitionKey(nil, key)
		if err != nil {
			return nil // what is no key has no values
		}
		return values[c.Position : c.Position+1]
	}
}

// kindOf says how storage keeps a table. Pebble has neither LZ4 nor Deflate: its default stands in for the one, Zstd for the other.
func kindOf(t *schema.Table) core.TableKind {
	if t.Options.Memory {
		return core.InMemory
	}
	switch t.Options.Compressor() {
	case "", "NoopCompressor":
		if strings.HasSuffix(t.Name, schema.ChunksSuffix) && schema.BucketChunks.Fits(t) {
			return core.InBlobFiles
		}
		return core.Uncompressed
	case "SnappyCompressor":
		return core.Snappy
	case "ZstdCompressor", "DeflateCompressor":
		return core.Zstd
	}
	return core.OnDisk
}

// Built is for system.built_views.
func (c *cluster) Built(view row.StorageID) bool { return c.store.Indexes.Built(view) }

// Narrowest takes this node's entries for a sample of the ring's.
func (c *cluster) Narrowest(leads []storeapi.Lead) int { return c.store.Indexes.Narrowest(leads) }

// Entries is that of this node's storage.
func (c *cluster) Entries(lead storeapi.Lead, most float64) float64 {
	return c.store.Indexes.Entries(lead, most)
}

// Stride is that of this node's storage.
func (c *cluster) Stride(lead storeapi.Lead, reverse bool, skip int) (first, next []byte, ok bool) {
	return c.store.Indexes.Stride(lead, reverse, skip)
}

// SameOwners gives the last token up to which what follows a token has the same owners.
func (c *cluster) SameOwners(t *schema.Table, after vnodes.Token) vnodes.Token {
	place, _, ok := c.View().PlacementOf(t)
	if !ok {
		return vnodes.MaxToken // the read will say that it is gone
	}
	_, end := place.Run(after)
	return end
}

// BuiltShare is for system_views.index_builds.
func (c *cluster) BuiltShare(id row.StorageID) float64 { return c.store.Indexes.BuiltShare(id) }

// awaitGlobalIndex waits a while for the build of the global index that a decided change has created, if it has.
func (c *cluster) awaitGlobalIndex(ctx context.Context, ch *schema.Change, t *schema.Table) (warning string, err error) {
	keeper := c.transactional.Load()
	for _, x := range t.Indexes.Global() {
		if !x.Building || x.Column != ch.Index.Column {
			continue
		}
		later := fmt.Sprintf("Global index %s is being built in the background, which requires a quorum of each range "+
			"and the delivery of hints. Until then, queries scan the table.", x.Name)
		if blocked := keeper.Blocked(t); blocked != nil {
			return later + waitsFor(blocked), nil
		}
		wait, cancel := context.WithTimeout(ctx, migrationWait)
		exists, err := keeper.AwaitGlobal(wait, t, x)
		cancel()
		if err != nil {
			warning = later
		} else if !exists {
			return "", &schema.Error{Kind: schema.ErrInvalid, Msg: fmt.Sprintf("Could not create global index %s: it was dropped while "+
				"it was being built, by a statement or because a row's primary key is too long for it", x.Name)}
		}
	}
	return warning, nil
}

// withGraceForIndex returns the context of a change's proposal. That of CREATE INDEX outlasts its statement for a
// moment, because a cancelled statement has to learn whether there is an index to drop.
func withGraceForIndex(ctx context.Context, ch *schema.Change) (_ context.Context, stop func()) {
	if ch.Op != schema.CreateIndex || constraints.BeforeBuildOf(ctx) == nil || ctx.Err() != nil {
		return ctx, func() {}
	}
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	unwatch := context.AfterFunc(ctx, func() { time.AfterFunc(agreementTimeout, cancel) })
	return longer, func() {
		unwatch()
		cancel()
	}
}
