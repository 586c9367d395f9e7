package shell

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/nodedb/nodedb/query/sql/syntax"
)

// This file asks a person before a statement that may change a whole table. The server marks the statements that it
// refuses without a yes. The shell itself finds those that the server runs for any client.

const (
	lacksKey    = "This statement has no complete primary key, so it may change every row of its table."
	lacksWhere  = "This statement has no WHERE, so it may change every row of its table."
	readsItself = "This INSERT reads the table that it writes, so it may overwrite that table's rows."
)

// confirmer asks the questions, and has the answer while its statement runs.
type confirmer struct {
	shell     *shell
	confirmed bool // the running statement goes to SQL, because the user has answered yes
}

// mayAsk reports whether the running statement may lead to a question.
func (c *confirmer) mayAsk() bool {
	return c.shell.input.isTyped() && !c.confirmed && c.shell.sql.transaction != failedTransaction
}

// riskOf returns why to ask before a statement is sent, or "".
func (c *confirmer) riskOf(text string) string {
	if !c.mayAsk() || !syntax.IsWrite(text) {
		return ""
	}
	parsed, bad := syntax.Parse(text)
	if bad != nil || parsed.Explain {
		return ""
	}
	var with []*syntax.From
	if parsed.Write != nil {
		with = parsed.Write.With
	} else if parsed.Query != nil {
		with = parsed.Query.With
	}
	risk := c.riskOfWrite(parsed.Write, with)
	for _, f := range with {
		risk = cmp.Or(risk, c.riskOfWrite(f.Write, with))
	}
	return risk
}

// riskOfWrite is riskOf for one write, which may be nil, and the definitions of its statement's WITH.
func (c *confirmer) riskOfWrite(w *syntax.Write, with []*syntax.From) string {
	switch {
	case w == nil:
		return ""
	case w.Kind != "INSERT":
		if w.Where == nil && c.shell.language == languageSQL {
			return lacksWhere
		}
		return ""
	}
	overwrites := w.Set != nil || w.Conflict == nil && c.shell.database == "" // a database refuses a duplicate key
	isTarget := func(f *syntax.From) bool {
		current := c.shell.keyspace
		return f.Name == w.Table.Name && cmp.Or(f.Keyspace, current) == cmp.Or(w.Table.Keyspace, current)
	}
	if overwrites && w.Query != nil && selectsFrom(&syntax.Query{With: with, Left: w.Query}, isTarget) {
		return readsItself
	}
	return ""
}

// selectsFrom reports whether a query, which may be nil, gets its rows from a table that matches.
func selectsFrom(q *syntax.Query, matches func(*syntax.From) bool) bool {
	var has func(*syntax.From) bool
	has = func(f *syntax.From) bool {
		return f != nil && (matches(f) || has(f.Left) || has(f.Right) || selectsFrom(f.Query, matches))
	}
	return q != nil && (q.Select != nil && has(q.Select.From) || slices.ContainsFunc(q.With, has) ||
		selectsFrom(q.Left, matches) || selectsFrom(q.Right, matches))
}

// runIfConfirmed asks about a statement, and then runs it as SQL.
func (c *confirmer) runIfConfirmed(ctx context.Context, text, risk string) error {
	c.shell.note("%s", risk)
	if !c.shell.read.Confirm("Run it? [y/N] ") {
		return c.decline(ctx)
	}
	c.confirmed = true
	defer func() { c.confirmed = false }()
	return c.shell.statement(ctx, text)
}

// decline fails an open transaction, or a COMMIT that was typed ahead would commit it without the statement. The server
// is sent an invalid statement, so that savepoints and the session remain as after any other error.
func (c *confirmer) decline(ctx context.Context) error {
	if c.shell.sql.transaction != openTransaction {
		return errors.New("the statement was not run")
	}
	const invalid = "NOT CONFIRMED"
	p := c.shell.params()
	res, err := c.shell.send(ctx, c.shell.sql.conn, invalid, p)
	_ = c.shell.sql.follow(ctx, invalid, p, res, err) // an error is expected
	c.shell.sql.failTransaction()
	return errors.New("the statement was not run, so its transaction has failed: run ROLLBACK")
}
