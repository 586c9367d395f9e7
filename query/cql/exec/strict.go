package exec

import (
	"fmt"
	"maps"
	"slices"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/coordinator/txn"
	"github.com/nodedb/nodedb/query/constraints"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/row"
)

// This file holds a client's CQL to the rules of SQL's tables. Single statements, batches, lightweight transactions and
// BEGIN TRANSACTION all pass their mutations through a rowGuard.

// rowRules are the rules of one write that depend on the stored rows.
type rowRules struct {
	strict  bool // see dialect.StrictWrites
	notNull bool // see dialect.NotNullRows
}

func (rules rowRules) any() bool { return rules.strict || rules.notNull }

// rulesOf returns the rules of a write of the statement that was bound last.
func (r *request) rulesOf(w *plan.Write) rowRules {
	if r.bound == nil || !r.bound.Written {
		return rowRules{}
	}
	return rowRules{strict: w.Strict(), notNull: dialect.NotNullRows.On(w.Table)}
}

// asksForAnyRow reports a strict UPDATE of only static columns, which applies if its partition has any row.
func (rules rowRules) asksForAnyRow(w *plan.Write) bool {
	return rules.strict && w.Updates && len(w.Cells) == 0
}

// rowGuard applies rowRules during one evaluation of a request.
type rowGuard struct {
	r          *request
	partitions map[txn.PartitionID]*guardedPartition
}

// guardedPartition is a partition that the request writes.
type guardedPartition struct {
	page    []byte       // as it was before the request
	current txn.Contents // after the strict writes so far
	notNull bool
	hasTTL  bool // one of its writes has USING TTL
}

// admit takes the last of writes, which w has made, and a page with its rows. If w is strict, admit fails for an
// inserted row that exists, and removes and counts the updated rows that are missing.
func (g *rowGuard) admit(
	writes []coordinator.Write, w *plan.Write, rules rowRules, page []byte,
) (_ []coordinator.Write, missing int, err error) {
	if !rules.any() {
		return writes, 0, nil
	}
	m := &writes[len(writes)-1].Mutation
	p := g.partition(m, page)
	p.notNull, p.hasTTL = p.notNull || rules.notNull, p.hasTTL || w.TTL != nil
	if !rules.strict {
		return writes, 0, nil
	}
	if p.current.Rows == nil {
		if p.current, err = txn.ContentsOf(w.Table, [][]byte{page}); err != nil {
			return nil, 0, err
		}
	}
	live := func(v row.View) bool { return len(v) > 0 && v.LiveAt(g.r.env.Now) }
	isMissing := func(e row.Entry) bool { return !live(p.current.Rows[string(e.Clustering)]) }
	existing := slices.DeleteFunc(slices.Clone(m.Rows), isMissing)
	switch {
	case w.Inserts && len(existing) > 0:
		return nil, 0, constraints.DuplicateKey(w.Table)
	case !w.Updates:
	case len(m.Rows) > 0:
		missing, m.Rows = len(m.Rows)-len(existing), existing
	case !live(p.current.Static) && !slices.ContainsFunc(slices.Collect(maps.Values(p.current.Rows)), live):
		missing = 1
	}
	if missing > 0 && len(m.Rows) == 0 {
		return writes[:len(writes)-1], missing, nil
	}
	return writes, missing, p.apply(m)
}

func (g *rowGuard) partition(m *row.Mutation, page []byte) *guardedPartition {
	if g.partitions == nil {
		g.partitions = map[txn.PartitionID]*guardedPartition{}
	}
	id := txn.PartitionID{Storage: m.Storage, Key: string(m.Key)}
	if g.partitions[id] == nil {
		g.partitions[id] = &guardedPartition{page: page}
	}
	return g.partitions[id]
}

// apply lets the later statements of the request see a mutation.
func (p *guardedPartition) apply(m *row.Mutation) error {
	header, err := row.DecodeHeader(m.Header)
	if err != nil {
		return err
	}
	rows := p.current.Rows
	if !header.IsEmpty() {
		for key, v := range rows {
			rows[key] = row.Shadow(nil, v, header.Covering([]byte(key)))
		}
		p.current.Static, err = row.Merge(nil, row.Shadow(nil, p.current.Static, header.Deletion), header.Static)
	}
	for i := 0; i < len(m.Rows) && err == nil; i++ {
		key := string(m.Rows[i].Clustering)
		rows[key], err = row.Merge(nil, rows[key], m.Rows[i].Fragment)
	}
	return err
}

