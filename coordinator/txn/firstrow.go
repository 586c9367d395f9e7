package txn

import (
	"errors"

	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storage"
)

// ErrNeedsFirstRow is what Decide returns if its page StopsBeforeFirstRow, and its answer depends on that row. Decide
// is then called again with a page that reaches further, and may have several live rows.
var ErrNeedsFirstRow = errors.New("the read has stopped before the first live row of the partition")

// searchRows is the row limit of a rowSearch. A replica that has missed deletions counts deleted rows as live.
var searchRows = sizes.Vary("txn.searchRows", 1024, 1)

// StopsBeforeFirstRow reports whether a read is for a partition's first live row, and its page ends among tombstones.
func StopsBeforeFirstRow(spec *storage.ReadSpec, page []byte) bool {
	if spec.RowLimit != 1 || len(spec.Slices) > 0 || spec.NoRows {
		return false
	}
	var reader row.PageReader
	for reader.Reset(page); ; {
		switch event, err := reader.Next(); {
		case err != nil, event == row.PageRow && len(reader.Row) > 0 && reader.Row.LiveAt(spec.Now):
			return false
		case event == row.PageEnd:
			return reader.Stop() != nil && !reader.Stop().Done
		}
	}
}

// rowSearch reads past a partition's leading tombstones, one page with each prepare. The pages show one state of the
// partition only if nothing was committed between them, so a commit restarts the search.
type rowSearch struct {
	committed paxos.Ballot
	first     []byte // the first page, without its stop
	after     *row.Position
}

// searchOn makes the next round read on from where a page stops.
func (p *proposer) searchOn(page []byte, committed paxos.Ballot) error {
	p.group[0].err = nil // a request without slices is its group's only member
	parts, stop, err := row.PageMutations(p.r.Spec.Storage, page)
	if err != nil {
		return err
	}
	if p.search == nil {
		p.search = &rowSearch{committed: committed, first: p.r.Spec.PageOf(parts, nil)}
	}
	p.search.after = stop.Clone()
	return nil
}

// pageOf returns the page for Decide. If ok is false without an error, another round has to read it.
func (p *proposer) pageOf(list promises, committed paxos.Ballot) (page []byte, ok bool, err error) {
	if p.search != nil && p.search.committed != committed {
		p.search = nil
		return nil, false, nil
	}
	if page, err = list.page(p.r.Spec.Storage); err == nil && p.search != nil {
		page, err = PageAfter(p.r.Table, [][]byte{p.search.first, page})
	}
	return page, err == nil, err
}
