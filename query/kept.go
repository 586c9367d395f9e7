package query

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/fault"
)

// This file keeps the plans of statements that arrive as texts. See "Kept plans" in DESIGN.md.

// Limits of the kept plans. They have a cache of their own, so that no flood of texts evicts a prepared statement.
const (
	maxKept      = 2000
	maxKeptBytes = 32 << 20
)

// keeps reports whether the plan of a text may be shared. A SQL session's plans depend on its settings.
func (e *Engine) keeps(s *Session, text string) bool {
	return s.Settings == nil && e.draft == nil && len(text) < longText && fault.KeptPlans.Allowed()
}

func keptKey(s *Session, text, keyspace string) (key statementKey) {
	client := clientOf(s)
	binary.LittleEndian.PutUint64(key[:], xxhash.Sum64String(text)+31*xxhash.Sum64String(keyspace))
	key[8], key[9] = byte(client.Interface), byte(client.Language)
	return key
}

// planFor plans a statement, unless the session's login has ended: plans and their errors reveal the schema. The plan may
// be shared.
func (e *Engine) planFor(m *budget.Meter, s *Session, text, keyspace string) (*plan.Plan, error) {
	if err := s.Login.Check(); err != nil {
		return nil, err
	}
	keeps := e.keeps(s, text)
	if keeps {
		if p := e.findKept(s, text, keyspace); p != nil && p.Body != nil {
			return p, nil
		}
	}
	st := e.statement(m, s.Settings, clientOf(s), text, keyspace)
	p, err := st.Plan()
	if err == nil && keeps && mayRepeat(p) {
		e.keep(s, text, keyspace, p)
	}
	return p, err
}

// mayRepeat reports whether a plan is a query, or a write whose values are bind parameters.
func mayRepeat(p *plan.Plan) bool {
	switch body := p.Body.(type) {
	case *plan.Select:
		return true
	case *plan.Write, *plan.Batch:
		return len(p.Markers) > 0
	case *sql.Statement:
		return len(p.Markers) > 0 || !body.Writes()
	}
	return false
}

// findKept returns the plan that a text got under the newest schema, or nil.
func (e *Engine) findKept(s *Session, text, keyspace string) *plan.Plan {
	st, ok := e.kept.get(keptKey(s, text, keyspace))
	if !ok || st.text != text || st.keyspace != keyspace {
		return nil
	}
	if p := st.plan.Load().Plan; p.Catalog == e.exec.Catalog() && fault.KeptPlans.Take() {
		return p
	}
	return nil
}

func (e *Engine) keep(s *Session, text, keyspace string, p *plan.Plan) {
	st := &statement{text: text, keyspace: keyspace, bytes: max(costOf(len(text)), int64(p.Cost))}
	if st.bytes <= maxKeptBytes/16 {
		p, _ = withFingerprint(p, nil)
		st.plan.Store(&signedPlan{Plan: p})
		e.kept.put(keptKey(s, text, keyspace), st)
	}
}

// runByShape runs a read of one row, or a plain write, by the plan of all statements that differ from it only in
// constants. It returns two nils if it has done nothing. It refuses no statement, since its errors would not fit the text.
func (e *Engine) runByShape(ctx context.Context, s *Session, text, keyspace string, p *Params) (*Result, error) {
	if s.Language != LanguageAuto || len(p.Values) > 0 || !e.keeps(s, text) || !e.mayStart(s, p) {
		return nil, nil
	}
	shape, constants := cql.AppendShape(make([]byte, 0, 256), make([]cql.Constant, 0, 8), text)
	if len(constants) == 0 {
		return nil, nil
	}
	planned := e.planShape(ctx, s, string(shape), keyspace)
	values := planned.ValuesOf(constants)
	if values == nil || !fault.Shapes.Take() {
		return nil, nil
	}
	res, err := e.startAndWait(ctx, s, planned, p, values)
	if err == nil && res != nil && res.PageState != nil { // it would belong to the shape
		return nil, nil
	}
	return res, err
}

// planShape returns the plan of a shape. If the shape is refused, that plan has no body.
func (e *Engine) planShape(ctx context.Context, s *Session, shape, keyspace string) *plan.Plan {
	if p := e.findKept(s, shape, keyspace); p != nil {
		return p
	}
	m, refused := e.meter(ctx), &plan.Plan{Catalog: e.exec.Catalog()}
	defer m.Reset()
	p, err := e.planFor(m, s, shape, keyspace)
	if err == nil {
		return p
	}
	if m.Err() == nil && s.Login.Check() == nil {
		e.keep(s, shape, keyspace, refused)
	}
	return refused
}

// runText runs the plan of a client's text.
func (e *Engine) runText(ctx context.Context, s *Session, planned *plan.Plan, p *Params) (*Result, error) {
	if e.mayStart(s, p) {
		if res, err := e.startAndWait(ctx, s, planned, p, slices.Clone(p.Values)); res != nil || err != nil {
			return res, err
		}
	}
	return e.runForClient(ctx, s, planned, p)
}
