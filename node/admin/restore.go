package admin

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/query/server/httpapi"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// maxRestoreBody bounds a page of a restore, which may end with the largest row there is.
const maxRestoreBody = 512 << 20

// restoredWrite bytes go as one write: requests wait behind it.
var restoredWrite = sizes.Vary("admin.restoredWrite", 256<<10, 64)

// restoredTable returns the table in a request's path, unless it has another ID than table_id.
func restoredTable(catalog *schema.Catalog, r *http.Request) (*schema.Table, error) {
	t, ok := catalog.Table(r.PathValue("keyspace"), r.PathValue("table"))
	if !ok {
		return nil, errNoTable(catalog, r)
	}
	if id := r.URL.Query().Get("table_id"); id != "" && id != hex.EncodeToString(t.ID[:]) {
		return nil, wire.Errorf(wire.CodeInvalid, "%s is the name of another table now, after a RENAME or DROP", t.FullName())
	}
	return t, nil
}

// restore writes rows with the timestamps that they have. The body:
//
//	| snapshot.Layout, a line of JSON | page (vnodes/row); nothing: only see that the layout fits |
func (a *API) restore(r *http.Request) (httpapi.Health, error) {
	t, err := restoredTable(a.Cluster.Catalog(), r)
	if err != nil {
		return wellDone, err
	}
	room := restoreBuffers.Get().(*[]byte)
	ms, err := restoredRows(r.Context(), t, http.MaxBytesReader(nil, r.Body, maxRestoreBody), room, false)
	if err != nil {
		return wellDone, wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	for i := 0; i < len(ms) && t.Has(schema.TraitBucket) && (t.Options.Merging() || !t.Options.Restoring()); i++ {
		if err := a.reconcileRecords(r.Context(), t, &ms[i]); err != nil {
			return wellDone, restoreFailure(t, err)
		}
	}
	if t.Has(schema.TraitItems) && t.Has(schema.TraitChangeLog) {
		if ms, err = a.withoutStoredItems(r.Context(), t, ms); err != nil {
			return wellDone, restoreFailure(t, err)
		}
	}
	var parts []row.Mutation
	for len(ms) > 0 {
		count, err := a.sendFile(r.Context(), t, ms)
		for i := 0; err != nil && i < count; i++ {
			parts = ms[i].Split(parts)
		}
		ms = ms[count:]
	}
	if len(parts) == 0 { // writes may use it beyond their answers
		buffers.Return(&restoreBuffers, room)
	}
	for len(parts) > 0 {
		now := 0
		for size := 0; now < len(parts) && size < restoredWrite; now++ {
			size += parts[now].Size()
		}
		now = row.Together(parts[:now])
		if err := a.writeToAll(r.Context(), t, parts[:now]); err != nil {
			return wellDone, restoreFailure(t, err)
		}
		parts = parts[now:]
	}
	return wellDone, nil
}

// restoreFailure is the answer to a page that could not be written. A series table refuses as invalid the write
// timestamps at or below its purge horizon.
func restoreFailure(t *schema.Table, err error) error {
	if t.Series != nil && errors.Is(err, schema.ErrInvalid) {
		return wire.Errorf(wire.CodeInvalid, "cannot merge the backup into series table %s, which has dropped write timestamps "+
			"as old as the backup's: restore under another name with --as, or truncate the table first", t.FullName())
	}
	if t.Log != nil && errors.Is(err, row.ErrTooLarge) {
		return wire.Errorf(wire.CodeInvalid, "cannot merge the backup into %s (%v): restore under another name with --as",
			t.FullName(), err)
	}
	return wire.Errorf(wire.CodeOverloaded, "a restore must write to all replicas that are up, and to a majority: %v", err)
}

// restoredRows reads the body of a request, which has rows or their outlines.
func restoredRows(ctx context.Context, t *schema.Table, from io.Reader, room *[]byte, outlines bool) ([]row.Mutation, error) {
	body := bytes.NewBuffer((*room)[:0])
	if _, err := body.ReadFrom(from); err != nil {
		return nil, err
	}
	*room = body.Bytes()
	head, page, _ := bytes.Cut(*room, []byte("\n"))
	var layout snapshot.Layout
	if err := json.Unmarshal(head, &layout); err != nil {
		return nil, fmt.Errorf("invalid table layout in the first line: %w", err)
	}
	ids, err := layout.Into(t)
	if err != nil || len(page) == 0 {
		return nil, err
	}
	task := sched.Begin(ctx)
	defer task.End()
	if err := row.CheckPage(page); err != nil {
		return nil, err
	}
	task.Checkpoint()
	ms, _, err := row.PageMutations(t.Storage, page)
	filler := layout.Filler(t, ids)
	for i := range ms {
		task.Checkpoint()
		m := &ms[i]
		m.Token = t.Token(m.Key)
		layout.DropHidden(m)
		if ids.Apply(m); !outlines {
			filler.Apply(m)
		}
	}
	return slices.DeleteFunc(ms, writesNothing), err
}

func writesNothing(m row.Mutation) bool { return len(m.Header)+len(m.Rows) == 0 }

// withoutDown returns a context in which ALL does not require the replicas that are down. A merge of counters requires
// them: a replica that lacked its own shard would count on from zero. In a new table, no restored shard is a replica's own.
func (a *API) withoutDown(ctx context.Context, t *schema.Table) context.Context {
	isNew := t.Options.Restoring() && !t.Options.Merging()
	if t.IsCounter() && !isNew {
		return ctx
	}
	return a.Coordinator.WithoutDown(ctx)
}

// writeToAll writes to all replicas that are up. The others get hints.
func (a *API) writeToAll(ctx context.Context, t *schema.Table, ms []row.Mutation) error {
	request := coordinator.WriteRequest{Level: consistency.All, Kind: coordinator.WriteUnloggedBatch, Writes: make([]coordinator.Write, len(ms))}
	for i := range ms {
		request.Writes[i] = coordinator.Write{Table: t, Mutation: ms[i]}
	}
	done := make(chan error, 1)
	a.Coordinator.Write(a.withoutDown(ctx, t), &request, func(err error) { done <- err })
	return <-done
}
