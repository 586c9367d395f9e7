package ddl

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

const (
	withZone    = "timestamp with time zone"
	withoutZone = "timestamp without time zone"
)

// longNames are the names that PostgreSQL's format_type prints, by those that the parser gives.
var longNames = map[string]string{
	"int": "integer", "int2": "smallint", "int4": "integer", "int8": "bigint",
	"float4": "real", "float8": "double precision", "double": "double precision", "decimal": "numeric",
	"bool": "boolean", "varchar": "character varying", "bpchar": "character", "blob": "bytea",
	"time": "time without time zone", "timestamptz": withZone, "duration": "interval",
}

// saysMore are the types that are recorded in Declaration.SQLType even without modifiers.
var saysMore = map[string]bool{"character varying": true, "character": true, withoutZone: true, "json": true, "jsonb": true}

// substitutes name the way out for types that nodedb lacks.
var substitutes = map[string]string{
	"money": "numeric", "timetz": "time", "xml": "text", "citext": "text", "name": "text", "oid": "bigint",
	"bit": "bytea", "varbit": "bytea", "cidr": "text", "macaddr": "text", "hstore": "jsonb",
}

var geometric = map[string]bool{
	"point": true, "line": true, "lseg": true, "box": true, "path": true, "polygon": true, "circle": true,
}

// columnDefiner makes the new columns of a table. The table's keyspace decides what types and constraints mean.
type columnDefiner struct {
	script   *script
	keyspace *schema.Keyspace
}

// typed returns a regular column of a type.
func (cd columnDefiner) typed(column string, t syntax.TypeName) (*schema.Column, error) {
	s, k := cd.script, cd.keyspace
	c := &schema.Column{Name: column, Kind: schema.Regular}
	name, array := strings.CutSuffix(t.Name, "[]")
	declared, err := cd.declaredName(name, t)
	if err != nil {
		return nil, err
	}
	if builtIn, _ := plan.StoredType(declared); builtIn == "" && k.Types[name] == nil { // an error comes again below
		if enum := sql.FindEnum(s.schema, s.keyspace, name); enum != nil {
			declared = enumType(enum, k.Name)
		}
	}
	isExact := cd.isExact(name, declared)
	if isExact {
		declared = types.ExactPrefix + declared
	}
	if array {
		declared += "[]"
	}
	stored, err := plan.StoredType(declared)
	if err != nil {
		return nil, s.placed(err)
	}
	if stored != "" && (array || isExact || saysMore[declared] || strings.Contains(declared, "(")) {
		c.SQLType = declared
	}
	if strings.HasPrefix(declared, "timestamp") && dialect.Microseconds.In(k) && !s.With().Has("series") { // see types.MicrosType
		c.SQLType, stored = declared, strings.Replace(stored, "timestamp", "bigint", 1)
	}
	if stored == "" { // one of CQL's, or a user type
		if stored = name; !strings.ContainsAny(name, "<.") && k.Types[name] != nil {
			stored = quote(name)
		}
		if array {
			stored = "frozen<list<" + stored + ">>"
		}
	}
	if c.Type, err = k.BoundedType(stored); err != nil {
		if lacks := sql.LackingFeature(name); lacks != "" {
			return nil, s.errorf(sqlstate.FeatureNotSupported, "%s", lacks)
		}
		if use := substitutes[name]; use != "" {
			return nil, s.errorf(sqlstate.FeatureNotSupported, "type %s is not supported: use %s", name, use)
		}
		if strings.Contains(name, "<") {
			return nil, s.placed(err)
		}
		advice := ""
		if geometric[name] {
			advice = ": there are no geometric types, so use text, or a double precision column for each coordinate"
		}
		return nil, s.errorf(sqlstate.UndefinedObject, "type %s does not exist%s", t.Name, advice)
	}
	c.Type = c.Type.DeclaredAs(c.SQLType)
	if c.SQLType == "" && t.Modifiers != nil && name != "float" {
		return nil, s.errorf(sqlstate.SyntaxError, "type %s has no modifiers", name)
	}
	if dialect.SQLColumnTypes.In(k) {
		c.Declaration = c.InSQLSchema()
	}
	return c, cd.collate(c, t.Collation)
}

// isExact reports whether a column gets one of the exact types. CQL's name duration keeps its meaning.
func (cd columnDefiner) isExact(name, declared string) bool {
	return name == declared && types.ExactType(name) != nil && cd.keyspace.Types[name] == nil &&
		dialect.ExactTypes.In(cd.keyspace) && !cd.script.With().Has("series")
}

// declaredName returns a scalar type's name as format_type prints it.
func (cd columnDefiner) declaredName(name string, t syntax.TypeName) (string, error) {
	s, k := cd.script, cd.keyspace
	var modifiers []string
	for _, m := range t.Modifiers {
		n, err := strconv.Atoi(m.Text)
		if m.Kind != syntax.Number || err != nil {
			return "", s.errorf(sqlstate.SyntaxError, "the modifiers of type %s must be integers", name)
		}
		modifiers = append(modifiers, strconv.Itoa(n))
	}
	switch {
	case k.Types[name] != nil:
		return quote(name), nil
	case name == "float":
		return cd.floatName(modifiers)
	case name == "interval" && len(modifiers)+len(t.Fields) > 0:
		return "", s.errorf(sqlstate.FeatureNotSupported, "an interval column cannot have fields or a precision: use plain interval")
	case name == "timestamp" && dialect.SQLColumnTypes.In(k):
		name = withoutZone
	case name == "timestamp":
		name = withZone
	case name == "character" && modifiers == nil:
		modifiers = []string{"1"}
	case (name == "numeric" || name == "decimal") && len(modifiers) == 1:
		modifiers = append(modifiers, "0")
	}
	if name = cmp.Or(longNames[name], name); modifiers == nil {
		return name, nil
	}
	enclosed := "(" + strings.Join(modifiers, ",") + ")"
	if first, zone, ok := strings.Cut(name, " with"); ok {
		return first + enclosed + " with" + zone, nil
	}
	return name + enclosed, nil
}

