package pgwire

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/pgtext"
	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sched"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Session is a connection of this package without its socket. It gives a client of the CQL port, the shell, the same
// transactions, settings, prepared statements and cursors, whether or not the PostgreSQL port is open.
//
// Statements mean what they mean on the PostgreSQL port. What belongs to the CQL protocol stays: results have CQL's
// types and come in pages, and each request has its own consistency level. A session that names a database has
// PostgreSQL's types too, and returns values in text format. It is safe for concurrent use.
type Session struct {
	database string // "": the client has named none
	hangUp   func()

	mu     sync.Mutex
	c      *conn
	first  *settings.Session // the settings after the login
	idle   *time.Timer       // nil, or it calls hangUp at the session's timeout
	state  string            // the SQLSTATE of the last request, if that has failed
	resume []byte            // the paging state that continues the unnamed portal; nil: it has no more rows
	pages  int64             // paging states so far
}

// NewSession returns a session that its caller must close. It calls hangUp when it has been idle for too long.
func NewSession(engine *query.Engine, logger *slog.Logger, database string, hangUp func()) *Session {
	c := newConn(&Server{Options: Options{Engine: engine, Logger: logger}, ctx: context.Background()})
	c.reply = &reply{}
	return &Session{database: database, hangUp: hangUp, c: c}
}

// Close rolls an open transaction back. REQUIRES: no Query follows.
func (s *Session) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopTimer()
	if s.c.state != nil {
		s.c.state.Close()
	}
	s.c.account.Close()
	s.c.kept.Close()
}

// Query runs one statement, or returns its next page. The payload has the keys of wire.OptionSQLSession.
func (s *Session) Query(
	ctx context.Context, client *query.Session, text string, params *query.Params,
) (res *query.Result, payload map[string][]byte, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c, before := s.c, s.state
	if err := s.login(client); err != nil {
		return nil, nil, asWireError(err, "")
	}
	s.stopTimer()
	defer s.startTimer()
	defer c.message.Reset()
	c.reply, s.state = &reply{}, ""
	ctx = sched.WithLocks(ctx, c.state.Session().Locks.HoldsAny)
	sched.Admit(ctx, sched.StatementSize)
	if err = s.answer(ctx, text, params); err != nil {
		err = c.state.Fail(err)
		c.portals.close("")
		s.resume, s.state = nil, sqlsession.StateOf(err)
		return nil, nil, asWireError(err, text)
	}
	payload = map[string][]byte{
		wire.PayloadTransaction: []byte(transactionNames[c.status()]), wire.PayloadKeyspace: []byte(c.state.SchemaName(c.state.Keyspace())),
		wire.PayloadTag: []byte(c.reply.Tag), wire.PayloadSQLState: []byte(before), wire.PayloadConsistency: []byte(c.state.Level().String()),
		wire.PayloadDatabase: []byte(s.database),
	}
	if s.resting() {
		payload[wire.PayloadSettings] = s.changedSettings()
		if s.holds() {
			payload[wire.PayloadHolds] = []byte("true")
		}
	}
	return &c.reply.Result, payload, nil
}

// Unfinished reports whether the session has something that its client cannot take to another node.
func (s *Session) Unfinished() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.c.state != nil && (!s.resting() || s.holds() || len(s.c.statements)+len(s.c.portals.byName) > 0)
}

func (s *Session) resting() bool { return s.c.status() == 'I' && s.resume == nil }

// holds reports whether a resting session has advisory locks or temporary tables.
func (s *Session) holds() bool {
	k, ok := s.c.server.Engine.Catalog().Keyspace(s.c.state.Settings().Temporary)
	return s.c.state.Session().Locks.HoldsAny() || ok && len(k.Tables.Sorted())+len(k.SQLViews) > 0
}

// changedSettings returns the value of wire.PayloadSettings. It omits what each request or transaction sets anew.
func (s *Session) changedSettings() []byte {
	changed := map[string]string{}
	for name, value := range s.c.state.Settings().Values {
		switch name {
		case settings.Consistency, settings.Language, settings.ReadOnly, settings.Isolation, settings.Deferrable:
		default:
			if value != s.first.Value(name) {
				changed[name] = value
			}
		}
	}
	text, _ := json.Marshal(changed) // it has only text
	return text
}

// login opens the connection's state at the first request. Inside a database, the
// client's keyspace is the schema of its search path.
func (s *Session) login(client *query.Session) error {
	if s.c.state != nil {
		return nil
	}
	parameters := map[string]string{"database": s.database}
	if s.database != "" {
		if err := cmp.Or(client.Login.Check(), sqlsession.CheckDatabase(s.c.server.Engine.Catalog(), s.database)); err != nil {
			return err
		}
		if client.Keyspace != "" {
			parameters[settings.SearchPath] = settings.PathOf(client.Keyspace)
		}
	}
	s.c.openState(client, parameters)
	s.first = s.c.state.Settings()
	return nil
}

