package txn

import (
	"errors"
	"slices"

	"github.com/nodedb/nodedb/gossip/paxos"
	"github.com/nodedb/nodedb/vnodes/base/limits"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/storeapi"
)

// ErrNeedsFirstRow is what Decide returns if its page StopsBeforeFirstRow, and its answer depends on that row. Decide
// is then called again with a page that reaches further, and may have several live rows.
var ErrNeedsFirstRow = errors.New("the read has stopped before the first live row of the partition")

// searchRows is the first row limit of a rowSearch. A replica that has missed deletions counts deleted rows as live.
var searchRows = sizes.Vary("txn.searchRows", 1024, 1)

// StopsBeforeFirstRow reports whether a read is for a partition's first live row, and its page ends before one.
// Replicas take a row for live that has only unreadable cells, of dropped columns, and so stop there too.
func StopsBeforeFirstRow(spec *storeapi.ReadSpec, unreadable row.Hidden, page []byte) bool {
	if spec.RowLimit != 1 || len(spec.Slices) > 0 || spec.NoRows {
		return false
	}
	live := func(v row.View) bool { return len(v) > 0 && v.LiveAt(spec.Now) }
	var reader row.PageReader
	for reader.Reset(page); ; {
		switch event, err := reader.Next(); {
		case err != nil, event == row.PageRow && live(unreadable.Visible(reader.Row)):
			return false
		case event == row.PageEnd:
			return reader.Stop() != nil && !reader.Stop().Done
		}
	}
}

// nextSearchRows returns the row limit of the page that follows one with a limit of rows.
func nextSearchRows(rows int) int { return min(max(searchRows, 2*rows), 1<<29) }

// WithFirstRows calls decide with the pages of the request's reads. For as long as decide returns ErrNeedsFirstRow, it
// reads on, and calls decide again.
func (tx *Transaction) WithFirstRows(reads []Read, decide func(pages [][]byte) error) error {
	pages := tx.Pages
	for rows := 2; ; rows = min(4*rows, 1<<28) { // few at first, because a SQL transaction validates all that it reads
		verdict := decide(pages)
		if !errors.Is(verdict, ErrNeedsFirstRow) {
			return verdict
		}
		pages = slices.Clone(pages)
		advanced := false
		for i, read := range reads {
			if !StopsBeforeFirstRow(&read.Spec, read.Table.Unreadable(), pages[i]) {
				continue
			}
			var err error
			if pages[i], err = tx.readOn(read, pages[i], rows); err != nil {
				return err
			}
			advanced = true
		}
		if !advanced {
			return verdict
		}
	}
}

// readOn returns a page of a read, extended by the next one.
func (tx *Transaction) readOn(read Read, page []byte, rows int) ([]byte, error) {
	parts, stop, err := row.PageMutations(read.Spec.Storage, page)
	if err != nil {
		return nil, err
	}
	page = read.Spec.PageOf(parts, nil)
	read.Spec.After, read.Spec.RowLimit = stop.Clone(), rows
	next, err := tx.Read(read)
	if err != nil {
		return nil, err
	}
	return PageAfter(read.Table, [][]byte{page, next[0]})
}

// restartFactor is how much larger the pages of a restarted rowSearch are. They fill half of a message.
const restartFactor = limits.Message / 2 / maxReadBytes

// rowSearch reads past a partition's leading dead rows, one page with each prepare. The pages show one state of the
// partition only if nothing was committed between them, so a commit restarts the search. Steady commits must not starve
// it: a restart counts as a lost round, which makes coordinators take turns, and tries to read all in one page.
type rowSearch struct {
	committed paxos.Ballot
	first     []byte        // the first page, without its stop
	after     *row.Position // nil until the first page is read
	rows      int           // the row limit of the next page
	restarted bool
}

// applyTo makes a read that of the next page.
func (s *rowSearch) applyTo(spec *storeapi.ReadSpec) {
	spec.After, spec.RowLimit = s.after, s.rows
	if s.restarted {
		spec.ByteLimit, spec.WorkLimit = restartFactor*maxReadBytes, restartFactor*maxReadWork
	}
}

// searchOn makes the next round read on from where a page stops.
func (p *proposer) searchOn(page []byte, committed paxos.Ballot) error {
	p.group[0].err = nil // a request without slices is its group's only member
	parts, stop, err := row.PageMutations(p.r.Spec.Storage, page)
	if err != nil {
		return err
	}
	if p.search == nil {
		p.search = &rowSearch{}
	}
	s := p.search
	if s.after == nil {
		s.committed, s.first = committed, p.r.Spec.PageOf(parts, nil)
	}
	s.after, s.rows = stop.Clone(), nextSearchRows(s.rows)
	return nil
}

// pageOf returns the page for Decide, or errContended if a commit has restarted the search.
func (p *proposer) pageOf(list promises, committed paxos.Ballot) ([]byte, error) {
	page, err := list.page(p.r.Spec.Storage)
	switch s := p.search; {
	case err != nil, s == nil, s.after == nil:
		return page, err
	case s.committed != committed:
		*s = rowSearch{rows: nextSearchRows(s.rows), restarted: true}
		return nil, errContended
	default:
		return PageAfter(p.r.Table, [][]byte{s.first, page})
	}
}