func (cd columnDefiner) floatName(modifiers []string) (string, error) {
	const realBits, doubleBits = 24, 53
	if modifiers == nil && !dialect.SQLColumnTypes.In(cd.keyspace) {
		cd.script.notice("float has 32 bits in keyspace %s, as in CQL: use double precision for 64", cd.keyspace.Name)
		return "real", nil
	}
	bits := doubleBits
	if modifiers != nil {
		bits, _ = strconv.Atoi(strings.Join(modifiers, ",")) // 0 if there are several
	}
	switch {
	case bits < 1 || bits > doubleBits:
		return "", cd.script.errorf(sqlstate.InvalidParameterValue, "the precision of type float must be between 1 and 53 bits")
	case bits <= realBits:
		return "real", nil
	}
	return "double precision", nil
}

// castName is the name by which SQL casts to a type of a query or of a column.
func castName(t *types.Type) string {
	switch name := eval.TypeName(t); {
	case t.IsArray():
		return castName(t.Elems[0]) + "[]"
	case t.IsInterval():
		return "interval"
	case name == "float":
		return "real"
	case name == "timestamp":
		return withZone
	case name == "json" && t.Kind == types.JSON:
		return "jsonb"
	default:
		return name
	}
}

// castNameOf is the name of a column's type without its length or precision, which a cast would apply silently.
func castNameOf(c *schema.Column) string {
	name, _, array := c.TypeName()
	if name == "character" {
		name = "text"
	}
	if array {
		return name + "[]"
	}
	return cmp.Or(name, castName(c.Type))
}

// columnFor returns a column that stores the values of a query's column.
func (cd columnDefiner) columnFor(name string, t *types.Type) (*schema.Column, error) {
	if t.Kind == types.Counter {
		t = types.BigintType
	}
	base, _ := strings.CutSuffix(castName(t), "[]")
	if stored, _ := plan.StoredType(cmp.Or(longNames[base], base)); stored != "" && cd.keyspace.Types[base] == nil {
		return cd.typed(name, syntax.TypeName{Name: castName(t)})
	}
	return &schema.Column{Name: name, Kind: schema.Regular, Type: eval.Stored(t)}, nil
}

// keepDeclaredType gives a new column of a keyspace the enum, length or precision of the query's column that fills it.
func keepDeclaredType(k *schema.Keyspace, c *schema.Column, query *sql.Statement, i int) {
	if of := query.Columns[i].Enum; of != nil {
		c.SQLType = enumType(&schema.Enum{Keyspace: of.Keyspace, Name: of.Name, Labels: of.Labels}, k.Name)
		if !c.Type.IsText() {
			c.SQLType += "[]"
		}
	} else if origins := query.Origins(); origins != nil {
		if from := origins[i].Column; from != nil && from.HasLimit() && !from.IsEnum() && from.Type.Equal(c.Type) {
			c.SQLType = from.Uncollated()
		}
	}
}

// columnsOf returns new columns with their types and defaults.
func (cd columnDefiner) columnsOf(table string, t *syntax.TableDefinition) (columns []*schema.Column, err error) {
	s := cd.script
	if len(t.Columns) > schema.MaxColumns {
		return nil, s.errorf(sqlstate.ProgramLimitExceeded, "a table may have at most %d columns", schema.MaxColumns)
	}
	for _, d := range t.Columns {
		s.at = d.At
		c, err := cd.typed(d.Name, d.Type)
		if err != nil {
			return nil, err
		}
		if c.Default, err = (columnDefault{script: s, table: &schema.Table{Keyspace: cd.keyspace.Name, Name: table}, column: c}).term(d.Default, d.Identity); err != nil {
			return nil, err
		}
		columns = append(columns, c)
	}
	return columns, nil
}

// definitions returns the columns as CQL's CREATE TABLE defines them, with their constraints. rowChecks are those that the
// rules of columns cannot express. In a database that is all of them, since only those have names in their errors.
func (cd columnDefiner) definitions(
	t *syntax.TableDefinition, columns []*schema.Column,
) (list []cql.ColumnDef, rowChecks []syntax.Check, err error) {
	checks, key := map[string][]cql.Check{}, slices.Concat(t.Key...)
	for _, d := range t.Columns {
		if d.NotNull && !slices.Contains(key, d.Name) {
			checks[d.Name] = []cql.Check{{Of: schema.Mandatory}}
		}
	}
	for _, check := range t.Checks {
		terms := map[string][]cql.Check{}
		if dialect.DeclaredNames.In(cd.keyspace) || !asRules(check.Condition, columns, terms) {
			rowChecks = append(rowChecks, check)
			continue
		}
		for column, list := range terms {
			for _, term := range list {
				term.Name = check.Name
				checks[column] = append(checks[column], term)
			}
		}
	}
	for _, c := range columns {
		copied, err := storedChecks(c) // by LIKE
		if err != nil {
			return nil, nil, cd.script.placed(err)
		}
		d, err := definition(c, append(checks[c.Name], copied...))
		if err != nil {
			return nil, nil, cd.script.placed(err)
		}
		list = append(list, d)
	}
	return list, rowChecks, nil
}
