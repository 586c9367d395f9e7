package query

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/auth"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Login is a client's authentication: see auth.Login.
type Login = auth.Login

// NewSession returns the session of a client at a remote address. login is nil if the client has not logged in.
func NewSession(client string, login *Login) *Session {
	s := &Session{Client: client, Login: login}
	if login != nil {
		s.Identity = login.Role
	}
	return s
}

// allow checks that a session's login is still valid and that its role may run a plan.
func (e *Engine) allow(s *Session, p *plan.Plan) error {
	if s.Internal {
		return nil
	}
	if e.readOnly != "" && changesSomething(p) {
		return wire.Errorf(wire.CodeUnauthorized, "Cannot execute %s: %s", cmp.Or(p.Kind, "a write"), e.readOnly)
	}
	var refused error
	if e.secured {
		refused = cmp.Or(e.exec.AllowDatabase(s.Identity, s.Settings.OwnDatabase()), e.exec.Allow(s.Identity, p),
			e.allowChunksName(s.Identity, p))
	}
	// The login comes second, so that the permissions above can't have been those of a later role with the same name.
	if err := s.Login.Check(); err != nil {
		return err
	}
	return refused
}

// changesSomething reports whether a plan writes rows, or changes the schema or roles. Some plans stand only for their
// permissions, and have an empty body or none.
func changesSomething(p *plan.Plan) bool {
	const writing = schema.MayModify | schema.MayTruncate | schema.MayCreate | schema.MayAlter | schema.MayDrop
	switch body := p.Body.(type) {
	case *plan.Write:
		return true
	case *sql.Statement:
		return body.Draws || body.Writes()
	case nil, *plan.Nothing:
		return slices.ContainsFunc(p.Needs, func(n plan.Need) bool { return n.May&writing != 0 })
	}
	return exec.AgainOf(p) != exec.AgainReads
}

// Allow checks that a session may run a statement, without running it.
func (e *Engine) Allow(ctx context.Context, s *Session, text string) error {
	e = e.In(s.Transaction)
	m := e.meter(ctx)
	defer m.Reset()
	planned, err := e.planFor(m, s, text, s.Keyspace)
	if err != nil {
		return err
	}
	return e.allow(s, planned)
}

// IsSuperuser reports whether a role is a superuser. Without logins, the role is "" and may do everything.
func (e *Engine) IsSuperuser(role string) bool {
	access := e.exec.Catalog().Roles.Access(role)
	return role == "" || access != nil && access.Superuser
}

// AllowPlan checks that a session may run a plan, without running it. It audits a refusal.
func (e *Engine) AllowPlan(s *Session, p *plan.Plan) error {
	err := e.In(s.Transaction).allow(s, p)
	if err != nil && e.audited(s) {
		e.audit.Ran(s, err, p)
	}
	return err
}

// CheckPlan checks that a session's login is valid, and that its role has what a plan needs. It audits nothing. A protocol
// whose requests are no statements describes each by a plan that has only a Kind, an empty Body, Tables and Needs.
func (e *Engine) CheckPlan(s *Session, p *plan.Plan) error { return e.allow(s, p) }

// AuditPlan records how a request ended.
func (e *Engine) AuditPlan(s *Session, p *plan.Plan, err error) {
	if e.audited(s) {
		e.audit.Ran(s, err, p)
	}
}

// AllowLoad checks that a session may load a file into a table, or with create, may create that table. It needs no
// byte of the file. Each statement of the load is checked again when it runs.
func (e *Engine) AllowLoad(s *Session, keyspace, table string, create bool) error {
	need := plan.Need{May: schema.MayModify, On: schema.TableResource(keyspace, table)}
	if create {
		need = plan.Need{May: schema.MayCreate, On: schema.TablesResource(keyspace)}
	}
	p := &plan.Plan{
		Kind: "LOAD", Body: &plan.Write{}, Needs: []plan.Need{need},
		Tables: []*schema.Table{{Keyspace: keyspace, Name: table}},
	}
	return e.AllowPlan(s, p)
}

// allowChunksName keeps a role from giving a table the name of the chunks of a bucket that it may not read and write. A
// bucket lacks that table for a moment while it is created, and the role that made the table could choose its options.
func (e *Engine) allowChunksName(role string, p *plan.Plan) error {
	change, ok := p.Body.(*plan.Change)
	if !ok || change.Keyspace != schema.BucketKeyspace {
		return nil
	}
	name := ""
	if change.Op == schema.CreateTable {
		name = change.Name
	} else if change.More.SQL != nil {
		name = change.More.SQL.RenameTo
	}
	main, isChunks := strings.CutSuffix(name, schema.ChunksSuffix)
	if _, exists := e.exec.Catalog().Table(schema.BucketKeyspace, main); !isChunks || !exists {
		return nil
	}
	on := schema.TableResource(schema.BucketKeyspace, main)
	return e.exec.Allow(role, &plan.Plan{Needs: []plan.Need{{May: schema.MaySelect, On: on}, {May: schema.MayModify, On: on}}})
}