var transactionNames = map[byte]string{'T': wire.TransactionOpen, 'E': wire.TransactionFailed}

func (s *Session) startTimer() {
	if timeout, _ := s.c.state.IdleTimeout(); timeout > 0 {
		s.idle = time.AfterFunc(timeout, s.hangUp)
	}
}

func (s *Session) stopTimer() {
	if s.idle != nil {
		s.idle.Stop()
		s.idle = nil
	}
}

// answer fills the connection's reply with one page.
func (s *Session) answer(ctx context.Context, text string, params *query.Params) (err error) {
	c := s.c
	defer func() {
		if p := recover(); p != nil {
			err = sqlstate.With(sqlstate.InternalError, budget.Panicked(c.server.Logger, p, "running a statement of a SQL session"))
		}
	}()
	ctx, cancel := c.timed(budget.With(ctx, c.account))
	defer cancel()
	if err := c.state.Session().Login.Check(); err != nil {
		return err
	}
	if len(params.PageState) == 0 {
		if err := s.open(ctx, text, params); err != nil {
			return err
		}
	} else if !bytes.Equal(params.PageState, s.resume) {
		return errorf(sqlstate.InvalidCursorName, "the paging state is not that of this session's last result: run the query again")
	}
	p := c.portals.byName[""]
	p.params.Serial, p.params.Trace, p.params.TraceID = params.Serial, params.Trace, params.TraceID
	more, err := s.runPortal(ctx, p, cmp.Or(max(0, params.PageSize), eval.BatchRows))
	params.Operation, s.resume = p.params.Operation, nil
	if err == nil {
		err = s.useCQLTypes()
	}
	switch {
	case err != nil:
		return err
	case more:
		s.pages++
		s.resume = fmt.Appendf(nil, "page %d", s.pages)
		c.reply.PageState = s.resume
		return nil
	}
	return s.finish(ctx)
}

// open binds a statement to the unnamed portal.
func (s *Session) open(ctx context.Context, text string, params *query.Params) error {
	c := s.c
	if s.resume != nil { // the client has left the rest of a result unread
		if err := s.finish(ctx); err != nil {
			return err
		}
	}
	piece, next := syntax.NextPiece(text, 0)
	hasData := len(params.Values) == 1 && slices.Contains(syntax.Words(piece.Text, 1), "copy")
	switch second, _ := syntax.NextPiece(text, next); {
	case !utf8.ValidString(text):
		return errEncoding
	case second.Text != "" || len(params.Values) > 0 && !hasData:
		return errorf(sqlstate.FeatureNotSupported, "a request of a SQL session must have one statement, and no bind parameters")
	}
	if piece.Text != "" { // an empty request only asks for the session's state
		if err := c.state.UseLevel(params.Level); err != nil {
			return err
		}
	}
	c.state.Last = true
	st, err := c.prepare(ctx, sourceOf(text, piece), nil)
	if err != nil {
		return err
	}
	p, err := c.bind(ctx, st, &pgproto3.Bind{})
	if err == nil && hasData {
		p.copyData = params.Values[0]
	}
	return err
}

// finish ends a statement, and with it a transaction that did not begin with BEGIN.
func (s *Session) finish(ctx context.Context) error {
	s.resume = nil
	s.c.portals.close("")
	return s.c.state.Finish(ctx)
}

// runPortal runs a portal for at most so many rows, and reports whether it has more.
func (s *Session) runPortal(ctx context.Context, p *portal, most int) (more bool, err error) {
	c, r := s.c, s.c.reply
	r.Kind = query.ResultVoid
	switch {
	case p.plan == nil:
		failed := c.state.Failed()
		if err := c.dispatch(ctx, p, int64(min(most, eval.BatchRows))); err != nil {
			return false, unplaced(err)
		}
		if failed && p.command != nil && p.command.Verb == "COMMIT" {
			r.Warnings = append(r.Warnings, "the transaction had failed, so COMMIT has rolled it back")
		}
		if p.columns != nil {
			r.Kind, r.Columns, more = query.ResultRows, p.columns, !p.finished
		}
	case isCopy(p.plan) && s.database != "":
		return c.copyPage(ctx, p)
	case isCopy(p.plan):
		return false, errorf(sqlstate.FeatureNotSupported, "PostgreSQL's COPY is available only on the PostgreSQL port, or inside a database")
	default:
		if more, err = s.runPlan(ctx, p, most); err != nil {
			return false, p.source.locate(err)
		}
	}
	return more, nil
}

