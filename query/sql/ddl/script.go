package ddl

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// MaxSteps bounds the schema changes and role statements of one script.
	MaxSteps = 1024
	// undoTimeout bounds the undoing of a failed script, which goes on after the client has left.
	undoTimeout = 30 * time.Second
)

// script is one run of a statement.
type script struct {
	*Statement
	ctx    context.Context
	engine Engine
	params *exec.Params
	result *exec.Result

	schema *plan.Schema // as it will be after the steps so far
	at     int          // the place in the statement that errors point at
	steps  []step
	// undo is run backwards if a step fails. It removes what the steps so far have added.
	undo  []*plan.Plan
	guard undoGuard

	created string // the resource of the table that the steps so far create, or ""
	adding  string // the column whose ADD COLUMN is being translated, or ""

	locks scriptLocks
	rows  querier
}

// step is a plan to run or, if there is none, work on rows.
type step struct {
	plan *plan.Plan
	undo *plan.Plan // nil: nothing is undone
	work func() error
}

func (s *script) run() error {
	// The limit on planning time would count the work on rows too. What the steps still plan was planned once already.
	var unwatched context.Context
	s.schema.Memory.Watch(unwatched)
	if err := s.locks.take(s.ctx, s.engine, len(s.steps)); err != nil {
		return err
	}
	for _, step := range s.steps {
		var err error
		if step.plan != nil {
			err = s.guard.run(s, step.plan)
		} else {
			err = step.work()
		}
		if err != nil {
			return s.rollBack(unplaced(err))
		}
		if step.undo != nil {
			s.undo = append(s.undo, step.undo)
		}
	}
	return nil
}

// requireDraft fails unless the script's steps take effect all together or not at all.
func (s *script) requireDraft() error {
	if s.engine.Draft() == nil {
		return ErrNeedsDraft
	}
	return nil
}

// requireDraftFor is requireDraft for a script that changes a table in several steps, which a crash would leave half
// done. Plain tables go without a draft, and so do options, which may have to take effect at once.
func (s *script) requireDraftFor(t *schema.Table) error {
	if !s.canRebuild(t) || dbname.IsTemporary(t.Keyspace) || slices.ContainsFunc(s.Actions, setsOptions) {
		return nil
	}
	return s.requireDraft()
}

// flush runs the steps so far, for those that have to know the ids of what these create. It requires a draft.
func (s *script) flush() error {
	if err := s.requireDraft(); err != nil {
		return err
	}
	err := s.run()
	s.steps, s.undo, s.schema = nil, nil, s.engine.Schema()
	return err
}

// addAll adds steps that must take effect together with the others.
func (s *script) addAll(plans ...*plan.Plan) error {
	for _, p := range plans {
		if err := s.requireDraft(); err != nil {
			return err
		}
		if err := s.add(p); err != nil {
			return err
		}
	}
	return nil
}

// addImplied is addAll for steps that follow from what the role may do, and so require no permission.
func (s *script) addImplied(plans ...*plan.Plan) error {
	for _, p := range plans {
		p.Needs = nil
	}
	return s.addAll(plans...)
}

func (s *script) runPlan(ctx context.Context, p *plan.Plan) error {
	params := s.rows.paramsAt(s.params.Level)
	res, err := s.engine.Run(ctx, p, params)
	if err != nil {
		return err
	}
	params.Effects.Note(nil)
	s.result.Warnings = append(s.result.Warnings, res.Warnings...)
	if res.Kind == exec.ResultSchemaChange {
		s.result.Kind, s.result.Change = res.Kind, res.Change
	}
	return nil
}

func (s *script) rollBack(cause error) error {
	if s.engine.Draft() != nil { // the transaction undoes all steps
		return cause
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), undoTimeout)
	defer cancel()
	for _, p := range slices.Backward(s.undo) {
		if err := s.guard.undo(ctx, s, p); err != nil {
			return wire.Errorf(wire.CodeServer, "%v. The statement could not be undone, and is applied in part: %v", cause, err)
		}
	}
	return cause
}

