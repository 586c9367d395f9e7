package planner

import (
	"errors"
	"strings"

	"github.com/nodedb/nodedb/query/cql/exec"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/base/limits"
)

// namesDatabase reports whether a name has the form DATABASE.SCHEMA.TABLE, with a database that exists.
func (st *Statement) namesDatabase(r syntax.Reference) bool {
	return r.Kind == syntax.OtherReference && len(r.Path) == 3 &&
		(r.Path[0] == dbname.Default || st.Catalog.HasDatabase(r.Path[0]))
}

func (st *Statement) hasDatabaseName() (found bool) {
	if len(st.Text) > limits.Statement {
		return false
	}
	syntax.RewriteReferences(st.Text, func(r syntax.Reference) []string {
		found = found || st.namesDatabase(r)
		return nil
	})
	return found
}

// pastDatabaseName improves the syntax error of a statement with a name such as shop.public.orders. CQL's grammar lacks
// such names, so its parser stops at the second dot, before the client's mistake. refusal may be nil.
func (st *Statement) pastDatabaseName(refusal error) error {
	e, ok := errors.AsType[*wire.Error](refusal)
	if !ok || e.Code != wire.CodeSyntax || st.SQLDisabled || !st.hasDatabaseName() {
		return refusal
	}
	if !st.has(dialect.SQLFallback) && !st.beginsWith("select") { // a driver may use such names only in queries
		return refusal
	}
	defer st.Memory.ReleaseTo(st.Memory.Used())
	if advice, blamesDot := st.cutErrorAtDot(e.Message); blamesDot {
		_, asSQL := st.withLanguageSQL().planForDriver()
		switch {
		case asSQL != nil:
			refusal = asSQL
		case advice != "":
			return &wire.Error{Code: wire.CodeInvalid, Message: "The statement was not run" + advice, ConfirmSQL: e.ConfirmSQL}
		}
	}
	if exec.WireError(refusal).Code != wire.CodeSyntax {
		return refusal
	}
	_, asCQL := st.asCQL(st.withKeyspaceNames()) // the statement may have a clause that only CQL has
	if e, ok := errors.AsType[*wire.Error](asCQL); ok && e.Code != wire.CodeSyntax {
		unplaced := *e
		unplaced.Message = dberr.WithoutPosition(e.Message) // it is a position in another text
		return &unplaced
	}
	return refusal
}

// cutErrorAtDot reports whether a message begins with CQL's refusal of a dot, and returns the advice that follows.
func (st *Statement) cutErrorAtDot(message string) (advice string, found bool) {
	_, err := cql.ParseLimited(st.Text, cql.Limits{Memory: st.Memory})
	stopped, ok := errors.AsType[*cql.Error](err)
	if !ok || stopped.Offset >= len(st.Text) || st.Text[stopped.Offset] != '.' {
		return "", false
	}
	return strings.CutPrefix(message, stopped.Error())
}
