package pgwire

import (
	"errors"
	"slices"

	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
)

// hinted is an error with advice, which psql prints as HINT.
type hinted struct {
	error
	hint string
}

func (e hinted) Unwrap() error { return e.error }

// maxHintWords is how many words of a refused statement are searched for PostgreSQL's syntax.
const maxHintWords = 1024

// hintOfError returns the advice for an error, or "".
func hintOfError(err error) string {
	if e, ok := errors.AsType[hinted](err); ok {
		return e.hint
	}
	return ""
}

// withHint adds advice to the syntax error of a statement that is written for PostgreSQL and has another form in CQL.
func withHint(err error, statement string) error {
	refusal, ok := errors.AsType[*wire.Error](err)
	if !ok || refusal.Code != wire.CodeSyntax {
		return err
	}
	if hint := hintFor(syntax.Words(statement, maxHintWords)); hint != "" {
		return hinted{err, hint}
	}
	return err
}

func hintFor(words []string) string {
	begins := func(first ...string) bool { return len(words) >= len(first) && slices.Equal(words[:len(first)], first) }
	switch {
	case begins("create", "materialized", "view"):
		return "A materialized view is CQL's: one table under another primary key. To store a query's result, use CREATE TABLE … AS."
	}
	return ""
}