// add appends a step, after checking its permissions and applying its change to the script's catalog.
func (s *script) add(p *plan.Plan) error {
	if len(s.steps) >= MaxSteps {
		return s.errorf(sqlstate.ProgramLimitExceeded, "a statement may make at most %d changes: split it", MaxSteps)
	}
	if err := context.Cause(s.ctx); err != nil {
		return err
	}
	if ch, ok := p.Body.(*plan.Change); ok && ch.Op == schema.CreateIndex && len(p.Needs) == 1 {
		p.Needs = append(p.Needs, plan.IndexNeeds(s.schema.Catalog, p.Needs[0].On)...)
	}
	if err := s.allowAhead(p); err != nil {
		return err
	}
	if planned, ok := p.Body.(*plan.Change); ok {
		if err := s.schema.Catalog.CheckCompanionChange(&planned.Change); err != nil { // before any step has run
			return s.placed(err)
		}
		if err := s.schema.Catalog.CheckProtection(&planned.Change); err != nil {
			return s.placed(err)
		}
		proposed := *planned
		proposed.Change = *planned.WithCompanions()
		next, err := applied(s.schema.Catalog, &proposed)
		if err != nil {
			return s.placed(err)
		}
		s.addLocks(&planned.Change, next)
		if next, err = s.withPinnedViews(&planned.Change, next); err != nil {
			return err
		}
		after := *s.schema
		after.Catalog = next
		s.schema = &after
	}
	s.steps = append(s.steps, step{plan: p})
	return nil
}

// applied returns a copy of a catalog with a planned change.
func applied(catalog *schema.Catalog, planned *plan.Change) (*schema.Catalog, error) {
	change := planned.Change
	if planned.AssignID {
		binary.BigEndian.PutUint64(change.ID[8:], catalog.Epoch+1) // unlike any UUID that a node gives
	}
	if t, ok := catalog.Table(change.Keyspace, change.Name); ok && t.Missing().EndedBy(&change) {
		change = change.WithStored(t, 0) // as running the plan does
	}
	next, _, err := catalog.Apply(&change, catalog.Epoch+1)
	return next, err
}

func (s *script) addCQL(st cql.Statement) error {
	p, err := planCQL(st, s.schema)
	if err != nil {
		return s.placed(err)
	}
	return s.add(p)
}

func (s *script) addWork(work func() error) { s.steps = append(s.steps, step{work: work}) }

// undoneBy gives the last step a plan that undoes it.
func (s *script) undoneBy(p *plan.Plan) { s.steps[len(s.steps)-1].undo = p }

func planCQL(st cql.Statement, in *plan.Schema) (*plan.Plan, error) {
	p, err := build.Plan(st, in, "")
	if err == nil {
		p.Text = cql.Format(st) // for warnings in the log, and to tie page states to
		p.Hash = p.HashIn("")
	}
	return p, err
}

// changePlan is the plan of a change that CQL cannot spell.
func changePlan(change schema.Change, may schema.Permissions, on schema.Resource) *plan.Plan {
	return &plan.Plan{Body: &plan.Change{Change: change}, Kind: "ALTER TABLE", Needs: []plan.Need{{May: may, On: on}}}
}

// alterPlan is the plan of an ALTER TABLE that makes a change.
func alterPlan(t *schema.Table, change schema.Change) *plan.Plan {
	change.Op, change.Keyspace, change.Name = schema.AlterTable, t.Keyspace, t.Name
	return changePlan(change, schema.MayAlter, schema.TableResource(t.Keyspace, t.Name))
}

func sqlPlan(t *schema.Table, change schema.SQLChange) *plan.Plan {
	return alterPlan(t, schema.Change{More: schema.More{SQL: &change}})
}

func editPlan(t *schema.Table, c *schema.Column, edit schema.ColumnEdit) *plan.Plan {
	edit.Column, edit.Type = c.Name, c.Type.String()
	return sqlPlan(t, schema.SQLChange{Edits: []schema.ColumnEdit{edit}})
}

func dropPlan(t *schema.Table) *plan.Plan {
	change := schema.Change{Op: schema.DropTable, Keyspace: t.Keyspace, Name: t.Name}
	return changePlan(change, schema.MayDrop, schema.TableResource(t.Keyspace, t.Name))
}

// need checks a permission that a later step will need.
func (s *script) need(t *schema.Table, permissions ...schema.Permissions) error {
	p := &plan.Plan{Kind: s.Kind}
	for _, may := range permissions {
		p.Needs = append(p.Needs, plan.Need{May: may, On: schema.TableResource(t.Keyspace, t.Name)})
	}
	return s.allowAhead(p)
}

