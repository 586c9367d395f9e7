package schema

import (
	"maps"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A view of SQL is a query with a name (docs/reference/sql.md). The catalog keeps its definition, which is all that follows the name in CREATE VIEW, as a text.
const (
	// DefinitionOption is where a change has it, among its Options.
	DefinitionOption = "definition"
	// MaxSQLViews bounds those of a keyspace, and MaxDefinitionBytes each.
	MaxSQLViews        = 256
	MaxDefinitionBytes = 16 << 10
)

// SQLView gives a view's definition; "": there is none.
func (c *Catalog) SQLView(keyspace, name string) string {
	if k := c.Keyspaces[keyspace]; k != nil {
		return k.SQLViews[name]
	}
	return ""
}

// CreateSQLView is the statement that makes a view, as DESCRIBE prints it. from06 is Catalog.IsFrom06 of the keyspace.
func (k *Keyspace) CreateSQLView(name string, from06 bool) string {
	definition := Unmarked(k.SQLViews[name])
	if HasCQLInput(k.SQLViews[name], from06) {
		definition = withMark(definition, CQLInputMark)
	}
	return "CREATE VIEW " + types.QuoteName(k.Name) + "." + types.QuoteName(name) + " " + definition + ";"
}

func (e *edit) createSQLView() (Target, error) {
	k, err := e.keyspace()
	if err != nil {
		return Target{}, err
	}
	name, definition := e.ch.Name, e.ch.Options[DefinitionOption]
	if err := k.checkName("View", name); err != nil {
		return Target{}, err
	}
	switch old := k.SQLViews[name]; {
	case k.Tables.Get(name) != nil || k.View(name) != nil:
		return Target{}, invalid("%s is a table or a materialized view", k.NameOf(name))
	case old != "" && e.ch.IfExists:
		return Target{}, nil
	case old != "" && !e.ch.More.Replace:
		return Target{}, &Error{Kind: ErrExists, Msg: "View " + k.NameOf(name).String() + " already exists", Keyspace: k.Name, Table: name}
	case definition == "" || len(definition) > MaxDefinitionBytes:
		return Target{}, invalid("The query of a view may have at most %d bytes, "+
			"but this one has %d", MaxDefinitionBytes, len(definition))
	case old == "" && len(k.SQLViews) >= MaxSQLViews:
		return Target{}, invalid("The %s has %d views already, which is the limit", k.Title(), MaxSQLViews)
	}
	e.ownSQLViews(k)[name] = definition
	return Target{"UPDATED", "KEYSPACE", k.Name, "", ""}, nil // drivers know no such object
}

func (e *edit) dropSQLView() (Target, error) {
	switch {
	case e.next.SQLView(e.ch.Keyspace, e.ch.Name) != "":
		delete(e.ownSQLViews(e.next.Keyspaces[e.ch.Keyspace]), e.ch.Name)
		return Target{"UPDATED", "KEYSPACE", e.ch.Keyspace, "", ""}, nil
	case e.ch.IfExists:
		return Target{}, nil
	}
	return Target{}, dberr.With(dberr.UndefinedTable, missing("View %s doesn't exist", e.next.NameOf(e.ch.Keyspace, e.ch.Name)))
}

// ownSQLViews gives the copy that this edit may change.
func (e *edit) ownSQLViews(k *Keyspace) map[string]string {
	views := map[string]string{}
	maps.Copy(views, k.SQLViews)
	e.own(k).SQLViews = views
	return views
}

// notOfSQLView refuses what is done to tables, where the name is a view's.
func (e *edit) notOfSQLView() error {
	switch e.ch.Op {
	case CreateTable, AlterTable, DropTable, TruncateTable, CreateIndex, CreateView, AlterView, DropView:
		if e.next.SQLView(e.ch.Keyspace, e.ch.Name) != "" {
			return dberr.With(dberr.IsView, invalid("%s is a view: use CREATE OR REPLACE VIEW to change it, "+
				"or DROP VIEW to drop it", e.next.NameOf(e.ch.Keyspace, e.ch.Name)))
		}
	}
	return nil
}
