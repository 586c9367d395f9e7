// Package ddl runs PostgreSQL's statements that change the schema and the roles. It translates a statement into a
// script: schema changes and role statements as CQL plans them, and the reads and writes that existing rows need. Each
// step runs as the session's role, so permissions and guardrails are those of CQL.
//
// A script is built and checked whole before its first step runs: each change is applied to a copy of the catalog, and
// its permissions are checked. A statement that is refused therefore changes nothing. The steps are separate entries
// of the metadata log, so a crash, or a concurrent change, can stop a script halfway. A script that must not stop
// halfway runs in a transaction's draft (ErrNeedsDraft). It may then run its steps while it is still being built.
//
// The type script holds the steps and the copy of the catalog, and resolves names. Smaller types hold what one kind of
// change is about, and add its steps: newTable, newIndex, columnChange, namedConstraint, rebuild, sequenceChange,
// dropper, grants, privileges and newOwner.
//
// It may import query/sql and what that imports. Start reading at Statement.Run.
package ddl

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sequence"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Engine plans and runs the steps of a script in the client's session. It is safe for concurrent use.
type Engine interface {
	// Schema returns the newest schema, with the session's settings.
	Schema() *plan.Schema
	// NodesByDatacenter counts the nodes that hold data.
	NodesByDatacenter() map[string]int
	// Allow checks the session's permissions.
	Allow(p *plan.Plan) error
	Run(ctx context.Context, p *plan.Plan, params *exec.Params) (*exec.Result, error)
	// Fence waits for the writes to a table that were planned before its last change: see exec.Executor.Fence.
	Fence(ctx context.Context, t *schema.Table) error
	// RequireAwaited returns an error if a datacenter on standby has replicas of a table.
	RequireAwaited(t *schema.Table) error
	// Timestamp returns a write timestamp that is below those of later writes.
	Timestamp() int64
	// LastDeletion is exec.Executor.LastDeletion.
	LastDeletion(ctx context.Context, write *plan.Plan, params *exec.Params) (int64, error)
	// WaitsForCommit reports whether other clients see the steps only at COMMIT. On a plain table, that can be so although
	// Draft is nil, because the table's rows are no part of the transaction.
	WaitsForCommit() bool
	// Sequences returns the sequences that a script reads and sets.
	Sequences() *sequence.Sequences
	// CreateTemporary runs the plan that creates the session's keyspace of temporary tables, outside its transaction.
	CreateTemporary(ctx context.Context, create *plan.Plan) error
	// OnRollback has a function called if the statement's transaction, or a savepoint before it, is rolled back.
	OnRollback(undo func())
	// TakeLocks waits for the locks of some steps.
	TakeLocks(ctx context.Context, l Locks) error
	// LocksTaken returns a number that grows whenever the session gets a lock that it did not have.
	LocksTaken() int64
	// Expect makes a step of schema.ExpectEnum a condition of COMMIT, or without a draft of the next change, which may be nil.
	Expect(step, next *schema.Change) error
	// Draft returns the transaction whose draft the steps run in, or nil.
	Draft() Draft
}

// Draft is the transaction of a script.
type Draft interface {
	// Lock keeps other clients from writing to a table until the transaction ends.
	Lock(ctx context.Context, t *schema.Table) error
	// BuildReferences is that of constraints.Checker, on the transaction's rows. It may leave those of a key that is
	// NOT VALID to the background, and the caller must then set ForeignKey.Building.
	BuildReferences(ctx context.Context, params *exec.Params, l *schema.Link) (left bool, err error)
	// CheckReferences is likewise that of constraints.Checker.
	CheckReferences(ctx context.Context, params *exec.Params, l *schema.Link) error
	// DropAtCommit has a table dropped when the transaction commits.
	DropAtCommit(t *schema.Table)
}

// ErrNeedsDraft asks for a statement to be run again in a draft. It has changed nothing.
var ErrNeedsDraft = errors.New("this statement must run in a transaction's draft")

// Statement is the Body of a plan. It is only parsed: its names are resolved each time it runs.
type Statement struct {
	*syntax.DDL
	source, keyspace string
	into             *sql.Into       // see TableAs
	adds             *cql.AlterTable // see CheckingRows
}