// allowAhead checks a step before the earlier ones have run. The role will own the table that a CREATE TABLE has added.
func (s *script) allowAhead(p *plan.Plan) error {
	ahead := *p
	ahead.Needs = slices.DeleteFunc(slices.Clone(p.Needs), func(n plan.Need) bool { return n.On[0] == s.created })
	return s.engine.Allow(&ahead)
}

func (s *script) notice(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(s.result.Warnings, text) {
		s.result.Warnings = append(s.result.Warnings, text)
	}
}

// remark is notice for what IF EXISTS has skipped or CASCADE has dropped, which is no warning to PostgreSQL's clients.
func (s *script) remark(format string, args ...any) {
	s.notice(format, args...)
	s.result.Remarks = append(s.result.Remarks, fmt.Sprintf(format, args...))
}

func (s *script) errorf(state, format string, args ...any) *wire.Error {
	placed := &syntax.Error{Source: s.source, At: s.at, Message: fmt.Sprintf(format, args...)}
	return wire.Errorf(wire.CodeInvalid, "%v", placed).WithState(state)
}

// placed points the error of a step that no user wrote at the statement.
func (s *script) placed(err error) error {
	message, code := err.Error(), wire.CodeInvalid
	if e, ok := errors.AsType[*wire.Error](err); ok {
		if message = e.Message; e.Code != wire.CodeSyntax {
			code = e.Code
		}
	}
	e := s.errorf(sqlstate.Of(err), "%s", dberr.WithoutPosition(message))
	e.Code, e.Detail = code, dberr.Of(err)
	return e
}

func messageOf(err error) string { return dberr.WithoutPosition(exec.WireError(err).Message) }

// unplaced removes the place in a text that no user wrote.
func unplaced(err error) error {
	e, ok := errors.AsType[*wire.Error](err)
	if !ok {
		return err
	}
	plain := *e
	plain.Message = dberr.WithoutPosition(e.Message)
	return &plain
}

// exists is the answer to creating what is there: a notice with IF NOT EXISTS, and otherwise an error.
func (s *script) exists(state, what, keyspace, name string) error {
	shown := keyspace
	if name != "" {
		shown = s.schema.Catalog.NameOf(keyspace, name).String()
	}
	if s.If {
		s.remark("%s %s already exists, skipping", what, shown)
		return nil
	}
	e := s.errorf(state, "%s %s already exists", what, shown)
	e.Code, e.Keyspace, e.Table = wire.CodeAlreadyExists, keyspace, name
	return e
}

// errTaken is the error for a new name that another relation has.
func (s *script) errTaken(keyspace, name string) error {
	return s.errorf(sqlstate.DuplicateTable, "relation %s already exists", s.schema.Catalog.NameOf(keyspace, name))
}

// missing is the answer to changing what is not there: a notice with IF EXISTS, and otherwise an error.
func (s *script) missing(ifExists bool, state, what string) error {
	if ifExists {
		s.remark("%s does not exist, skipping", what)
		return nil
	}
	return s.errorf(state, "%s does not exist", what)
}

func (s *script) existingKeyspace(name string) (*schema.Keyspace, error) {
	if name == "" {
		return nil, s.errorf(sqlstate.InvalidSchemaName, "no schema has been selected: write schema.name, or SET search_path")
	}
	k, ok := s.schema.Keyspace(name)
	if !ok {
		return nil, s.errorf(sqlstate.InvalidSchemaName, "schema %s does not exist: CREATE SCHEMA makes it", s.shown(name))
	}
	return k, nil
}

// shown returns what the statement calls a keyspace that may not exist.
func (s *script) shown(keyspace string) string {
	for _, name := range s.Names {
		if name.Keyspace != "" && keyspaceOf(s.DDL, name, s.schema, s.keyspace) == keyspace {
			return name.Keyspace
		}
	}
	return keyspace
}

// eachName calls do with each name of the statement, in its keyspace.
func (s *script) eachName(do func(keyspace, name string) error) error {
	for _, name := range s.Names {
		s.at = name.At
		if err := s.schema.CheckSchema(name.Database, name.Keyspace); err != nil && s.needsSchemas() {
			if !s.If || strings.HasPrefix(s.Kind, "CREATE ") {
				return s.errorf(sqlstate.InvalidSchemaName, "%v", err)
			}
			s.remark("schema %s does not exist, skipping", name.Keyspace)
			continue
		}
		if err := do(keyspaceOf(s.DDL, name, s.schema, s.keyspace), name.Name); err != nil {
			return err
		}
	}
	return nil
}

