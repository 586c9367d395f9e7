package admin

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"

	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// checksumPage is how many bytes a checksum reads at a time.
const checksumPage = 1 << 20

// replicaChecksum answers /v1/replica/KEYSPACE/TABLE: what this node itself holds, to hold replicas against each other.
func (a *API) replicaChecksum(w http.ResponseWriter, r *http.Request) {
	sum, err := a.Checksum(r.Context(), r.PathValue("keyspace"), r.PathValue("table"))
	switch {
	case errors.Is(err, schema.ErrNoTable):
		httpapi.Refuse(w, wire.Errorf(wire.CodeInvalid, "%v", err))
	case err != nil:
		httpapi.Refuse(w, err)
	default:
		httpapi.Reply(w, sum)
	}
}

// Checksum reads this node's own copy of a whole table.
func (a *API) Checksum(ctx context.Context, keyspace, name string) (api.Checksum, error) {
	t, ok := a.Cluster.Catalog().Table(keyspace, name)
	if !ok {
		return api.Checksum{}, fmt.Errorf("%s: %w", a.Cluster.Catalog().NameOf(keyspace, name), schema.ErrNoTable)
	}
	return a.checksum(ctx, storeapi.ReadSpec{Storage: t.Storage, Range: vnodes.Range{Start: vnodes.MinToken, End: vnodes.MaxToken},
		Now: a.Clock.Seconds(), ByteLimit: checksumPage})
}

// checksum reads what the spec says, page by page.
func (a *API) checksum(ctx context.Context, spec storeapi.ReadSpec) (sum api.Checksum, err error) {
	ctx, task, end := sched.Join(ctx)
	defer end()
	var chain, buf, last []byte
	for {
		page, err := a.Store.Read(ctx, &spec, buf)
		if err != nil {
			return sum, err
		}
		stop, err := countPage(&sum, page, last)
		if err != nil {
			return sum, err
		}
		task.Disk(len(page))
		task.Checkpoint()
		d := readrepair.Digest(page)
		chain = append(chain, d[:]...)
		if stop == nil {
			break
		}
		buf, spec.After = page, stop.Clone()
		last = spec.After.Key
	}
	d := readrepair.Digest(chain)
	sum.Digest = hex.EncodeToString(d[:])
	return sum, nil
}

// countPage adds a page; last is the partition that the page before it stopped in.
func countPage(sum *api.Checksum, page, last []byte) (*row.Position, error) {
	var r row.PageReader
	r.Reset(page)
	for {
		ev, err := r.Next()
		if err != nil {
			return nil, err
		}
		switch ev {
		case row.PageEnd:
			return r.Stop(), nil
		case row.PagePartition:
			if !bytes.Equal(r.Key, last) {
				sum.Partitions++
			}
		case row.PageRow:
			sum.Rows++
		}
	}
}

// RangeChecksums reads this node's own copy of the ranges of a table that it owns, as of a time in unix seconds (for what expires).
func (a *API) RangeChecksums(ctx context.Context, keyspace, name string, now int64) ([]api.RangeChecksum, error) {
	view := a.Cluster.View()
	t, ok := view.Catalog.Table(keyspace, name)
	if !ok {
		return nil, fmt.Errorf("%s: %w", a.Cluster.Catalog().NameOf(keyspace, name), schema.ErrNoTable)
	}
	place, _, _ := view.PlacementOf(t)
	var sums []api.RangeChecksum
	for _, rr := range place.Ranges() {
		if rr.Replicas.Contains(a.Self) {
			sum, err := a.checksum(ctx, storeapi.ReadSpec{Storage: t.Storage, Range: rr.Range, Now: now, ByteLimit: checksumPage})
			if err != nil {
				return nil, err
			}
			sums = append(sums, api.RangeChecksum{Range: rr.Range, Checksum: sum})
		}
	}
	return sums, nil
}

// Metadata is the newest metadata entry applied here, and a digest of the state it led to: members, ring and schema. Equal epochs have equal digests.
func (a *API) Metadata() (epoch uint64, digest string) {
	st := a.Log.State()
	d := readrepair.Digest(st.Append(nil))
	return st.Epoch, hex.EncodeToString(d[:])
}
