package plan

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/postgres/collation"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file plans the declarations of new columns (schema.Declaration). defaults.go applies them to writes.

// sqlType is how a type of PostgreSQL is stored, and the bounds of its modifiers.
type sqlType struct {
	stored string
	limits [][2]int
}

var (
	lengthLimit    = [][2]int{{1, 10485760}}
	precisionLimit = [][2]int{{0, 6}}
)

// sqlTypes are by the names that PostgreSQL's format_type prints.
var sqlTypes = map[string]sqlType{
	"smallint": {stored: "smallint"}, "integer": {stored: "int"}, "bigint": {stored: "bigint"},
	"real": {stored: "float"}, "double precision": {stored: "double"},
	"numeric":           {"decimal", [][2]int{{1, 1000}, {-1000, 1000}}},
	"boolean":           {stored: "boolean"},
	"text":              {stored: "text"},
	"character varying": {"text", lengthLimit}, "character": {"text", lengthLimit},
	"bytea": {stored: "blob"}, "uuid": {stored: "uuid"}, "inet": {stored: "inet"},
	"json": {stored: "json"}, "jsonb": {stored: "json"},
	"date": {stored: "date"}, "interval": {stored: "duration"},
	"time without time zone":      {"time", precisionLimit},
	"timestamp with time zone":    {"timestamp", precisionLimit},
	"timestamp without time zone": {"timestamp", precisionLimit},
}

// StoredType returns the CQL type that stores a type as format_type prints it, or "" if there is no such type.
func StoredType(name string) (string, error) {
	base, modifiers, array := (&schema.Declaration{SQLType: name}).TypeName()
	t, ok := sqlTypes[base]
	if !ok {
		return "", nil
	}
	if len(modifiers) > len(t.limits) {
		return "", sqlstate.Errorf(sqlstate.SyntaxError, "type %s has too many modifiers", name)
	}
	for i, n := range modifiers {
		if limit := t.limits[i]; n < limit[0] || n > limit[1] {
			return "", sqlstate.Errorf(sqlstate.InvalidParameterValue, "the modifier %d of type %s must be between %d and %d",
				n, base, limit[0], limit[1])
		}
	}
	if strings.HasPrefix(name, types.ExactPrefix) {
		exact := types.ExactType(base)
		if exact == nil {
			return "", nil
		}
		t.stored = exact.String()
	}
	if array {
		return "frozen<list<" + t.stored + ">>", nil
	}
	return t.stored, nil
}

// withSQLMeaning gives the type names that CQL and PostgreSQL share the meaning that they have in PostgreSQL.
func withSQLMeaning(d cql.ColumnDef) cql.ColumnDef {
	if d.SQLType != "" || d.Type.Keyspace != "" || d.Type.Custom {
		return d
	}
	switch d.Type.Name {
	case "float":
		d.Type = &cql.TypeName{Pos: d.Type.Pos, Name: "double"}
	case "timestamp":
		d.SQLType = "timestamp without time zone"
	case "varchar":
		d.SQLType = "character varying"
	}
	return d
}

// follows reports whether a change creates or alters a table for which a dialect rule holds.
func (c *compiler) follows(rule dialect.Rule, ch *Change) bool {
	k, ok := c.schema.Catalog.Keyspace(ch.Keyspace)
	return ok && rule.In(k) && (ch.Op == schema.CreateTable || ch.Op == schema.AlterTable)
}