// needsSchemas reports whether the schemas in the statement's names have to exist. An extension is built in, and
// setComment has its own rule.
func (s *script) needsSchemas() bool {
	return !slices.Contains([]string{"CREATE SCHEMA", "CREATE EXTENSION", "COMMENT"}, s.Kind)
}

func (s *script) eachTable(do func(*schema.Table) error) error {
	return s.eachName(func(keyspace, name string) error {
		t, err := s.table(keyspace, name, false)
		if err != nil {
			return err
		}
		return do(t)
	})
}

// table finds a table. It returns nil without an error if there is none and ifExists is set.
func (s *script) table(keyspace, name string, ifExists bool) (*schema.Table, error) {
	k, err := s.existingKeyspace(keyspace)
	switch {
	case err != nil && !ifExists:
		return nil, err
	case err != nil:
	case schema.IsSystem(keyspace):
		return nil, wire.Errorf(wire.CodeUnauthorized, "%s keyspace is not user-modifiable.", keyspace)
	case k.Tables.Get(name) != nil && k.Tables.Get(name).Options.IsSequence() && !s.suitsSequence():
		return nil, s.errorf(sqlstate.WrongObjectType, "%s is a sequence, not a table", k.NameOf(name))
	case k.Tables.Get(name) != nil:
		return k.Tables.Get(name), nil
	case k.SQLViews[name] != "" || k.View(name) != nil:
		return nil, s.errorf(sqlstate.WrongObjectType, "%s is a view, not a table", k.NameOf(name))
	case !ifExists:
		meant := plan.Meant(name, k.Tables.Names())
		return nil, s.errorf(sqlstate.UndefinedTable, "table %s does not exist%s", k.NameOf(name), meant)
	}
	return nil, s.missing(true, "", "table "+name)
}

// requireRelation fails unless a table, view, sequence or index exists.
func (s *script) requireRelation(keyspace, name string) error {
	if k := s.schema.Catalog.Keyspaces[keyspace]; k != nil && (isTaken(k, name) || keyNamed(k, name) != nil) {
		return nil
	}
	return s.missing(s.If, sqlstate.UndefinedTable, "relation "+name)
}

// suitsSequence reports whether the statement may treat a sequence as the table that stores it.
func (s *script) suitsSequence() bool {
	return s.Grant != nil || len(s.Actions) == 1 && s.Actions[0].Verb == syntax.SetOptions
}

// current returns a table as it will be after the steps so far.
func (s *script) current(t *schema.Table) *schema.Table {
	now, _ := s.schema.Catalog.Table(t.Keyspace, t.Name)
	return now
}

// column finds a column. It returns nil without an error if there is none and ifExists is set.
func (s *script) column(t *schema.Table, name string, ifExists bool) (*schema.Column, error) {
	if c, ok := t.Column(name); ok && !c.Hidden {
		return c, nil
	}
	return nil, s.missing(ifExists, sqlstate.UndefinedColumn, "column "+name+" of table "+t.Name)
}

// quote writes a name or a path for a SQL query, which other nodes receive as text.
func quote(path ...string) string {
	quoted := make([]string, len(path))
	for i, name := range path {
		quoted[i] = `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
	}
	return strings.Join(quoted, ".")
}

// nameOf returns a name that means a table in every session.
func nameOf(t *schema.Table) string { return quote(dbname.Default, t.Keyspace, t.Name) }

// isTaken reports whether a keyspace has a relation of any kind with a name.
func isTaken(k *schema.Keyspace, name string) bool {
	_, index := k.Index(name)
	sequence, _ := plan.FindSequence(k, name)
	return k.Tables.Get(name) != nil || k.SQLViews[name] != "" || k.View(name) != nil || index != nil || sequence != nil
}

// keyspaceOf returns the keyspace of a table of the script's schema.
func (s *script) keyspaceOf(t *schema.Table) *schema.Keyspace {
	return s.schema.Catalog.Keyspaces[t.Keyspace]
}
