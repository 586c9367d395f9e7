package sqlsession

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator"
	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Connection is the state of one SQL client: its database, settings, transaction, savepoints, locks and temporary
// tables. It is not safe for concurrent use.
//
// A server calls Admit for each statement. It then calls Command if syntax.ParseCommand knows the statement, and
// otherwise Plan, Start and Run. It ends each request with Finish, and passes every error to Fail.
type Connection struct {
	// Last says that Finish follows the next statement, and Script that the request has several statements. The node can
	// repeat a statement that is all of its transaction, because the client has seen no result yet.
	Last, Script bool

	engine           Engine
	opts             Options
	releaseTemporary func()

	settings sessionSettings
	session  Session           // follows settings
	level    consistency.Level // follows settings
	block    block
	data     Transaction // the reads and writes of block
	backend  backend

	warned        plan.Warned
	warnedOfLevel bool
}

// Options are what a server knows of a client at its login. Only Memory and Notify are required.
type Options struct {
	User        string            // the name of a client that has no role
	Database    string            // a database, or a keyspace for the search path
	Consistency consistency.Level // zero: the setting's default
	Settings    [][2]string       // names and values, to which RESET returns
	PID         int32             // identifies a client of the PostgreSQL port; 0 for other clients
	Entered     bool              // a client of another port has named Database, and gets the PostgreSQL port's rules

	Memory *budget.Account // is charged for savepoints
	// Notify receives the warnings and notices that client_min_messages permits.
	Notify func(severity, state, message string)
	// Cancel cancels the running statement of another connection.
	Cancel  func(pid int32) (found bool, err error)
	Cursors Cursors
}

// Cursors are the open results that a server keeps for a connection. The end of a transaction closes them.
type Cursors interface {
	// Opened counts the cursors that were ever opened. CloseAfter closes those that came after such a count.
	Opened() int64
	CloseAfter(opened int64)
	// EndTransaction closes all cursors except those WITH HOLD.
	EndTransaction()
}

type noCursors struct{}

func (noCursors) Opened() int64    { return 0 }
func (noCursors) CloseAfter(int64) {}
func (noCursors) EndTransaction()  {}

// IgnoredSetting begins the warning about a setting of the login that cannot be obeyed. That is no error, because drivers
// take settings from their environment and must still be able to connect.
const IgnoredSetting = "a setting given at login is ignored: "

// CheckDatabase refuses a name that is neither a database nor that of the default database, which has the keyspaces.
func CheckDatabase(c *schema.Catalog, name string) error {
	if name == settings.DefaultDatabase || c.HasDatabase(name) {
		return nil
	}
	advice := "CREATE DATABASE creates it"
	if _, isKeyspace := c.Keyspace(name); isKeyspace {
		advice = "that is a keyspace, and keyspaces are in the database " + settings.DefaultDatabase
	}
	return wire.Errorf(wire.CodeInvalid, "database %.100q does not exist: %s", name, advice).WithState("3D000")
}

// Open returns the connection of a client that has logged in. The caller must close it.
func Open(e Engine, client *Session, o Options) *Connection {
	o.Cursors = cmp.Or[Cursors](o.Cursors, noCursors{})
	c := &Connection{engine: e, opts: o, session: *client}
	c.session.Attach(e, &c.data, o.PID)
	c.backend.cancel, c.backend.locks = o.Cancel, c.session.Locks

	s := &settings.Session{User: cmp.Or(client.Identity, o.User), PID: o.PID, Postgres: o.PID != 0 || o.Entered}
	s.Database = cmp.Or(o.Database, settings.DefaultDatabase)
	s.InDatabase = e.Catalog().HasDatabase(s.Database)
	s.Temporary, c.releaseTemporary = e.Drafts().NewTemporary()
	s.Values = map[string]string{settings.SessionAuthorization: s.User}
	if e.IsSuperuser(client.Identity) {
		s.Values[settings.IsSuperuser] = "on"
	}
	c.settings = sessionSettings{s, s, s}

	var given [][2]string
	if s.InDatabase {
		given = [][2]string{{settings.SearchPath, `"$user", public`}}
	} else if o.Database != "" {
		given = [][2]string{{settings.SearchPath, settings.PathOf(o.Database)}}
	}
	if dialect.OfSession(s).Has(dialect.PostgresNames) {
		given = append(given, [2]string{settings.ColumnNames, "postgresql"})
	}
	if o.Consistency != 0 {
		given = append(given, [2]string{settings.Consistency, o.Consistency.String()})
	}
	for _, setting := range slices.Concat(given, e.Catalog().SettingsOf(s.Database), o.Settings) {
		if err := c.set(setting[0], &setting[1], false); err != nil {
			c.warn(sqlstate.Warning, IgnoredSetting+err.Error())
		}
	}
	c.settings.endTransaction()
	c.settings.initial = c.settings.current
	c.beginNext()
	c.warnOfUnknownDatabase()
	return c
}

