package schema

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// sqlFunctions are PostgreSQL's spellings of the CQL calls in defaults.
var sqlFunctions = map[string]string{
	"currenttimestamp()": "now()", "currentdate()": "CURRENT_DATE", "currenttime()": "LOCALTIME", "uuid()": "gen_random_uuid()",
	"totimestamp(currentdate())": "CURRENT_DATE", "cast(uuid() as text)": "gen_random_uuid()",
}

// listElement matches an element of a CQL list of scalars.
var listElement = regexp.MustCompile(`'(?:[^']|'')*'|[^\[\], ]+`)

// DefaultSQL returns the default as an expression that PostgreSQL accepts, or "". pg_dump copies it into CREATE TABLE.
func (c *Column) DefaultSQL() string {
	if text, ok := c.SQLDefault(); ok {
		return text
	}
	if call, ok := sqlFunctions[strings.ToLower(c.Default)]; ok || c.Default == "" {
		return call
	}
	if words := strings.Fields(c.Default); len(words) == 3 && strings.EqualFold(words[0], "currenttimestamp()") {
		return "now() " + words[1] + " " + sqlLiteral(types.DurationType, words[2]) + "::interval"
	}
	name, _, array := c.TypeName()
	if array && c.Type.Kind == types.List && !c.IsEnum() {
		elements := listElement.FindAllString(c.Default, -1)
		if len(elements) == 0 {
			return "'{}'::" + name + "[]"
		}
		for i, term := range elements {
			elements[i] = sqlLiteral(c.Type.Elems[0], term)
		}
		return "ARRAY[" + strings.Join(elements, ", ") + "]::" + name + "[]"
	}
	literal := sqlLiteral(c.Type, c.Default)
	switch {
	case !strings.HasPrefix(literal, "'"), c.Type.Kind == types.Float, c.Type.Kind == types.Double:
		return literal
	case c.IsEnum():
		return literal
	case c.Type.Kind == types.Blob:
		name = "bytea"
	case c.Type.Kind == types.Duration:
		name = "interval"
	case name == "":
		name = c.Type.String()
	}
	return literal + "::" + name
}

// sqlLiteral returns a CQL literal in PostgreSQL's notation, without a cast. Any other term stays as it is.
func sqlLiteral(t *types.Type, term string) string {
	switch {
	case strings.HasPrefix(term, "'") && !t.IsInterval() || strings.Contains(term, "("):
	case strings.HasPrefix(term, "0x"):
		return `'\x` + term[2:] + "'"
	case t.Kind == types.UUID, term == "NaN", strings.HasSuffix(term, "Infinity"):
		return types.QuoteString(term)
	case t.Kind == types.Duration:
		value, err := t.ParseText(strings.Trim(term, "'"))
		if err != nil {
			break
		}
		if d, err := types.DecodeInterval(value); err == nil {
			return fmt.Sprintf("'%d mons %d days %f secs'", d.Months, d.Days, float64(d.Nanos)/1e9)
		}
	}
	return term
}

// SQLTerm returns the default that evaluates a SQL expression.
func SQLTerm(expression string) string { return "sql(" + types.QuoteString(expression) + ")" }

// SQLDefault is the opposite of SQLTerm.
func (d *Declaration) SQLDefault() (expression string, ok bool) {
	quoted, ok := strings.CutPrefix(d.Default, "sql('")
	if !ok || !strings.HasSuffix(quoted, "')") {
		return "", false
	}
	return strings.ReplaceAll(quoted[:len(quoted)-2], "''", "'"), true
}