// declare plans the declaration of a column that a change makes.
func (c *compiler) declare(ch *Change, d *cql.ColumnDef) error {
	if d.Declaration == (cql.Declaration{}) {
		return nil
	}
	t, err := c.typeIn(ch.Keyspace, d.Type)
	if err != nil {
		return err
	}
	col := &schema.Column{Name: d.Name.Name, Kind: schema.Regular, Type: t.DeclaredAs(d.SQLType)}
	col.Declaration = schema.Declaration{SQLType: d.SQLType, Hidden: d.Hidden, Comment: d.Comment}
	if d.Static {
		col.Kind = schema.Static
	}
	if d.SQLType != "" {
		stored, err := StoredType(d.SQLType)
		if err != nil {
			return at(d.Name, "%v", err)
		}
		if col.Type.HasMicros() {
			stored = strings.Replace(stored, "timestamp", "bigint", 1)
		}
		badCollation := col.Collation() != "" && (!col.IsCollatable() || !collation.Exists(col.Collation()))
		if stored != t.String() || badCollation {
			return at(d.Name, "Column %s of type %s cannot have the SQL TYPE %.100q", col.Name, t, d.SQLType)
		}
	}
	if d.Default != nil {
		if col.Default, err = CheckDefault(col, d.Default.String()); err != nil {
			return at(d.Default, "%v", err)
		}
	}
	ch.declare(col.Name, col.Declaration)
	return ch.declareMissing(d)
}

func (c *Change) declareMissing(d *cql.ColumnDef) error {
	if d.Missing == nil {
		return nil
	}
	digits, isBlob := strings.CutPrefix(d.Missing.String(), "0x")
	value, badValue := hex.DecodeString(digits)
	since, badTime := strconv.ParseInt(d.Since.String(), 10, 64)
	if !isBlob || badValue != nil || badTime != nil || c.Op != schema.CreateTable {
		return at(d.Missing, "MISSING requires a blob and a write timestamp, and is only for CREATE TABLE")
	}
	c.SQL().SetMissing(d.Name.Name, &schema.Missing{Value: notNil(value), Since: since})
	return nil
}

func (c *Change) declare(column string, d schema.Declaration) {
	if d != (schema.Declaration{}) {
		c.SQL().Columns = append(c.SQL().Columns, schema.ColumnDeclaration{Column: column, Declaration: d})
	}
}

// CheckDefault returns a CQL term as it is stored as a column's default: "" for null. It fails if the term is no
// value of the column.
func CheckDefault(col *schema.Column, term string) (string, error) {
	switch {
	case len(term) > schema.MaxDeclarationBytes:
		return "", fmt.Errorf("the DEFAULT of column %s may have at most %d bytes", col.Name, schema.MaxDeclarationBytes)
	case col.Kind == schema.Static:
		return "", fmt.Errorf("static column %s cannot have a DEFAULT", col.Name)
	case col.Type.Kind == types.Counter || col.Type.Contains(types.UDT):
		return "", fmt.Errorf("column %s of type %s cannot have a DEFAULT", col.Name, col.Type)
	}
	with := *col
	with.Default = term
	x, err := DefaultOf(&with)
	if err != nil || x.Constant() && x.Value == nil {
		return "", err
	}
	if x.Constant() {
		term = storedLiteral(term, col.Type, x.Value)
		_, err = col.Fit(x.Value)
	}
	return term, FitError(err)
}

// refuseAddedDefault keeps CQL's ALTER TABLE … ADD from promising a default that the existing rows would not have.
func refuseAddedDefault(list []cql.ColumnDef) error {
	for _, d := range list {
		if d.Default != nil {
			return at(d.Default, "A column cannot be added with a DEFAULT in CQL, because existing rows would not get it: "+
				"run ALTER TABLE … ADD COLUMN on the PostgreSQL port, or after SET language = 'sql'")
		}
	}
	return nil
}

// TypeHint returns advice for a type name of PostgreSQL that CQL does not know, or "".
func TypeHint(name string) string {
	short := map[string]string{
		"int2": "smallint", "int4": "int", "int8": "bigint", "float4": "float", "float8": "double", "bool": "boolean",
		"timestamptz": "timestamp", "char": "text", "string": "text", "datetime": "timestamp",
	}
	if stored := cmp.Or(short[name], sqlTypes[name].stored); stored != "" && stored != name {
		return fmt.Sprintf(". In CQL, %s is called %s. PostgreSQL's type names work on the PostgreSQL port, "+
			"and in keyspaces made by CREATE SCHEMA", name, stored)
	}
	if strings.HasSuffix(name, "serial") {
		return ". There are no serial columns: use uuid DEFAULT uuid()"
	}
	return ""
}