// Prepare makes the plan of a parsed statement. Its Tables only name what the statement is about, for the audit log.
func Prepare(text string, d *syntax.DDL, s *plan.Schema, keyspace string) (*plan.Plan, error) {
	if d.Refusal != nil {
		return nil, wire.Errorf(wire.CodeInvalid, "%v", d.Refusal).WithState(sqlstate.FeatureNotSupported)
	}
	if err := checkOptionNames(d, cmp.Or(d.Body, text)); err != nil {
		return nil, err
	}
	st := &Statement{DDL: d, source: cmp.Or(d.Body, text), keyspace: keyspace}
	p := &plan.Plan{Body: st, Kind: d.Kind, Catalog: s.Catalog, Session: keyspace, Settings: s.Settings, Text: text}
	p.Rules = dialect.OfSession(s.Settings)
	for _, name := range d.Names {
		if _, err := s.KeyspaceOf(name.Database, name.Keyspace); err != nil {
			return nil, wire.From(wire.CodeInvalid, err)
		}
		p.Tables = append(p.Tables, &schema.Table{Keyspace: keyspaceOf(d, name, s, keyspace), Name: name.Name})
	}
	p.Hash = p.HashIn(keyspace)
	return p, nil
}

func keyspaceOf(d *syntax.DDL, name *syntax.From, s *plan.Schema, session string) string {
	verb, object, _ := strings.Cut(d.Kind, " ")
	switch object = cmp.Or(object, strings.ToUpper(d.Object)); {
	case object == "DATABASE":
		return dbname.Keyspace(name.Database, dbname.Public)
	case d.Temporary:
		return s.Settings.Keyspace(dbname.Temporary)
	case name.Keyspace != "":
		keyspace, _ := s.KeyspaceOf(name.Database, name.Keyspace) // Prepare reports the error
		return keyspace
	case verb == "CREATE" && object != "INDEX":
		return session
	case object == "SEQUENCE", d.Grant != nil && d.Grant.On == "sequence":
		return s.ResolveSequence(session, name.Name)
	case object == "TYPE":
		return s.ResolveEnum(session, name.Name)
	case object == "INDEX" && verb != "CREATE", verb == "REINDEX" && s.Resolve(session, name.Name) == session:
		return s.ResolveIndex(session, name.Name)
	}
	return s.Resolve(session, name.Name)
}

// InSQLSchema reports whether a statement is about a schema, or about something in a keyspace that CREATE SCHEMA
// made. PostgreSQL's reading of such a statement comes before CQL's.
func InSQLSchema(d *syntax.DDL, s *plan.Schema, keyspace string) bool {
	switch _, object, _ := strings.Cut(d.Kind, " "); {
	case object == "SCHEMA", object == "DATABASE", d.Temporary:
		return true
	case object == "TYPE" && d.Names != nil: // other types than enums are CQL's
		k, ok := s.Catalog.Keyspace(keyspaceOf(d, d.Names[0], s, keyspace))
		if ok && (k.Enums[d.Names[0].Name] != nil || k.Types[d.Names[0].Name] != nil) {
			return k.Types[d.Names[0].Name] == nil
		}
	}
	if len(d.Names) == 0 {
		k, ok := s.Catalog.Keyspace(keyspace)
		return ok && dialect.SQLDefinitionsFirst.In(k)
	}
	k, ok := s.Catalog.Keyspace(keyspaceOf(d, d.Names[0], s, keyspace))
	return ok && dialect.SQLDefinitionsFirst.In(k)
}

// IsFurtherOnPath reports whether a statement names something that the search path finds in another keyspace than the
// session's. CQL's DDL would not look there.
func IsFurtherOnPath(d *syntax.DDL, s *plan.Schema, keyspace string) bool {
	return slices.ContainsFunc(d.Names, func(name *syntax.From) bool {
		return name.Keyspace == "" && keyspaceOf(d, name, s, keyspace) != keyspace
	})
}

// Definition implements plan.Definition.
func (st *Statement) Definition() (roles []string, password bool) {
	return st.Roles, st.Role != nil && st.Role.Password != nil
}

