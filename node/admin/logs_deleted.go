package admin

import (
	"context"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/coordinator/outbox"
	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// This file answers the routes of logs.go from a snapshot of deleted logs, with what this node alone has.

func deletedLogs(s *snapshot.Snapshot, st *metalog.State, store *storage.Engine) (logs []changes.DeletedLog) {
	for _, t := range st.Catalog.Stored() {
		if t.Log != nil && slices.Contains(s.Logs, uint32(t.Log.Storage)) {
			logs = append(logs, changes.DeletedLog{Table: t, Store: store})
		}
	}
	return logs
}

func (a *API) deletedHeads(ctx context.Context, name string) (answer api.LogHeads, err error) {
	err = a.Snapshots.Shelf.ReadLogs(name, func(s *snapshot.Snapshot, st *metalog.State, store *storage.Engine) error {
		a.describeLogs(&answer, st)
		for _, l := range deletedLogs(s, st, store) {
			h := api.LogHead{Storage: uint32(l.Table.Log.Storage)}
			for stream := range l.Table.Log.Streams {
				head, complete, err := l.Head(ctx, stream)
				if err != nil {
					return err
				}
				h.Heads, h.Watermarks = append(h.Heads, head.String()), append(h.Watermarks, complete)
			}
			answer.Logs = append(answer.Logs, h)
		}
		return nil
	})
	return answer, err
}

func (a *API) deletedBatches(ctx context.Context, name string, stream outbox.Stream, after changes.Position) (changes.StoredPage, error) {
	var page changes.StoredPage
	err := a.Snapshots.Shelf.ReadLogs(name, func(s *snapshot.Snapshot, st *metalog.State, store *storage.Engine) (err error) {
		for _, l := range deletedLogs(s, st, store) {
			if l.Table.Log.Storage == stream.Log {
				page, err = l.Stored(ctx, stream.Index, after)
				return err
			}
		}
		return fmt.Errorf("%w %s does not have the change log %d", snapshot.ErrInvalid, name, stream.Log)
	})
	return page, err
}
