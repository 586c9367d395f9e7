package schema

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/types"
)

// MaxViews bounds the views of a table: each write adds to all of them.
const MaxViews = 32

func (e *edit) createView() (Target, error) {
	k, err := e.keyspace()
	if err != nil {
		return Target{}, err
	}
	v := e.ch.More.View
	v.Name, v.ID, v.Options = e.ch.Name, e.ch.ID, maps.Clone(e.ch.Options)
	base := k.Tables.Get(e.ch.More.Base)
	switch {
	case k.Tables.Get(v.Name) != nil:
		return Target{}, invalid("Cannot create materialized view '%s' - a table with the same name already exists", v.Name)
	case k.View(v.Name) != nil:
		return e.taken(k)
	case base == nil:
		return Target{}, missing("Base table '%s' doesn't exist", e.ch.More.Base)
	case base.Supports(FeatureView) != nil:
		return Target{}, base.Supports(FeatureView)
	case len(base.Views) >= MaxViews:
		return Target{}, invalid("Table '%s' has %d materialized views already, which is the limit", base.FullName(), MaxViews)
	}
	if err := cmp.Or(checkName("View", v.Name, MaxTableName), v.check(base)); err != nil {
		return Target{}, err
	}
	for _, c := range base.Statics { // those that the table gets later are left out
		if v.selects(c.Name) {
			return Target{}, about(c.Name, invalid("Cannot include static column '%s' in materialized view '%s'", c.Name, v.Name))
		}
	}
	e.next.Highest++
	v.Storage = e.next.Highest
	e.putView(k, base, &v)
	return e.target("CREATED", "TABLE"), nil
}

// target says that something happened to what the change names.
func (e *edit) target(kind, object string) Target {
	return Target{Kind: kind, Object: object, Keyspace: e.ch.Keyspace, Name: e.ch.Name}
}

// taken answers who makes a table or a view that is there.
func (e *edit) taken(k *Keyspace) (Target, error) {
	if e.ch.IfExists {
		return Target{}, nil
	}
	return Target{}, &Error{Kind: ErrExists, Msg: "Cannot add already existing table \"" + e.ch.Name + "\" to keyspace \"" + k.Name + "\"", Keyspace: k.Name, Table: e.ch.Name}
}

// putView replaces the view that the change names; nil: by none.
func (e *edit) putView(k *Keyspace, base *Table, v *View) {
	t := base.at(e.next.Epoch)
	t.Views = slices.DeleteFunc(slices.Clone(t.Views), func(o *View) bool { return o.Name == e.ch.Name })
	if v != nil {
		t.Views = append(t.Views, v)
		slices.SortFunc(t.Views, func(a, b *View) int { return strings.Compare(a.Name, b.Name) })
	}
	e.own(k).put(t)
}

// check holds a view to Cassandra's rules.
func (v *View) check(base *Table) error {
	o, err := v.options()
	if err != nil {
		return err
	}
	if o.DefaultTTL != 0 {
		return about("WITH default_time_to_live", invalid("Cannot set default_time_to_live for a materialized view: "+
			"its rows expire with those of its base table"))
	}
	if o.Extra[OptionTransactionalMode] != "" {
		return invalid("%s is an option of tables, not of materialized views", OptionTransactionalMode)
	}
	if hasTablespaceOption(o.Extra) {
		return invalid("A materialized view is in the tablespace of its base table: set the option there")
	}
	if hasSQLOption(o.Extra) {
		return invalid("replicated and column_blocks are options of tables, not of materialized views")
	}
	if o.Extra[optionSeries] != "" {
		return about("WITH series", invalid("A materialized view cannot be a series table"))
	}
	if hasAnyOption(bucketOptions, o.Extra) {
		return invalid("A materialized view cannot have the options of a bucket")
	}
	if o.Extra[OptionDynamoDB] != "" || v.OfItems() {
		return invalid("%s is an option of tables, not of materialized views", OptionDynamoDB)
	}
	if o.Memory {
		return about("WITH memory", invalid("A materialized view cannot be a memory table"))
	}
	var restricted []string
	for _, c := range v.Where {
		restricted = append(restricted, c.Columns...)
	}
	for _, name := range slices.Concat(v.Columns, restricted) {
		if base.byName[name] == nil {
			return about(name, dberr.With(dberr.UndefinedColumn,
				invalid("Undefined column name %s in table %s", name, base.FullName())))
		}
	}
	if err := v.checkKey(base); err != nil {
		return err
	}
	if free := slices.DeleteFunc(v.key(), func(name string) bool { return slices.Contains(restricted, name) }); len(free) > 0 {
		return about(free[0], invalid("Primary key columns %s must be restricted with 'IS NOT NULL' or otherwise", quoted(free)))
	}
	for _, c := range v.Where {
		for _, name := range c.Columns {
			if c.Op != NotNull && base.byName[name].Kind >= Static {
				return invalid("Non-primary key columns can only be restricted with 'IS NOT NULL' (got: %s restricted illegally)", name)
			}
		}
	}
	return nil
}