// Run builds the statement's script and runs it. The result is that of its last schema change.
func (st *Statement) Run(ctx context.Context, engine Engine, params *exec.Params) (*exec.Result, error) {
	s := &script{Statement: st, ctx: ctx, engine: engine, params: params, locks: scriptLocks{takenAtStart: engine.LocksTaken()}}
	s.schema, s.result = engine.Schema(), &exec.Result{Kind: exec.ResultVoid}
	s.locks.catalogAtStart = s.schema.Catalog
	s.rows = querier{ctx, engine, params, st.keyspace, s.schema.Memory, st.StepsAsClient(), nil}
	memory, names := s.schema.Memory.Used(), references{script: s, before: s.schema}
	err := s.build()
	if err == nil {
		err = cmp.Or(names.keep(), s.keepComments(names.before.Catalog))
	}
	if err == nil && s.hasSeveralParts() {
		err = s.requireDraft()
	}
	if err == nil {
		err = s.run()
	}
	if s.locks.outdated { // each further attempt has more locks
		s.schema.Memory.ReleaseTo(memory)
		return st.Run(ctx, engine, params)
	}
	if st.Body != "" {
		s.result.Tag = "DO"
	}
	if err != nil && !st.ignores(err) {
		return nil, err
	}
	return s.result, nil
}

// ignores reports whether the statement is a DO that catches an error.
func (st *Statement) ignores(err error) bool {
	state := sqlstate.Of(err)
	if dberr.Of(err).Reason == dberr.DuplicateObject {
		state = sqlstate.DuplicateObject
	}
	return st.Body != "" && state == st.Ignored
}

func (s *script) build() error {
	if s.NoEffect != "" {
		s.remark("%s", s.NoEffect)
		return s.eachName(s.requireRelation)
	}
	if s.adds != nil {
		return s.addRequired()
	}
	switch drop := (dropper{s, s.Cascade}); s.Kind {
	case "CREATE DATABASE":
		return s.eachName(s.createDatabase)
	case "ALTER DATABASE":
		return s.eachName(s.alterDatabase)
	case "DROP DATABASE":
		return drop.dropDatabase()
	case "CREATE SCHEMA":
		return s.eachName(s.createSchema)
	case "ALTER SCHEMA":
		return s.eachName(s.ownerNamed(s.Owner).ofSchema)
	case "CREATE TABLE":
		if s.into != nil {
			s.createInto()
			return nil
		}
		return s.eachName(s.createTable)
	case "ALTER TABLE", "ALTER VIEW", "ALTER INDEX", "ALTER SEQUENCE":
		return s.eachName(s.alterRelation)
	case "CREATE SEQUENCE":
		return s.eachName(s.createSequence)
	case "CREATE VIEW":
		return s.eachName(s.createTemporaryView)
	case "CREATE TYPE":
		return s.eachName(s.createEnum)
	case "ALTER TYPE":
		return s.eachName(s.alterEnum)
	case "DROP SCHEMA", "DROP TABLE", "DROP VIEW", "DROP SEQUENCE", "DROP TYPE":
		return drop.dropAll()
	case "DROP INDEX":
		return s.eachName(drop.dropIndex)
	case "CREATE INDEX":
		return s.eachTable(func(t *schema.Table) error { return newIndex{script: s, table: t, def: s.Index}.create() })
	case "TRUNCATE TABLE":
		return s.truncate()
	case "COMMENT":
		if s.Names == nil {
			s.remark("the comment was not kept: COMMENT ON %s is not supported", strings.ToUpper(s.Object))
		}
		return s.eachName(s.setComment)
	case "CREATE EXTENSION":
		return s.eachName(s.createExtension)
	case "DROP EXTENSION":
		return s.eachName(s.dropExtension)
	case "ANALYZE", "VACUUM": // there are no statistics to collect, and compaction runs by itself
		return s.eachTable(func(*schema.Table) error { return nil })
	case "CREATE ROLE", "ALTER ROLE":
		return s.defineRole()
	case "DROP ROLE":
		return s.dropRoles()
	}
	g := grants{script: s, on: s.Grant.On, privileges: s.Grant.Privileges, revoke: strings.HasPrefix(s.Kind, "REVOKE")}
	return g.add()
}