// warnOfUnknownDatabase warns of a name that is probably mistyped. It is no error, because a client may connect to the
// schema that it is about to create. Clients send the user's name if they were given none.
func (c *Connection) warnOfUnknownDatabase() {
	s := c.Settings()
	if s.InDatabase || slices.Contains([]string{settings.DefaultDatabase, "postgres", "template1", s.User}, s.Database) {
		return
	}
	x := c.engine.Executor()
	if _, exists := x.SchemaOf(x.Catalog()).Keyspace(s.Database); !exists {
		c.warn("3D000", fmt.Sprintf("there is no database or keyspace %.100q, so this session is outside a database, "+
			"where CQL's rules apply. Check the name, or run CREATE DATABASE and connect again", s.Database))
	}
}

// Close rolls the transaction back, releases all locks, closes the cursors, and has the temporary tables dropped.
func (c *Connection) Close() {
	c.data.Detach()
	c.releaseTemporary()
	c.opts.Cursors.CloseAfter(0)
}

// Session returns the connection as the engine sees it. The caller must not change the result.
func (c *Connection) Session() *Session { return &c.session }

// Settings returns a snapshot of the current settings.
func (c *Connection) Settings() *settings.Session { return c.settings.current }

// Level returns the current consistency level.
func (c *Connection) Level() consistency.Level { return c.level }

// Keyspace returns the first keyspace of the search path that exists now, and makes it the session's. If none exists,
// it returns the first name, so that errors report that name.
func (c *Connection) Keyspace() string {
	x := c.data.Engine(c.engine).Executor()
	names, path := *x.SchemaOf(x.Catalog()), c.Settings().Path
	first := slices.IndexFunc(path, func(name string) bool {
		_, exists := names.Keyspace(name)
		return exists
	})
	if c.session.Keyspace = ""; len(path) > 0 {
		c.session.Keyspace = path[max(first, 0)]
	}
	return c.session.Keyspace
}

// SchemaName returns what the client calls a keyspace.
func (c *Connection) SchemaName(keyspace string) string {
	if !c.Settings().InDatabase {
		return keyspace
	}
	if k, ok := c.data.Engine(c.engine).Catalog().Keyspace(keyspace); ok {
		return k.SchemaName()
	}
	if database, name := dbname.Split(keyspace); database == c.Settings().Database {
		return name
	}
	return keyspace
}

// IdleTimeout returns how long the client may now be idle, or 0 for no limit, and the setting that says so.
func (c *Connection) IdleTimeout() (timeout time.Duration, setting string) {
	if setting = settings.IdleSessionTimeout; c.block.explicit {
		setting = settings.IdleInTransaction
	}
	return c.Settings().Timeout(setting), setting
}

// Plan plans a statement under the current settings and the transaction's catalog.
func (c *Connection) Plan(ctx context.Context, language dialect.Language, text string, hints []*types.Type) (*plan.Plan, error) {
	if err := c.CheckComments(text); err != nil {
		return nil, err
	}
	session := c.session
	session.Keyspace, session.Language = c.Keyspace(), language
	return c.engine.PlanSQL(ctx, &session, text, hints)
}

// CheckComments applies dialect.SQLComments to a client's statement. Plan calls it; a command has no plan.
func (c *Connection) CheckComments(text string) error {
	if bad := syntax.CheckComments(text); bad != nil {
		return wire.From(wire.CodeSyntax, bad)
	}
	return nil
}

