package node

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/snapshot"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// What a restore asks a node besides writing: the schema to plan against, and afterwards how many of its rows are hidden.

// StoredCatalog is the cluster's schema, as schema.DecodeCatalog reads it.
type StoredCatalog struct {
	Catalog []byte `json:"catalog"`
}

func (n *Node) storedCatalog(*http.Request) (StoredCatalog, error) {
	catalog := *n.cluster.Catalog()
	catalog.Roles = nil // a restore doesn't need the password hashes
	return StoredCatalog{catalog.Append(nil)}, nil
}

// HiddenRows is how many of some restored rows a table doesn't show as the backup had them.
type HiddenRows struct {
	Hidden int64 `json:"hidden"`
}

// hiddenRows compares outlines of rows (snapshot.Outline) with a table. The body is that of restore. It writes nothing.
func (n *Node) hiddenRows(r *http.Request) (answer HiddenRows, err error) {
	t, ok := n.cluster.Catalog().Table(r.PathValue("keyspace"), r.PathValue("table"))
	if !ok {
		return answer, fmt.Errorf("%s.%s: %w", r.PathValue("keyspace"), r.PathValue("table"), ErrNoTable)
	}
	ms, err := restoredRows(t, http.MaxBytesReader(nil, r.Body, maxRestoreBody), new([]byte))
	if err != nil {
		return answer, wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	answer.Hidden, err = n.countHidden(r.Context(), t, placeRows(ms))
	if err != nil {
		return answer, wire.Errorf(wire.CodeOverloaded, "reading the restored rows at QUORUM: %v", err)
	}
	return answer, nil
}

// rowPlace identifies a row of a table, or the static row of a partition.
type rowPlace struct {
	token           vnodes.Token
	key, clustering string
	static          bool
}

type placedRow struct {
	rowPlace
	cells row.View
}

// placeRows lists the rows of sound mutations, in their order.
func placeRows(ms []row.Mutation) (list []placedRow) {
	for _, m := range ms {
		key := string(m.Key)
		if header, _ := row.DecodeHeader(m.Header); len(header.Static) > 0 {
			list = append(list, placedRow{rowPlace{m.Token, key, "", true}, header.Static})
		}
		for _, e := range m.Rows {
			list = append(list, placedRow{rowPlace{m.Token, key, string(e.Clustering), false}, e.Fragment})
		}
	}
	return list
}

// start is the position from which a scan reads the row first.
func (p rowPlace) start() *row.Position {
	at := &row.Position{Token: p.token, Key: []byte(p.key)}
	if p.clustering != "" {
		at.Clustering, at.Inclusive = []byte(p.clustering), true
	}
	return at
}

// passedBy reports whether a scan that stopped at a position (nil: at its end) has read the row, if there is one.
func (p rowPlace) passedBy(stop *row.Position) bool {
	if stop == nil || stop.Done && len(stop.Key) == 0 && p.token == stop.Token {
		return true
	}
	switch order := cmp.Or(cmp.Compare(p.token, stop.Token), bytes.Compare([]byte(p.key), stop.Key)); {
	case order != 0:
		return order < 0
	case stop.Done || stop.Clustering == nil:
		return stop.Done
	}
	order := bytes.Compare([]byte(p.clustering), stop.Clustering)
	return p.static || order < 0 || order == 0 && !stop.Inclusive
}

// countHidden scans the table alongside outlines that are in its order. Each read starts at the next outline, and is about
// twice as long as the last was useful, so the work grows with the outlines and not with the table.
func (n *Node) countHidden(ctx context.Context, t *schema.Table, outlines []placedRow) (hidden int64, err error) {
	const leastRows = 16
	spec := storage.ReadSpec{Storage: t.Storage, Now: n.cluster.Seconds(), RowLimit: leastRows}
	for len(outlines) > 0 {
		if spec.After == nil {
			spec.After = outlines[0].start()
			spec.Range = vnodes.Range{Start: outlines[0].token - 1, End: outlines[len(outlines)-1].token}
		}
		actual, stop, err := n.readRows(ctx, t, spec)
		if err != nil {
			return 0, err
		}
		passed := 0
		for ; passed < len(outlines) && outlines[passed].passedBy(stop); passed++ {
			if o := outlines[passed]; snapshot.Hides(actual[o.rowPlace], o.cells, spec.Now) {
				hidden++
			}
		}
		outlines = outlines[passed:]
		spec.After, spec.RowLimit = nil, 2*passed+leastRows
		if passed == 0 {
			spec.After = stop
		}
	}
	return hidden, nil
}

// readRows reads one page at QUORUM.
func (n *Node) readRows(ctx context.Context, t *schema.Table, spec storage.ReadSpec) (map[rowPlace]row.View, *row.Position, error) {
	var page []byte
	done := make(chan error, 1)
	request := coordinator.ReadRequest{Level: consistency.Quorum, Table: t, Spec: spec}
	n.coordinator.Read(ctx, &request, func(answer []byte, err error) {
		page = answer
		done <- err
	})
	if err := <-done; err != nil {
		return nil, nil, err
	}
	ms, stop, err := mutationsOf(t.Storage, page)
	rows := map[rowPlace]row.View{}
	for _, r := range placeRows(ms) {
		rows[r.rowPlace] = r.cells
	}
	return rows, stop, err
}