// checkStored is check for a view in a stored catalog. Since the view was created, ALTER TYPE may have added a duration to
// a user type in its key, which check refuses; so the types of the columns are not looked at.
func (v *View) checkStored(base *Table) error {
	if v.OfItems() && v.validOfItems(base) {
		return nil
	}
	return v.check(base.rebuilt(base.Epoch, func(c *Column) { c.Type = types.BlobType }))
}

func (v *View) checkKey(base *Table) error {
	if len(v.PartitionKey) == 0 || len(v.Desc) != len(v.Clustering) {
		return invalid("No PRIMARY KEY specified for view '%s' (exactly one required)", v.Name)
	}
	var added, lacking []string
	key := v.key()
	for i, name := range key {
		c := base.byName[name]
		switch {
		case c == nil || !v.selects(name):
			return about(name, invalid("Unknown column '%s' referenced in PRIMARY KEY for materialized view '%s'", name, v.Name))
		case slices.Contains(key[:i], name):
			return about(name, dberr.With(dberr.DuplicateColumn,
				invalid("Duplicate column '%s' in PRIMARY KEY clause for materialized view '%s'", name, v.Name)))
		case c.Kind == Regular:
			added = append(added, name)
		}
		if err := checkKeyColumn(c); err != nil {
			return err
		}
	}
	for _, c := range base.Columns {
		if c.Kind < Static && !slices.Contains(key, c.Name) {
			lacking = append(lacking, c.Name)
		}
	}
	if len(lacking) > 0 {
		return invalid("Cannot create materialized view '%s' without primary key columns %s from base table '%s'", v.Name, quoted(lacking), base.Name)
	}
	if len(added) > 1 {
		return about(added[1], invalid("Cannot include more than one non-primary key column in materialized view primary key (got %s)", quoted(added)))
	}
	return nil
}

// view finds the view that a change names, or nil.
func (e *edit) view() (*Keyspace, *Table) {
	if k, ok := e.next.Keyspaces[e.ch.Keyspace]; ok {
		return k, k.View(e.ch.Name)
	}
	return nil, nil
}

// changeView alters a view's options, or drops it.
func (e *edit) changeView() (Target, error) {
	k, t := e.view()
	switch {
	case t == nil && e.ch.IfExists:
		return Target{}, nil
	case t == nil:
		return Target{}, dberr.With(dberr.UndefinedTable,
			missing("Materialized view '%s' doesn't exist", e.next.NameOf(e.ch.Keyspace, e.ch.Name)))
	case e.ch.Op == DropView:
		e.putView(k, t.Base, nil)
		return e.target("DROPPED", "TABLE"), nil
	}
	v := *t.View
	v.Options = map[string]string{}
	maps.Copy(v.Options, t.View.Options)
	maps.Copy(v.Options, e.ch.Options)
	if err := v.check(t.Base); err != nil {
		return Target{}, err
	}
	e.putView(k, t.Base, &v)
	return e.target("UPDATED", "TABLE"), nil
}

// notOfViews are the refusals of changes that only tables take.
var notOfViews = map[Op]string{
	AlterTable:    "Cannot use ALTER TABLE on a materialized view; use ALTER MATERIALIZED VIEW instead",
	DropTable:     "Cannot use DROP TABLE on a materialized view. Please use DROP MATERIALIZED VIEW instead.",
	TruncateTable: "Cannot TRUNCATE materialized view directly; must truncate base table instead",
	CreateIndex:   "Secondary indexes on materialized views aren't supported",
}

// eachView replaces the views of a table that is the edit's own by copies, each passed to change.
func (t tableBuilder) eachView(change func(*View)) {
	t.Views = slices.Clone(t.Views)
	for i, v := range t.Views {
		copied := *v
		change(&copied)
		t.Views[i] = &copied
	}
}

// rename follows the table's column to its new name.
func (v *View) rename(from, to string) {
	v.Where = slices.Clone(v.Where)
	lists := []*[]string{&v.Columns, &v.PartitionKey, &v.Clustering}
	for i := range v.Where {
		lists = append(lists, &v.Where[i].Columns)
	}
	for _, list := range lists {
		if i := slices.Index(*list, from); i >= 0 {
			*list = slices.Replace(slices.Clone(*list), i, i+1, to)
		}
	}
}
