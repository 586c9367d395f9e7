package pgcatalog

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
)

// checkCondition returns the condition of a CHECK. A column with a list of its allowed values is spelled as PostgreSQL
// prints it, because ORMs read their enumerations from that text. Any other condition is returned as it was written.
func (r *reader) checkCondition(c *constraint, pretty bool) string {
	if c.check == "" || len(c.columns) != 1 {
		return c.check
	}
	e, err := syntax.ParseExpr(c.check)
	if err != nil || e.Kind != syntax.Call || e.Text != "IN" || e.Args[0].Kind != syntax.Name {
		return c.check
	}
	of := r.attributeOf(c.on.table, c.columns[0]).of
	values := printedValues(e.Args[1:], of)
	if values == nil {
		return c.check
	}
	column, array := quote(c.columns[0].Name), "ARRAY["+strings.Join(values, ", ")+"]"
	if of.oid == varcharOID { // it is compared as text
		cast := choose(pretty, "%s::%s", "(%s)::%s")
		column, array = fmt.Sprintf(cast, column, "text"), fmt.Sprintf(cast, array, "text[]")
		of = typesByOID[textOID]
	}
	if len(values) == 1 {
		return column + " = " + printedValues(e.Args[1:], of)[0]
	}
	return column + " = ANY (" + array + ")"
}

// printedValues returns PostgreSQL's texts of some expressions, or nil unless all are plain strings or integers of a type.
func printedValues(list []*syntax.Expr, of *pgType) (values []string) {
	for _, e := range list {
		switch n, err := strconv.ParseUint(e.Text, 10, 31); {
		case e.Kind == syntax.String && (of.oid == textOID || of.oid == varcharOID):
			values = append(values, types.QuoteString(e.Text)+"::"+of.long)
		case e.Kind == syntax.Number && err == nil && (of.name == "int2" || of.name == "int4"):
			values = append(values, strconv.FormatUint(n, 10))
		default:
			return nil
		}
	}
	return values
}