// runPlan runs the next page of a statement of the engine. Unlike conn.dispatch, it keeps what only the CQL protocol can
// report: [applied], the rows of LIST, and the schema change.
func (s *Session) runPlan(ctx context.Context, p *portal, most int) (more bool, err error) {
	c, r := s.c, s.c.reply
	if !p.started {
		if err := c.start(ctx, p); err != nil {
			return false, err
		}
	}
	p.params.PageSize = most
	res, err := c.run(ctx, p)
	if err != nil {
		return false, err
	}
	p.params.PageState, p.position = res.PageState, p.position+int64(res.RowCount)
	r.TraceID, r.Change = res.TraceID, res.Change
	_, lists := p.plan.Body.(*plan.Access)
	switch {
	case res.Kind == query.ResultRows && (p.columns != nil || lists || res.Columns[0].Name == "[applied]"):
		r.Kind, r.Columns = res.Kind, res.Columns
		if r.addRows(res); res.PageState == nil && syntax.IsWrite(p.source.text) && p.columns != nil && p.plan.Kind != "SELECT" {
			r.Tag = countedTag(p.plan, p.position)
		}
		return res.PageState != nil, nil
	case res.Kind == query.ResultSetKeyspace:
		r.Kind, r.Keyspace = res.Kind, res.Keyspace
		return false, nil
	case res.Kind == query.ResultSchemaChange:
		r.Kind = res.Kind
	}
	r.Tag = tagOf(p.plan, res)
	return false, nil
}

// reply collects what a Session's connection sends for one page.
type reply struct{ query.Result }

func (r *reply) take(m pgproto3.BackendMessage) {
	switch m := m.(type) {
	case *pgproto3.NoticeResponse:
		r.Warnings = append(r.Warnings, m.Message)
	case *pgproto3.CommandComplete:
		r.Tag = string(m.CommandTag)
	case *pgproto3.CopyData:
		r.Rows, r.RowCount = types.AppendElement(r.Rows, m.Data), r.RowCount+1
	case *pgproto3.DataRow: // of SHOW, whose columns are text
		r.RowCount++
		for _, value := range m.Values {
			r.Rows = types.AppendElement(r.Rows, value)
		}
	}
}

func (r *reply) addRows(res *query.Result) {
	r.Rows, r.RowCount, r.SQL = append(r.Rows, res.Rows...), r.RowCount+res.RowCount, res.SQL
	r.Committed = res.Committed
}

// useCQLTypes gives the reply types that the CQL protocol can describe.
func (s *Session) useCQLTypes() error {
	r := s.c.reply
	if s.database == "" {
		return r.useStoredTypes()
	}
	if err := s.c.useText(); err != nil {
		return err
	}
	r.Columns = slices.Clone(r.Columns)
	for i, column := range r.Columns {
		r.Columns[i].Type = pgtext.Type(sql.PostgresTypeOf(column.Type).Name)
	}
	return nil
}

// useText converts the reply's values to text format.
func (c *conn) useText() error {
	r := c.reply
	if r.Text = true; r.RowCount == 0 {
		return nil
	}
	if err := c.charge(2 * len(r.Rows)); err != nil {
		return r.Undelivered(err)
	}
	columns, err := vectors(&r.Result)
	if err != nil {
		return err
	}
	r.Rows = nil
	style := c.textStyle()
	for i := range r.RowCount {
		if err := c.charge(2 * rowBytes(columns, i)); err != nil {
			return r.Undelivered(err)
		}
		for _, v := range columns {
			text, err := encodeIn(v, i, pgproto3.TextFormat, style)
			if err != nil {
				return err
			}
			r.Rows = types.AppendElement(r.Rows, text)
		}
	}
	return nil
}

// useStoredTypes converts the values of SQL-only types, which CQL clients do not know.
func (r *reply) useStoredTypes() error {
	of := make([]*types.Type, len(r.Columns))
	for i, column := range r.Columns {
		of[i] = column.Type
	}
	rows, warnings, err := eval.StoredRows(r.Rows, r.RowCount, of)
	r.Rows, r.Warnings = rows, append(r.Warnings, warnings...)
	return err
}

// asWireError returns an error about a statement as the CQL protocol has it: its position and hint are in the message.
func asWireError(err error, text string) *wire.Error {
	e := wire.Error{Code: wire.CodeInvalid}
	if known, ok := errors.AsType[*wire.Error](err); ok {
		e = *known
	}
	e.Message = err.Error()
	if at, ok := errors.AsType[located](err); ok && at.position > 0 {
		line, column, left := 1, 0, at.position-1
		for _, r := range text {
			if left--; left < 0 {
				break
			}
			if column++; r == '\n' {
				line, column = line+1, 0
			}
		}
		e.Message = fmt.Sprintf("line %d:%d %s", line, column, e.Message)
	}
	if hint := sqlstate.HintOf(err); hint != "" {
		e.Message = strings.TrimSuffix(e.Message, ".") + ". " + hint
	}
	return e.WithState(sqlsession.StateOf(err))
}