// finish returns one write for each partition, and checks the rows that they leave.
func (g *rowGuard) finish(writes []coordinator.Write) ([]coordinator.Write, error) {
	writes, err := txn.MergeWrites(writes)
	if err != nil || g.partitions == nil {
		return writes, err
	}
	for i := range writes {
		t, m := writes[i].Table, &writes[i].Mutation
		p := g.partitions[txn.PartitionID{Storage: m.Storage, Key: string(m.Key)}]
		if p == nil || !p.notNull {
			continue
		}
		notNull := constraints.NotNull{Catalog: g.r.x.Catalog(), Table: t, Now: g.r.env.Now, KeepTTL: p.hasTTL}
		adjusted, err := notNull.Check(p.page, m)
		if err != nil {
			return nil, err
		}
		if adjusted {
			g.r.caution(fmt.Sprintf("The new values expire with their row, because %s has NOT NULL columns. "+
				"To change when a row expires, INSERT the whole row", t.FullName()))
		}
	}
	return writes, nil
}

// deletesPartsOfRows reports a DELETE of unnamed rows whose timestamp may spare some of their values.
func (s *step) deletesPartsOfRows() bool {
	unnamed := s.w.Remove == plan.RemoveRange || s.w.Remove == plan.RemovePartition && len(s.w.Table.Clustering) > 0
	return unnamed && s.own != NoTimestamp && s.notNull && !s.checked &&
		(plan.RequiredColumns(s.w.Table) != nil || s.w.Table.Missing().Any())
}

// commitLargeDeletions commits steps that delete more rows than a round can read. It checks those rows beforehand, page
// by page, and so cannot see a concurrent UPDATE.
func (r *request) commitLargeDeletions(steps []step, bulk bool) error {
	var stripping []*step
	for i := range steps {
		s := &steps[i]
		if !s.deletesPartsOfRows() {
			continue
		}
		strips := false
		if err := r.checkDeletion(s, func(coordinator.Write) error { strips = true; return nil }); err != nil {
			return err
		}
		if s.checked = true; strips {
			stripping = append(stripping, s)
		}
	}
	for _, s := range stripping { // Nothing is written until all rows have passed.
		if err := r.checkDeletion(s, r.commitInParts); err != nil {
			return err
		}
	}
	err := r.commitSteps(steps, bulk)
	r.caution("This DELETE with a timestamp covers too many rows to check them atomically. " +
		"A row that was updated while it ran may have lost the values of its NOT NULL columns")
	return err
}

// checkDeletion checks the rows that a step leaves. For each page, it calls unset with the write that keeps a column's
// missing value from the rows that lose their own, if there are any.
func (r *request) checkDeletion(s *step, unset func(coordinator.Write) error) error {
	r.beginEvaluation(s.own)
	writes, err := r.build(nil, s, s.own, &txn.Contents{})
	if err != nil || len(writes) == 0 {
		return err
	}
	notNull := constraints.NotNull{Catalog: r.x.Catalog(), Table: s.w.Table, Now: r.env.Now}
	read := r.readRows(s.w.Table, s.partition)
	read.Spec.Slices, read.Spec.RowLimit = s.deleted, checkedRows
	return r.eachPage(read, consistency.Quorum, func(page []byte, _ *txn.Contents) (bool, error) {
		w := writes[0]
		if _, err := notNull.Check(page, &w.Mutation); err != nil || len(w.Mutation.Rows) == len(writes[0].Mutation.Rows) {
			return true, err
		}
		w.Mutation.Header = nil
		return true, unset(w)
	})
}

// commitInParts commits the rows of a write in as many rounds as their size requires.
func (r *request) commitInParts(w coordinator.Write) error {
	rows, err := w.Mutation.Rows, r.commit(&Txn{Writes: []coordinator.Write{w}})
	if len(rows) < 2 || sqlstate.Of(err) != sqlstate.ProgramLimitExceeded {
		return err
	}
	for w.Mutation.Rows = range slices.Chunk(rows, (len(rows)+1)/2) {
		if err := r.commitInParts(w); err != nil {
			return err
		}
	}
	return nil
}

// checkedRows bounds the rows in a page of commitLargeDeletions.
var checkedRows = sizes.Vary("exec.checkedRows", 4096, 2)

// eachPage reads a partition outside any round, for as long as visit asks for more.
func (r *request) eachPage(
	read txn.Read, level consistency.Level, visit func([]byte, *txn.Contents) (more bool, _ error),
) error {
	for {
		ask := &coordinator.ReadRequest{Level: level, Table: read.Table, Spec: read.Spec}
		page, err := r.x.beginRead(r.ctx, ask).wait()
		if err != nil {
			return err
		}
		contents := txn.Contents{Rows: map[string]row.View{}}
		if read.Spec.After, err = contents.Add(read.Table, page); err != nil {
			return err
		}
		if more, err := visit(page, &contents); err != nil || !more || read.Spec.After == nil {
			return err
		}
	}
}

func (r *request) caution(warning string) { r.warnings = plan.AddCaution(r.warnings, warning) }

// cautionBound warns about the client's statement that has just been bound.
func (r *request) cautionBound() {
	p := r.bound
	r.warnings = p.AppendWarnings(r.warnings, plan.WarnAlways)
}
