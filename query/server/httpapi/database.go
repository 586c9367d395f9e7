package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/pgtext"
	"github.com/nodedb/nodedb/query/server/pgwire"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/sqlsession"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/types"
)

// databaseRequest is a request with the member "database". It runs in a session of the PostgreSQL port, which ends
// with the request.
type databaseRequest struct {
	session    *pgwire.Session
	client     *query.Session
	statements []pgwire.Statement
	params     *query.Params
	format     rowFormat
	several    bool // the response has the member "results"
}

// queryInDatabase answers POST /v1/query inside a database.
func (s *Server) queryInDatabase(w http.ResponseWriter, r *http.Request, q *QueryRequest) {
	d := &databaseRequest{client: session(r, q.Keyspace), format: q.format(r)}
	var p *Problem
	if d.params, p = s.params(q, d.format.streams()); p == nil {
		p = d.add(meterOf(r), q.CQL, q.Params)
	}
	d.several = len(d.statements) > 1
	if p == nil && d.several && (preferredType(r, false) != jsonType || given(q.Params)) {
		p = invalidf("several statements in \"cql\" cannot have params or a streamed response: use /v1/batch")
	}
	if p != nil {
		refuse(w, p)
		return
	}
	s.enter(w, r, q, q.Database, d)
}

// batchInDatabase answers POST /v1/batch inside a database.
func (s *Server) batchInDatabase(w http.ResponseWriter, r *http.Request, q *BatchRequest) {
	level, serial, p := s.levels(q.Consistency, q.Serial)
	d := &databaseRequest{client: session(r, q.Keyspace), params: &query.Params{Level: level, Serial: serial}, several: true}
	d.format = q.format()
	switch {
	case q.Type != "" || q.Timestamp != nil:
		p = invalidf("a batch inside a database is a transaction, and accepts neither type nor timestamp")
	case len(q.Statements) == 0:
		p = invalidf("statements: expected 1 to %d, got 0", maxStatements)
	}
	for i, m := 0, meterOf(r); p == nil && i < len(q.Statements); i++ {
		if p = d.add(m, q.Statements[i].CQL, q.Statements[i].Params); p == nil && len(d.statements) != i+1 {
			p = invalidf("statements[%d]: expected one statement, got several", i)
		}
	}
	if p != nil {
		refuse(w, p)
		return
	}
	s.enter(w, r, q, q.Database, d)
}

// add adds the statements of a text.
func (d *databaseRequest) add(m *budget.Meter, text string, params json.RawMessage) *Problem {
	if !given(params) {
		params = json.RawMessage("[]")
	}
	bindTexts := func(parameters []query.ColumnSpec) ([][]byte, error) {
		return binder{m, textFromJSON}.bindOrFail(parameters, params)
	}
	piece, next := syntax.NextPiece(text, 0)
	if piece.Text == "" {
		return invalidf(`"cql" has no statement`)
	}
	for ; piece.Text != ""; piece, next = syntax.NextPiece(text, next) {
		if len(d.statements) == maxStatements {
			return invalidf("a request may have at most %d statements", maxStatements)
		}
		if p := charge(m, itemBytes); p != nil {
			return p
		}
		d.statements = append(d.statements, pgwire.Statement{Piece: piece, Message: text, Bind: bindTexts})
	}
	return nil
}

func textFromJSON(m *budget.Meter, t *types.Type, item json.RawMessage) ([]byte, error) {
	if err := m.Charge(bodyCopies*len(item) + itemBytes*commasOutsideStrings(item)); err != nil {
		return nil, err
	}
	return pgtext.FromJSON(sql.PostgresTypeOf(t).Name, item)
}

// enter opens the session of a request, and answers the request.
func (s *Server) enter(w http.ResponseWriter, r *http.Request, body any, database string, d *databaseRequest) {
	if s.opts.OpenSession == nil {
		refuse(w, invalidf("a database requires SQL, which is disabled on this node (sql_enabled)"))
		return
	}
	d.session = s.opts.OpenSession(database)
	defer d.session.Close()
	s.repeatable(w, r, body, d, func(w http.ResponseWriter, a try) {
		d.params.Effects = a.effects
		defer func() { outcomeOf(w).operation = d.params.Operation }()
		if d.several {
			s.answerResults(w, r, d)
			return
		}
		res, err := d.page(r.Context(), d.params)
		switch {
		case err != nil:
			refuse(w, problemOf(err))
		case d.format.streams():
			s.stream(w, r, d.format, d.page, d.params, res)
		default:
			s.answerResult(w, r, d.format, res)
		}
	})
}