// Renew returns a plan as it is under the transaction's newest catalog.
func (c *Connection) Renew(ctx context.Context, p *plan.Plan) (*plan.Plan, error) {
	p, err := c.data.Engine(c.engine).Renew(ctx, p)
	if err != nil {
		return nil, interrupted(ctx, err)
	}
	return p, nil
}

// placeStatement tells the transaction where the next statement is in it.
func (c *Connection) placeStatement() {
	c.data.Block, c.data.Alone, c.data.Last = c.block.explicit, c.Last && !c.Script, c.Last
	c.data.piped = !c.Last && !c.Script
}

// Start takes a statement's table locks, and checks that the transaction allows the statement. It returns the plan to
// run, because the schema may have changed since Plan, and with it masks and the required permissions.
func (c *Connection) Start(ctx context.Context, p *plan.Plan) (*plan.Plan, error) {
	c.placeStatement()
	if err := c.session.AwaitLocks(ctx, c.engine, p); err != nil {
		return nil, interrupted(ctx, err)
	}
	p, err := c.Renew(ctx, p)
	if err != nil {
		return nil, err
	}
	c.block.queried = true
	return p, c.checkWrite(p)
}

// Run runs a plan up to the end of its next page, and passes the result's warnings to Options.Notify.
func (c *Connection) Run(ctx context.Context, p *plan.Plan, params *exec.Params) (*exec.Result, error) {
	c.backend.lend(c.settings)
	params.Began = c.began()
	c.placeStatement()
	c.data.Last = c.Last || params.Rows != nil && !c.Script // A server cannot look past the data of COPY.
	res, err := c.engine.Run(settings.WithBackend(ctx, &c.backend), &c.session, p, params)
	nameTable(err, p)
	if err != nil {
		return nil, c.failureOf(ctx, p, err)
	}
	c.warnOfWeakLevel(p, params.Level)
	var warnings []string
	c.settings, warnings = c.backend.takeBack()
	c.follow()
	for _, w := range append(warnings, c.warned.Filter(res.Warnings, p)...) {
		if !slices.Contains(res.Remarks, w) {
			c.warn(sqlstate.Warning, w)
		} else if least := c.Settings().Values[settings.ClientMinMessages]; least != "error" && least != "warning" {
			c.opts.Notify("NOTICE", "00000", w)
		}
	}
	if res.Kind == exec.ResultSetKeyspace {
		err = c.set(settings.SearchPath, new(settings.PathOf(c.SchemaName(res.Keyspace))), false)
	}
	return res, err
}

// failureOf returns the error that the client gets for a statement. Clients repeat a statement that was cancelled, or
// whose node has stopped, so those errors must not hide that it may have taken effect.
func (c *Connection) failureOf(ctx context.Context, p *plan.Plan, err error) error {
	cause := context.Cause(ctx)
	stopping, written := sqlstate.Of(cause) == sqlstate.AdminShutdown, dberr.Of(err).RowsWritten
	switch {
	case cause == nil, sqlstate.Of(err) == "40003", written && !stopping:
		return err
	case written:
		return sqlstate.Errorf("40003", "%v", err)
	case !c.takesEffectAtOnce(p):
		return cause
	case stopping, StateOf(err) == "40003", exec.WireError(err).Code == wire.CodeWriteFailure:
		return sqlstate.Errorf("40003", "%v; the statement may have been applied, so check before you repeat it", cause)
	}
	return cause
}

// takesEffectAtOnce reports whether a statement may change something without a commit, which knows its own outcome.
func (c *Connection) takesEffectAtOnce(p *plan.Plan) bool {
	if IsDefinition(p) {
		return c.data.draft == nil
	}
	return c.data.standsAlone() && (p.Writes() != nil || slices.ContainsFunc(WrittenBy(p), (*schema.Table).MayGetPlainWrites))
}

