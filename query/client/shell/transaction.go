package shell

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// sqlSession is the connection that runs the user's transactions, and all statements in the language sql, and what the
// server has reported of it (wire.OptionSQLSession).
// The shell's own queries use the other connection: they need CQL's meaning, and must not be
// part of the user's transaction.
type sqlSession struct {
	shell       *shell
	conn        session // nil: it is not open
	keyspace    string
	transaction transactionState
	hasState    bool   // it has prepared statements or cursors
	holds       bool   // see wire.PayloadHolds
	settings    string // see wire.PayloadSettings; they outlast the connection
}

type transactionState uint8

const (
	noTransaction transactionState = iota
	openTransaction
	failedTransaction
	// abandonedTransaction is one that the user is in, but the server is not: its connection was lost, or BEGIN or a
	// command has failed. The shell sends nothing until the user ends it, because a statement would commit by itself.
	abandonedTransaction
)

var (
	reportedTransactions = map[string]transactionState{
		wire.TransactionOpen: openTransaction, wire.TransactionFailed: failedTransaction,
	}
	transactionPrompts = map[transactionState]string{
		openTransaction: ", in transaction", failedTransaction: ", failed transaction", abandonedTransaction: ", failed transaction",
	}
)

func (q *sqlSession) close() {
	if q.conn != nil {
		_ = q.conn.Close() // the server rolls back either way
	}
	*q = sqlSession{shell: q.shell}
}

// sqlError is a server's error with its SQLSTATE.
type sqlError struct {
	error
	state string
}

func (e sqlError) Unwrap() error { return e.error }

// handles reports whether one of the user's statements goes to the SQL session.
func (q *sqlSession) handles(text string) bool {
	if q.shell.language == languageSQL || q.shell.confirm.confirmed || q.transaction != noTransaction {
		return true
	}
	command, _ := syntax.ParseCommand(text)
	return command != nil && command.ControlsTransaction()
}

// applyLanguage precedes each statement, so that it means the same inside a transaction as outside. The session's own
// language is sql, and statements such as COMMIT AND CHAIN, ROLLBACK TO and RESET ALL return to that.
func (q *sqlSession) applyLanguage(ctx context.Context, p *wire.Params) error {
	s := q.shell
	if s.language == languageSQL || q.transaction != openTransaction {
		return nil
	}
	set := "SET LOCAL language = 'auto'"
	if s.confirm.confirmed {
		set = "SET LOCAL language = 'sql'"
	}
	ctx, cancel := context.WithTimeout(ctx, s.o.RequestTimeout)
	defer cancel()
	res, err := q.conn.Query(ctx, set, p)
	return q.follow(ctx, set, p, res, err)
}

// open makes sure that the SQL session is open, and has the user's keyspace.
func (q *sqlSession) open(ctx context.Context) error {
	s := q.shell
	if q.conn == nil {
		if err := q.connect(ctx); err != nil {
			return err
		}
	}
	if s.keyspace == "" || s.keyspace == q.keyspace {
		return nil
	}
	use := "USE " + quote(s.keyspace)
	if s.database != "" {
		use = "SET search_path = " + types.QuoteString(s.keyspace)
	}
	if _, err := q.conn.Query(ctx, use, s.params()); err != nil {
		return fmt.Errorf("cannot use keyspace %s: %w", s.keyspace, err)
	}
	q.keyspace = s.keyspace
	return nil
}

// connect connects to the node of the other connection.
func (q *sqlSession) connect(ctx context.Context) error {
	s := q.shell
	if err := s.connected(ctx); err != nil {
		return err
	}
	conn, err := s.dial(ctx, s.conn.Addr(), true)
	if lost(err) && ctx.Err() == nil { // the other connection has yet to notice that its node is gone
		_ = s.conn.Close()
		if err = s.connected(ctx); err == nil {
			conn, err = s.dial(ctx, s.conn.Addr(), true)
		}
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.o.ConnectTimeout)
	defer cancel()
	res, err := conn.Query(ctx, "SET language = 'sql'", s.params())
	if err == nil {
		q.keyspace = string(res.Payload[wire.PayloadKeyspace])
		err = q.restoreSettings(ctx, conn, s.params())
	}
	if err == nil {
		q.conn = conn
		return nil
	}
	_ = conn.Close() // it is of no use
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.CodeSyntax {
		return fmt.Errorf("the server at %s does not support the language sql, or BEGIN: use the language auto", conn.Addr())
	}
	return err
}