// page runs the request's only statement, or returns its next page.
func (d *databaseRequest) page(ctx context.Context, params *query.Params) (res *query.Result, err error) {
	warnings, err := d.session.RunRequest(ctx, d.client, d.statements, params, func(r *query.Result) error {
		res = r
		return nil
	})
	if err != nil {
		return nil, err
	}
	if slices.Contains([]string{"SET", "PREPARE", "DECLARE CURSOR"}, res.Tag) {
		warnings = append(warnings, res.Tag+" lasts only for its request: send it together with the statements that need it")
	}
	verb, _, _ := strings.Cut(res.Tag, " ") // The transaction has ended with the request.
	res.Committed = res.Committed || verb == "INSERT" || verb == "UPDATE" || verb == "DELETE"
	res.Warnings = append(res.Warnings, warnings...)
	return res, nil
}

// answerResults answers with the result of each statement. It writes them before the commit, so that a response that
// is too large rolls the transaction back.
func (s *Server) answerResults(w http.ResponseWriter, r *http.Request, d *databaseRequest) {
	m, body := meterOf(r), []byte(`{"results":[`)
	warnings, err := d.session.RunRequest(r.Context(), d.client, d.statements, d.params, func(res *query.Result) error {
		mark := m.Used()
		result, err := appendAnswer(r.Context(), m, d.format, nil, res)
		if err != nil {
			return res.Undelivered(err)
		}
		m.ReleaseTo(mark)
		body = append(append(body, bytes.TrimSpace(result)...), ',')
		return res.Undelivered(plan.MemoryError(m.Charge(2 * len(result))))
	})
	var rest []byte
	if err == nil {
		rest, err = appendAnswer(r.Context(), m, d.format, nil, &query.Result{Warnings: warnings, SQL: true})
	}
	if err != nil {
		refuse(w, problemOf(err))
		return
	}
	body[len(body)-1], rest[0] = ']', ','
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(s.opts.WriteTimeout)) // a test's recorder has none
	answer(w, http.StatusOK, jsonType, append(body, rest...))
}

// again ignores why a statement cannot run now, because an earlier statement of the request may create its table.
func (d *databaseRequest) again(ctx context.Context) (exec.Again, *Problem) {
	again, _ := d.session.Check(ctx, d.client, d.statements)
	return again, nil
}

func (d *databaseRequest) allow(ctx context.Context) error {
	_, err := d.session.Check(ctx, d.client, d.statements)
	return err
}

// databaseParameter names the database of a route that has a table in its path.
const (
	databaseParameter = "database"
	databaseDoc       = "the database of the table. The path then names a schema instead of a keyspace."
)

// keyspaceOf returns the keyspace for a name in a request's path, which is DATABASE.SCHEMA, a keyspace, or inside a
// database the name of a schema.
func (s *Server) keyspaceOf(r *http.Request, name string) (string, *Problem) {
	database := r.URL.Query().Get(databaseParameter)
	if own, schema, qualified := strings.Cut(name, "."); qualified && database == "" {
		database, name = own, schema
	}
	if database == "" || database == dbname.Default {
		return name, nil
	}
	catalog, keyspace := s.opts.Catalog(), dbname.Keyspace(database, name)
	if err := sqlsession.CheckDatabase(catalog, database); err != nil {
		return "", problemOf(err)
	}
	if catalog.DatabaseOf(keyspace) != database {
		return "", invalidf("schema %.100q does not exist in database %q", name, database)
	}
	return keyspace, nil
}

// tableOf returns the table of a path that has KEYSPACE.TABLE, DATABASE.SCHEMA.TABLE, or inside a database
// [SCHEMA.]TABLE.
func (s *Server) tableOf(r *http.Request) (keyspace, table string, p *Problem) {
	name := r.PathValue("table")
	if parsed, _ := dbname.ParseTable("", name); s.opts.Catalog != nil &&
		(parsed.Database != "" || r.URL.Query().Get(databaseParameter) == "") {
		if stored := s.opts.Catalog().StoredName(name); stored != name {
			keyspace, table, _ = strings.Cut(stored, ".")
			return keyspace, table, nil
		}
	}
	name, table, qualified := strings.Cut(name, ".")
	if !qualified {
		if r.URL.Query().Get(databaseParameter) == "" {
			return "", "", invalidf("expected a table as KEYSPACE.TABLE or DATABASE.SCHEMA.TABLE")
		}
		name, table = dbname.Public, name
	}
	keyspace, p = s.keyspaceOf(r, name)
	return keyspace, table, p
}