// warnOfWeakLevel warns of the session's first query that would have seen whole transactions at a higher level.
func (c *Connection) warnOfWeakLevel(p *plan.Plan, level consistency.Level) {
	if c.warnedOfLevel || level != consistency.One && level != consistency.LocalOne {
		return
	}
	body, isSQL := p.Body.(*sql.Statement)
	if !isSQL || body.Explain || body.OneRow != nil || WrittenBy(p) != nil ||
		statementOf(&c.session, p, &exec.Params{}).Repeatable || !slices.ContainsFunc(p.Tables, coordinator.CanSnapshot) {
		return
	}
	c.warnedOfLevel = true
	c.warn(sqlstate.Warning, fmt.Sprintf("at consistency level %s, queries take no snapshot, so their results may have "+
		"parts of concurrent transactions. Use LOCAL_QUORUM to see whole transactions", level))
}

// Snapshot fixes which of the transaction's writes a query sees, for a cursor that starts later.
func (c *Connection) Snapshot(ctx context.Context, planned *plan.Plan, p *exec.Params) (err error) {
	c.data.Block, c.data.Alone, c.data.Last, c.block.queried = c.block.explicit, false, false, true
	st := statementOf(&c.session, planned, p)
	if _, err = c.data.admitReads(c.engine, &c.session, planned, &st); err == nil && c.data.needsBuffer(planned, &st) {
		p.Buffer, err = c.data.view(ctx, c.engine, st)
	}
	return err
}

// Command runs a statement about the connection's state, and returns its command tag. SHOW, prepared statements and
// cursors are the server's.
func (c *Connection) Command(ctx context.Context, cmd *syntax.Command) (tag string, err error) {
	switch cmd.Verb {
	case "SET", "RESET":
		err = c.setOrReset(cmd)
	case "BEGIN", "START TRANSACTION":
		err = c.begin(cmd)
	case "COMMIT", "ROLLBACK":
		if cmd.Name == "" {
			return c.end(ctx, cmd)
		}
		err = c.leaveSavepoint(cmd)
	case "SAVEPOINT":
		err = c.addSavepoint(cmd.Name)
	case "RELEASE":
		err = c.leaveSavepoint(cmd)
	case "LOCK TABLE":
		err = c.engine.WatchCommand(ctx, &c.session, cmd.Verb, func(ctx context.Context) error { return c.lock(ctx, cmd) })
	case "DISCARD ALL":
		err = c.discardAll(ctx)
	case "DISCARD TEMP":
		err = c.discardTemporary(ctx)
	case "DISCARD SEQUENCES":
		c.backend.forgetDrawn()
	case "SET CONSTRAINTS":
		err = c.setConstraints(ctx, cmd)
	case "UNLISTEN", "DISCARD PLANS": // a connection has nothing of what they drop
	default:
		err = sqlstate.Errorf(sqlstate.FeatureNotSupported, "%s is not supported over this protocol", cmd.Verb)
	}
	return cmd.Verb, err
}

// discardAll returns the connection to its state after the login. Poolers send DISCARD ALL between two clients.
func (c *Connection) discardAll(ctx context.Context) error {
	if c.block.explicit {
		return sqlstate.Errorf(sqlstate.ActiveTransaction, "DISCARD ALL cannot run inside a transaction block")
	}
	c.backend.Unlock(nil)
	c.backend.forgetDrawn()
	return cmp.Or(c.discardTemporary(ctx), c.setOrReset(&syntax.Command{}))
}

func (c *Connection) setConstraints(ctx context.Context, cmd *syntax.Command) error {
	if !c.SpansStatements() {
		c.warn(sqlstate.NoActiveTransaction, "SET CONSTRAINTS can only be used in transaction blocks")
		return nil
	}
	err := c.data.setConstraints(ctx, c.engine, &c.session, cmd.Constraints, cmd.Mode == "deferred", c.level)
	return interrupted(ctx, err)
}

// warn sends a warning, unless client_min_messages says otherwise.
func (c *Connection) warn(state, message string) {
	if c.Settings().Values[settings.ClientMinMessages] != "error" {
		c.opts.Notify("WARNING", state, message)
	}
}

// interrupted returns why the context has ended, or else err.
func interrupted(ctx context.Context, err error) error { return cmp.Or(context.Cause(ctx), err) }
