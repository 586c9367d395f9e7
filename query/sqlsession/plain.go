package sqlsession

import (
	"cmp"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/transaction"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has what a transaction does for plain tables, which have neither snapshots nor locks.

// sendAlone ends the refusals of what works only outside a transaction.
const sendAlone = "send the statement by itself, with autocommit and without BEGIN"

// standsAlone reports whether the running statement is the only one of its transaction that changes anything. It may
// then take effect at once.
func (t *Transaction) standsAlone() bool {
	return !t.Block && (t.Alone || t.Last) && t.draft == nil && (t.buffer == nil || !t.buffer.Pending())
}

// tableReads returns the reads of a query or a write.
func tableReads(p *plan.Plan) []sql.TableRead {
	switch body := p.Body.(type) {
	case *sql.Statement:
		return body.TableReads()
	case *plan.Select:
		return []sql.TableRead{{Table: body.Table, ByKey: body.Where != nil && body.Where.Keys != nil}}
	}
	return nil
}

// NoteFlush says that the client has asked for the results so far, on which its further writes may depend.
func (t *Transaction) NoteFlush() { t.flushed = t.flushed || t.buffer != nil }

// admitReads records or refuses the reads of plain tables by a statement in a transaction block, or by a query in a
// pipeline. It returns the table that an UPDATE or DELETE scans for its own rows, or nil. That scan counts only for later
// statements.
func (t *Transaction) admitReads(e Engine, s *Session, p *plan.Plan, st *transaction.Statement) (searched *schema.Table, _ error) {
	st.Informed = t.flushed && t.buffer != nil && slices.ContainsFunc(st.Writes, t.buffer.Queried)
	if !st.Block && (!t.piped || st.Writes != nil) || !slices.ContainsFunc(p.Tables, lacksSnapshots) {
		return nil, nil
	}
	for _, read := range tableReads(p) {
		table := read.Table
		if table.Base != nil {
			table = table.Base
		}
		if !lacksSnapshots(read.Table) || t.openBuffer(e).Schema.IsPrivate(table) {
			continue
		}
		if st.Block && st.Repeatable && !st.Serializable && !read.FindsRows && s.Settings.Value(settings.ReadOnly) != "on" {
			return nil, wire.Errorf(wire.CodeInvalid, "%s is not a transactional table, so it has no snapshot for REPEATABLE "+
				"READ: use READ COMMITTED, or set the table's transactional_mode", read.Table.FullName(),
			).WithState(sqlstate.FeatureNotSupported)
		}
		switch {
		case table.Transactional(), table.IsLog(), st.Blind: // A log table has no updates to lose.
		case read.ByKey && table == read.Table && table.Series == nil && !table.IsCounter():
			st.Watches = append(st.Watches, table.Storage)
		case read.FindsRows:
			searched = table
		default:
			t.buffer.NoteScan(table)
		}
	}
	return searched, nil
}

// noteCopied records the reads of plain tables by the INSERT … SELECT that fills a new table in a transaction block.
func (t *Transaction) noteCopied(e Engine, p *plan.Plan) {
	body, ok := p.Body.(*sql.Statement)
	if !t.Block || !ok || body.Write == nil || body.Write.Kind != "INSERT" {
		return
	}
	for _, read := range body.TableReads() {
		table := cmp.Or(read.Table.Base, read.Table)
		if lacksSnapshots(table) && !table.IsLog() && !t.openBuffer(e).Schema.IsPrivate(table) {
			t.buffer.NoteScan(table)
		}
	}
}

// addsRows reports whether a plan of CQL is one write that overwrites nothing.
func addsRows(p *plan.Plan) bool {
	w, ok := p.Body.(*plan.Write)
	return ok && w.AddsRows
}

// lacksSnapshots reports whether a table has stored rows that can change while a transaction reads them. As in
// PostgreSQL, sequences are outside transactions.
func lacksSnapshots(t *schema.Table) bool {
	return !t.Virtual && t.AsOf == 0 && !t.Options.IsSequence() && !coordinator.CanSnapshot(t)
}

func hasTimestamp(p *plan.Plan) bool {
	batch, _ := p.Body.(*plan.Batch)
	return batch != nil && batch.Timestamp != nil ||
		slices.ContainsFunc(p.Writes(), func(w *plan.Write) bool { return w.Timestamp != nil })
}

// checkBuffered refuses the clauses of CQL whose promise a buffered write cannot keep.
func checkBuffered(p *plan.Plan) error {
	if hasTimestamp(p) {
		return wire.Errorf(wire.CodeInvalid, "USING TIMESTAMP is not allowed in a transaction, "+
			"whose writes get the timestamp of COMMIT: "+sendAlone).WithState(sqlstate.FeatureNotSupported)
	}
	for _, w := range p.Writes() {
		if w.If != nil && !w.Table.Transactional() {
			return wire.Errorf(wire.CodeInvalid, "IF is not allowed in a transaction, because table %s is not transactional: "+
				sendAlone, w.Table.FullName()).WithState(sqlstate.FeatureNotSupported)
		}
	}
	return nil
}
