package planner

import (
	"errors"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
)

// pastDatabaseName replaces a refusal that blames the second dot of a name such as shop.public.orders. Only CQL's
// grammar lacks such names, so the client's mistake is another. refusal may be nil.
func (st *Statement) pastDatabaseName(refusal error) error {
	e, ok := errors.AsType[*wire.Error](refusal)
	if !ok || e.Code != wire.CodeSyntax || st.SQLDisabled || !st.has(dialect.SQLFallback) && !st.beginsWith("select") {
		return refusal
	}
	defer st.Memory.ReleaseTo(st.Memory.Used())
	_, err := cql.ParseLimited(st.Text, cql.Limits{Memory: st.Memory})
	stopped, ok := errors.AsType[*cql.Error](err)
	if !ok || stopped.Offset >= len(st.Text) || st.Text[stopped.Offset] != '.' {
		return refusal
	}
	advice, blamesDot := strings.CutPrefix(e.Message, stopped.Error())
	withKeyspaces := st.textWithKeyspaces()
	if !blamesDot || withKeyspaces == st.Text {
		return refusal
	}
	_, asSQL := st.withLanguageSQL().Plan()
	mistake, isMistake := errors.AsType[*wire.Error](asSQL)
	switch {
	case asSQL == nil && advice == "":
		return refusal
	case asSQL == nil:
		return &wire.Error{Code: wire.CodeInvalid, Message: "The statement was not run" + advice, ConfirmSQL: e.ConfirmSQL}
	case !isMistake || mistake.Code != wire.CodeSyntax:
		return asSQL
	}
	_, asCQL := st.asCQL(withKeyspaces) // the statement may have a clause that only CQL has
	if e, ok := errors.AsType[*wire.Error](asCQL); ok && e.Code != wire.CodeSyntax {
		unplaced := *e
		unplaced.Message = dberr.WithoutPosition(e.Message) // it is a position in another text
		return &unplaced
	}
	return asSQL
}

// textWithKeyspaces returns the statement with KEYSPACE.TABLE for each DATABASE.SCHEMA.TABLE.
func (st *Statement) textWithKeyspaces() string {
	return syntax.RewriteReferences(st.Text, func(r syntax.Reference) []string {
		if r.Kind != syntax.OtherReference || len(r.Path) != 3 {
			return nil
		}
		return []string{dbname.Keyspace(r.Path[0], r.Path[1]), r.Path[2]}
	})
}
