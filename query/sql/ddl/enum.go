package ddl

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// enumType returns the declared type of an enum's column in a keyspace.
func enumType(e *schema.Enum, keyspace string) string {
	declared := *e
	if declared.Keyspace == keyspace {
		declared.Keyspace = ""
	}
	return declared.SQLType()
}

func enumPlan(op schema.Op, e *schema.Enum, may schema.Permissions) *plan.Plan {
	change := schema.Change{Op: op, Keyspace: e.Keyspace, Name: e.Name}
	change.SQL().Enum, change.More.Replace = &schema.EnumChange{Labels: e.Labels}, may == schema.MayAlter
	if may == schema.MayCreate {
		return changePlan(change, may, schema.TablesResource(e.Keyspace))
	}
	return changePlan(change, may, schema.EnumResource(e.Keyspace, e.Name))
}

func (s *script) createEnum(keyspace, name string) error {
	if _, err := s.existingKeyspace(keyspace); err != nil {
		return err
	}
	for i, label := range s.Labels {
		if slices.Contains(s.Labels[:i], label) {
			return s.errorf(sqlstate.UniqueViolation, "enum label %.100q is given twice", label)
		}
	}
	return s.add(enumPlan(schema.CreateType, &schema.Enum{Keyspace: keyspace, Name: name, Labels: s.Labels}, schema.MayCreate))
}

// enum returns an enum with its columns, or nil.
func (s *script) enum(keyspace, name string) (*schema.Enum, []use) {
	k, ok := s.schema.Catalog.Keyspace(keyspace)
	if !ok || k.Enums[name] == nil {
		return nil, nil
	}
	return &schema.Enum{Keyspace: keyspace, Name: name, Labels: k.Enums[name]}, s.columnsWith(func(t *schema.Table, c *schema.Column) bool {
		return isOfEnum(t, c, keyspace, name)
	})
}

func isOfEnum(t *schema.Table, c *schema.Column, keyspace, name string) bool {
	e := c.Enum()
	return e != nil && e.Name == name && cmp.Or(e.Keyspace, t.Keyspace) == keyspace
}

func (s *script) alterEnum(keyspace, name string) error {
	e, columns := s.enum(keyspace, name)
	a, before := &s.Actions[0], s.schema
	if e == nil {
		return s.missing(false, sqlstate.UndefinedObject, "type "+name)
	}
	at := slices.Index(e.Labels, a.Column)
	switch s.at = a.At; {
	case a.Verb == syntax.SetOwner:
		return s.ownerNamed(a.To).inSchema(schema.EnumResource(keyspace, name))
	case a.Verb == syntax.RenameTable:
		renamed := &schema.Enum{Keyspace: keyspace, Name: a.To, Labels: e.Labels}
		on := schema.EnumResource(keyspace, name)
		create := s.succeeding(on, enumPlan(schema.CreateType, renamed, schema.MayCreate))
		if s.schema.Catalog.Roles.OwnerOf(on) != "" {
			create.Needs = []plan.Need{{May: schema.MayAlter, On: on}}
		}
		err := s.addAll(create, enumPlan(schema.DropType, e, schema.MayDrop))
		err = cmp.Or(err, s.redeclare(columns, renamed))
		s.expectEnum(keyspace, name, nil)
		names := references{s, before, map[plan.Object]string{{Keyspace: keyspace, Name: name, IsType: true}: a.To}}
		return cmp.Or(err, names.keep(), s.keepsFormulas(before), s.keepsViews(before))
	case slices.Contains(e.Labels, a.To) && a.If:
		s.remark("enum label %q already exists, skipping", a.To)
		return nil
	case slices.Contains(e.Labels, a.To):
		return s.errorf(sqlstate.DuplicateObject, "enum label %.100q already exists", a.To)
	case a.Verb == syntax.AddLabel && a.Side == 0:
		at = len(e.Labels)
	case at < 0:
		return s.errorf(sqlstate.InvalidParameterValue, "%.100q is not an existing enum label", a.Column)
	}
	e.Labels = slices.Insert(slices.Clone(e.Labels), at+max(a.Side, 0), a.To)
	if err := s.relabel(e, columns); err != nil || a.Verb == syntax.AddLabel {
		return err
	}
	rename := labelRename{sql.LabelRename{Keyspace: keyspace, Enum: name, From: a.Column, To: a.To}, s}
	if err := rename.run(); err != nil {
		return err
	}
	e.Labels = slices.Delete(slices.Clone(e.Labels), at+1, at+2)
	return cmp.Or(s.relabel(e, columns), s.keepsFormulas(before), s.keepsViews(before))
}

func (s *script) relabel(e *schema.Enum, columns []use) error {
	err := cmp.Or(s.addAll(enumPlan(schema.CreateType, e, schema.MayAlter)), s.redeclare(columns, e))
	s.expectEnum(e.Keyspace, e.Name, nil)
	return err
}

// redeclare gives the columns of an enum its new name and labels. Whoever may alter the enum may do that.
func (s *script) redeclare(columns []use, e *schema.Enum) error {
	for _, u := range columns {
		declared := enumType(e, u.table.Keyspace)
		if strings.HasSuffix(u.column.SQLType, "[]") {
			declared += "[]"
		}
		if err := s.addImplied(editPlan(u.table, u.column, schema.ColumnEdit{SQLType: &declared})); err != nil {
			return err
		}
	}
	return nil
}