// follow takes note of how a request of the SQL session has ended, and returns its error.
func (q *sqlSession) follow(ctx context.Context, text string, p *wire.Params, res *wire.Result, err error) error {
	refusal, refused := errors.AsType[*wire.Error](err)
	switch {
	case err == nil:
		q.takeReport(res, p)
		return nil
	case refused && refusal.ConfirmSQL: // it leaves a transaction open
		return err
	case refused:
		ctx, cancel := context.WithTimeout(ctx, q.shell.o.RequestTimeout)
		defer cancel()
		report, failed := q.conn.Query(ctx, "", q.shell.params())
		if failed == nil && len(report.Payload[wire.PayloadSQLState]) > 0 {
			q.takeReport(report, p)
			return sqlError{err, printable(string(report.Payload[wire.PayloadSQLState]))}
		}
		if failed == nil && q.transaction == noTransaction && len(report.Payload[wire.PayloadTransaction]) == 0 {
			return err
		}
	}
	// The state of the session is unknown, or it has not seen the error, as of a request that is too large, and would
	// commit without that statement. Closing it also ends a statement that still runs.
	was := q.transaction
	q.drop()
	switch verb := transactionEnd(text); {
	case was == noTransaction:
		return err
	case verb == "":
		return fmt.Errorf("%w. %s", err, transactionLost)
	case verb == "COMMIT" && was == openTransaction && !refused:
		err = fmt.Errorf("%w. It is unknown whether the transaction has committed: read its rows to find out", err)
	}
	if !chains(text) {
		q.transaction = noTransaction
	}
	return err
}

// takeReport follows what the server says of the session, after a request with some parameters.
func (q *sqlSession) takeReport(res *wire.Result, sent *wire.Params) {
	s := q.shell
	state := reportedTransactions[string(res.Payload[wire.PayloadTransaction])]
	if state == noTransaction && q.transaction != noTransaction {
		s.words.names = nil // its schema changes have taken effect, or are gone
	}
	q.transaction = state
	if q.keyspace = string(res.Payload[wire.PayloadKeyspace]); q.keyspace != s.keyspace {
		s.keyspace, s.keyspaceIsNew = q.keyspace, true
	}
	level, err := consistency.ParseLevel(string(res.Payload[wire.PayloadConsistency]))
	if err == nil && uint16(level) != sent.Consistency {
		s.level = level
	}
	tag := string(res.Payload[wire.PayloadTag])
	q.hasState = q.hasState || tag == "PREPARE" || tag == "DECLARE CURSOR"
	if changed, ok := res.Payload[wire.PayloadSettings]; ok {
		q.settings, q.holds = string(changed), len(res.Payload[wire.PayloadHolds]) > 0
	}
}

const transactionLost = "The transaction is rolled back, because its connection has ended. Run ROLLBACK, then start it again"

// noticeLoss tells the user if the SQL session's connection has ended between two statements.
func (q *sqlSession) noticeLoss() {
	if q.conn == nil || !isClosed(q.conn) {
		return
	}
	if q.drop(); q.transaction != noTransaction {
		q.shell.note("%s.", transactionLost)
	}
}

// drop closes the SQL session, and abandons its transaction. It ends a script that would go on without its locks,
// or would take permanent tables for its temporary ones.
func (q *sqlSession) drop() {
	s := q.shell
	was := *q
	if q.close(); was.transaction != noTransaction {
		q.transaction = abandonedTransaction
	}
	q.settings = was.settings
	switch {
	case was.holds && !s.interactive:
		s.failed, s.quit = true, true
		s.complain("the script ends here, because its SQL session has ended with advisory locks or temporary tables")
	case was.holds:
		s.note("The SQL session has ended: its advisory locks, temporary tables, prepared statements and cursors are gone.")
	case was.hasState:
		s.note("The SQL session has ended: its prepared statements and cursors are gone.")
	}
}

// failTransaction follows an error. If the server has not seen that error, as of COPY or SOURCE, a later
// COMMIT would commit only a part of the transaction.
func (q *sqlSession) failTransaction() {
	if q.transaction == openTransaction {
		q.drop()
	}
}

// skipAbandoned answers a statement of an abandoned transaction.
func (q *sqlSession) skipAbandoned(text string) error {
	verb := transactionEnd(text)
	if verb == "" || chains(text) {
		return errors.New("not run, because its transaction has failed: statements are skipped until ROLLBACK")
	}
	if q.transaction = noTransaction; verb != "ROLLBACK" {
		return errors.New("nothing was committed, because the transaction has failed")
	}
	return nil
}

// leaveTransaction tells the user if the shell ends in a transaction. A script that does so has failed.
func (q *sqlSession) leaveTransaction() {
	if q.transaction != noTransaction {
		q.shell.failed = true
		q.shell.complain("the transaction is rolled back, because the shell has ended before COMMIT")
	}
}

// beginsTransaction reports whether a statement is BEGIN, or the misspelt start of a transaction or a batch.
func beginsTransaction(text string) bool {
	command, bad := syntax.ParseCommand(text)
	first := syntax.Words(text, 1)
	return (command != nil || bad != nil) && (first[0] == "begin" || first[0] == "start")
}

// transactionEnd returns COMMIT, ROLLBACK or APPLY if a statement ends a whole transaction or batch, and otherwise "".
func transactionEnd(text string) string {
	if slices.Equal(syntax.Words(text, 2), []string{"apply", "batch"}) {
		return "APPLY"
	}
	command, _ := syntax.ParseCommand(text)
	if command == nil || command.Name != "" || command.Verb != "COMMIT" && command.Verb != "ROLLBACK" {
		return ""
	}
	return command.Verb
}

// chains reports whether a statement has AND CHAIN, after which the user is still in a transaction.
func chains(text string) bool {
	command, _ := syntax.ParseCommand(text)
	return command != nil && command.Chain
}
