package acceptor

import (
	"bytes"
	"context"
	"slices"

	"github.com/nodedb/nodedb/coordinator/message"
	"github.com/nodedb/nodedb/coordinator/readrepair"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// use returns a pin's rows and the commits that belong to them. The caller calls done unless there is an error.
func (ps *pins) use(id message.SnapshotID) (rows storeapi.Pin, kept []keptCommit, done func(), err error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p := ps.byID[id]
	if p == nil || p.rows == nil {
		return nil, nil, nil, errNoPin
	}
	if p.cut { // a cut at 0 includes no commit, so reads don't wait for it
		kept = p.kept
	}
	p.readers++
	return p.rows, kept, func() {
		ps.mu.Lock()
		defer ps.mu.Unlock()
		p.readers--
		p.closeIfUnused()
	}, nil
}

// KeptCommits returns the commits that a snapshot has beside the pinned rows, and whether this replica has the snapshot.
func (a *Acceptor) KeptCommits(id message.SnapshotID) (commits []row.Mutation, kept bool) {
	_, list, done, err := a.pins.use(id)
	if err != nil {
		return nil, false
	}
	defer done()
	for i := range list {
		commits = append(commits, list[i].mutation)
	}
	return commits, true
}

// PinnedVersion returns the version of a table's changed rows that is not newer than a snapshot's rows, or 0.
func (a *Acceptor) PinnedVersion(id message.SnapshotID, table row.StorageID) uint64 {
	rows, _, done, err := a.pins.use(id)
	if err != nil {
		return 0
	}
	defer done()
	return rows.Version(table)
}

// ReadPinned returns a page of a pin's rows, merged with its commits.
func (a *Acceptor) ReadPinned(ctx context.Context, m *message.ReadMessage, buf []byte) ([]byte, error) {
	rows, kept, done, err := a.pins.use(m.Snapshot)
	if err != nil {
		return nil, err
	}
	defer done()
	spec := m.Spec
	commits, err := metBy(&spec, kept)
	if err != nil {
		return nil, err
	}
	if commits == nil {
		return rows.Read(ctx, &spec, buf)
	}
	// These leave out rows or cells that the commits may need.
	spec.NoRows, spec.Count, spec.Local.Columns, spec.PartitionRows, spec.Local.Also = false, false, nil, 0, nil
	if slices.ContainsFunc(commits, writesStatics) {
		spec.Match, spec.Between = nil, nil
	}
	if slices.ContainsFunc(commits, func(c row.Mutation) bool { return len(c.Rows) > limits.Items }) {
		spec.Match, spec.Between, spec.OmitDead = nil, nil, 0
	}
	page, err := rows.Read(ctx, &spec, nil)
	if err != nil {
		return nil, err
	}
	pages := [][]byte{page, spec.PageOf(commits, nil)}
	// An index does not lead to rows that match only with a commit, and an omitted tombstone may cover a commit.
	omitted := row.OmittedOf(page)
	if spec.Match != nil || omitted.Count > 0 {
		if page, err = beneath(ctx, rows, &spec, commits); err != nil {
			return nil, err
		}
		pages = append(pages, page)
	}
	merged, err := readrepair.MergeInOrder(spec.Storage, pages, spec.Reverse, spec.Descending())
	if err != nil {
		return nil, err
	}
	return append(buf, omitted.AppendTo(merged.Page)...), nil
}

// writesStatics reports whether a commit has static cells, which make a read scan instead of using its index.
func writesStatics(c row.Mutation) bool {
	h, err := row.DecodeHeader(c.Header)
	return err != nil || len(h.Static) > 0
}

// metBy returns what a read meets of some commits, one mutation for each partition.
func metBy(spec *storeapi.ReadSpec, kept []keptCommit) (met []row.Mutation, err error) {
	places := map[string]int{}
	for i := range kept {
		part, some := spec.Meets(&kept[i].mutation)
		if !some {
			continue
		}
		at, known := places[string(part.Key)]
		if !known {
			places[string(part.Key)], met = len(met), append(met, part)
			continue
		}
		both, err := row.MergeMutations([]*row.Mutation{&met[at], &part})
		if err != nil {
			return nil, err
		}
		met[at], _ = spec.Meets(both)
	}
	return met, nil
}

// beneath returns a page of the pinned rows that some commits write, in the order of the commits.
func beneath(ctx context.Context, rows storeapi.Pin, of *storeapi.ReadSpec, commits []row.Mutation) ([]byte, error) {
	pages := make([][]byte, len(commits))
	for i, c := range commits {
		spec := storeapi.ReadSpec{Storage: c.Storage, Token: c.Token, Key: c.Key, Reverse: of.Reverse, Now: of.Now, ByteLimit: limits.Message}
		for _, e := range c.Rows {
			spec.Slices = append(spec.Slices, storeapi.Slice{Start: e.Clustering, End: append(slices.Clip(e.Clustering), 0)})
		}
		if of.Match != nil && c.Header != nil { // what a backdated deletion leaves of any row may match
			if spec.Slices, spec.ByteLimit = of.Slices, of.ByteLimit; of.After != nil && bytes.Equal(of.After.Key, c.Key) {
				spec.After = of.After
			}
		} else if c.Rows == nil { // only the header is needed
			spec.Slices = []storeapi.Slice{{End: []byte{}}}
		}
		var err error
		if pages[i], err = rows.Read(ctx, &spec, nil); err != nil {
			return nil, err
		}
	}
	return row.Concat(pages)
}
