package pgcatalog

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

var negativeNumber = regexp.MustCompile(`^-[\d.]+$`)

// plainDefault returns a default that draws from no sequence. A constant is spelled as PostgreSQL prints it, because
// migration tools compare that text with their own.
func (r *reader) plainDefault(t *schema.Table, c *schema.Column) string {
	written := syntax.WithoutComments(c.DefaultSQL())
	if _, isSQL := c.SQLDefault(); isSQL || c.Default == "" {
		return written
	}
	of := r.attributeOf(t, c).of
	name := r.typeName(of.oid, -1)
	if of.scalar().oid == bpcharOID { // a cast to character would keep only one
		name = strings.Replace(name, "character", "bpchar", 1)
	}
	switch {
	case negativeNumber.MatchString(written):
		_, tooLong := strconv.ParseInt(written, 10, 32)
		return "'" + written + "'::" + choose(tooLong == nil, "integer", choose(name == "bigint", name, "numeric"))
	case strings.HasPrefix(c.Default, "'") && c.Type.IsText() && c.SQLType != "":
		return c.Default + "::" + name
	case of.element != nil && c.Type.Kind == types.List, c.Type.Kind == types.Duration, c.Type.Kind == types.Time:
		if printed, err := printedConstant(c); err == nil {
			return types.QuoteString(string(printed)) + "::" + name
		}
	}
	return written
}

// printedConstant returns PostgreSQL's text of a default. It fails if that is no constant.
func printedConstant(c *schema.Column) ([]byte, error) {
	value, err := c.Type.ParseText(strings.Trim(c.Default, "'"))
	switch {
	case err != nil:
		return nil, err
	case c.Type.Kind == types.List:
		return eval.CastValue(value, types.NewArray(c.Type.Elems[0]), text)
	}
	return eval.CastValue(value, c.Type, text)
}
