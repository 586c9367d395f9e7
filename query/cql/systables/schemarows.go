package systables

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// classPrefix is what Cassandra puts before the names of replication classes; drivers look for the full name.
const classPrefix = "org.apache.cassandra.locator."

// each goes through the keyspaces that system_schema tells of: the system ones that aren't virtual in Cassandra, and the catalog's.
func (e *emitter) each(visit func(k *schema.Keyspace) error) error {
	f := func(k *schema.Keyspace) error {
		if e.wanted != nil && e.table.Columns[0].Name == "keyspace_name" {
			if ok, err := e.wanted([][]byte{text(k.Name)}); !ok || err != nil {
				return err
			}
		}
		return visit(k)
	}
	for name, k := range keyspaces() {
		if virtualKeyspace(name) {
			continue
		}
		if err := f(k); err != nil {
			return err
		}
	}
	for _, k := range e.catalog.Keyspaces {
		if err := f(k); err != nil {
			return err
		}
	}
	return nil
}

// eachTable goes through the tables of those keyspaces.
func (e *emitter) eachTable(f func(t *schema.Table) error) error {
	return e.each(func(k *schema.Keyspace) error {
		if e.second == nil || e.table.Columns[1].Name != "table_name" {
			return tablesOf(k, f)
		}
		if t := k.Tables.Get(string(e.second)); t != nil {
			return f(t)
		}
		return nil
	})
}

func tablesOf(k *schema.Keyspace, f func(t *schema.Table) error) error {
	for t := range k.Tables.All() {
		if err := f(t); err != nil {
			return err
		}
	}
	return nil
}

func keyspaceRows(e *emitter) error {
	return e.each(func(k *schema.Keyspace) error {
		replication := map[string]string{"class": k.Class}
		if !strings.Contains(k.Class, ".") {
			replication["class"] = classPrefix + k.Class
		}
		maps.Copy(replication, k.Options)
		return e.row(fields{"keyspace_name": text(k.Name), "durable_writes": boolean(k.DurableWrites), "replication": textMap(replication)})
	})
}

func tableRows(e *emitter) error {
	emit := func(t *schema.Table) error {
		f, err := e.parameters(t)
		if err != nil {
			return err
		}
		flags := []string{"compound"}
		if t.IsCounter() {
			flags = append(flags, "counter")
		}
		f["keyspace_name"], f["table_name"], f["flags"] = text(t.Keyspace), text(t.Name), textSet(flags)
		return e.row(f)
	}
	return cmp.Or(e.eachTable(emit), e.eachCDCTable(emit))
}

// parameters are a table's options, the defaults where nothing was said, in every column that is named like an option.
func (e *emitter) parameters(t *schema.Table) (fields, error) {
	f := fields{"id": uuid(t.ID)}
	for _, c := range e.table.Regulars {
		switch {
		case c.Name == "extensions":
			all := map[string]string{}
			if maps.Copy(all, extensions(t)); t.Log != nil {
				all[schema.OptionCDC] = cdcExtension(t.Log)
			}
			f[c.Name] = textMap(all)
		case removed[c.Name]:
			f[c.Name] = double(0)
		case nullUnlessGiven[c.Name] && t.Options.Extra[c.Name] == "":
		case c.Name == schema.OptionCDC && t.Log != nil:
			f[c.Name] = []byte{1}
		case schema.KnownOption(c.Name) && c.Name != "id":
			value, err := parameter(c.Type, t.Options.Option(c.Name))
			if err != nil {
				return nil, fmt.Errorf("%s.%s: option %s: %w", t.Keyspace, t.Name, c.Name, err)
			}
			f[c.Name] = value
		}
	}
	return f, nil
}

// removed are options that Cassandra dropped and still shows.
var removed = map[string]bool{"read_repair_chance": true, "dclocal_read_repair_chance": true}

// nullUnlessGiven are options that Cassandra shows as null where nothing was said.
var nullUnlessGiven = map[string]bool{"allow_auto_snapshot": true, "cdc": true, "incremental_backups": true, "memtable": true}

// extensions tell of our own options, which drivers show without knowing them. The entry strict tells loaders that the
// table requires USING UPSERT.
func extensions(t *schema.Table) map[string]string {
	all := map[string]string{}
	for name, has := range map[string]bool{
		schema.OptionOrdered: t.Ordered != nil, schema.OptionTransactionalMode: t.Transactional(),
		"memory": t.Options.Memory, "series": t.Series != nil,
	} {
		if has {
			all[name] = t.Options.Option(name)
		}
	}
	if dialect.StrictWrites.On(t) {
		all["strict"] = "true"
	}
	if len(all) == 0 {
		return nil
	}
	return all
}

// parameter turns an option as the catalog keeps it, a scalar or a map as JSON, into a value.
func parameter(t *types.Type, option string) ([]byte, error) {
	switch t.Kind {
	case types.Int:
		v, err := strconv.ParseInt(option, 10, 32)
		return integer(int32(v)), err
	case types.Double:
		v, err := strconv.ParseFloat(option, 64)
		return double(v), err
	case types.Boolean:
		v, err := strconv.ParseBool(option)
		return boolean(v), err
	case types.Map:
		m := make(map[string]string)
		err := json.Unmarshal([]byte(option), &m)
		return textMap(m), err
	default:
		return text(option), nil
	}
}

func columnRows(e *emitter) error {
	emit := e.columnsOf
	visit := emit
	if e.postpone != nil {
		visit = func(t *schema.Table) error { return e.postpone(t, emit) }
	}
	return cmp.Or(e.eachTable(visit), e.eachView(visit), e.eachCDCTable(visit))
}

func (e *emitter) columnsOf(t *schema.Table) error {
	for _, c := range t.Columns {
		err := e.row(fields{
			"keyspace_name": text(t.Keyspace), "table_name": text(t.Name), "column_name": text(c.Name), "column_name_bytes": text(c.Name),
			"kind": text(c.Kind.String()), "position": integer(position(c)), "type": text(driverTypeName(c.Type)),
			"clustering_order": text(clusteringOrder(c)),
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// driverTypeName is the name of a column's type for drivers, which would take json for an unknown user type.
func driverTypeName(t *types.Type) string {
	if t.Kind == types.JSON {
		return types.VarcharType.String()
	}
	return t.String()
}

func position(c *schema.Column) int32 {
	if c.Kind == schema.PartitionKey || c.Kind == schema.Clustering {
		return int32(c.Position)
	}
	return -1
}

func clusteringOrder(c *schema.Column) string {
	switch {
	case c.Kind != schema.Clustering:
		return "none"
	case c.Desc:
		return "desc"
	default:
		return "asc"
	}
}

func typeRows(e *emitter) error {
	return e.each(func(k *schema.Keyspace) error {
		for name, t := range k.Types {
			kinds := make([]string, len(t.Elems))
			for i, field := range t.Elems {
				kinds[i] = field.String()
			}
			err := e.row(fields{"keyspace_name": text(k.Name), "type_name": text(name), "field_names": textList(t.Fields), "field_types": textList(kinds)})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func indexRows(e *emitter) error {
	return e.eachTable(func(t *schema.Table) error {
		for _, x := range t.Indexes {
			kind, options := "COMPOSITES", map[string]string{"target": x.On()}
			maps.Copy(options, x.Options)
			if x.Unique != nil {
				options["unique"] = "true"
			}
			if x.Using != "" {
				kind, options["class_name"] = "CUSTOM", x.Using
			}
			err := e.row(fields{
				"keyspace_name": text(t.Keyspace), "table_name": text(t.Name), "index_name": text(x.Name), "kind": text(kind), "options": textMap(options),
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// builtIndexRows are all indexes but the global ones that are being built: a local one answers from its first moment on. Its table_name is the keyspace's, as in Cassandra.
func builtIndexRows(e *emitter) error {
	return e.eachTable(func(t *schema.Table) error {
		for _, x := range t.Indexes {
			if x.Building {
				continue
			}
			if err := e.row(fields{"table_name": text(t.Keyspace), "index_name": text(x.Name)}); err != nil {
				return err
			}
		}
		return nil
	})
}

// eachVirtual goes through the keyspaces that system_virtual_schema tells of.
func (e *emitter) eachVirtual(f func(k *schema.Keyspace) error) error {
	for name, k := range keyspaces() {
		if !virtualKeyspace(name) {
			continue
		}
		if err := f(k); err != nil {
			return err
		}
	}
	return nil
}

func virtualKeyspaceRows(e *emitter) error {
	return e.eachVirtual(func(k *schema.Keyspace) error { return e.row(fields{"keyspace_name": text(k.Name)}) })
}

func virtualTableRows(e *emitter) error {
	return e.eachVirtual(func(k *schema.Keyspace) error {
		return tablesOf(k, func(t *schema.Table) error {
			return e.row(fields{"keyspace_name": text(t.Keyspace), "table_name": text(t.Name), "comment": text(t.Options.Comment)})
		})
	})
}

func virtualColumnRows(e *emitter) error {
	return e.eachVirtual(func(k *schema.Keyspace) error { return tablesOf(k, e.columnsOf) })
}

func (e *emitter) eachView(f func(v *schema.Table) error) error {
	return e.each(func(k *schema.Keyspace) (err error) {
		for _, v := range k.Views() {
			err = cmp.Or(err, f(v))
		}
		return err
	})
}

func viewRows(e *emitter) error {
	return e.eachView(func(v *schema.Table) error {
		f, err := e.parameters(v)
		if err != nil {
			return err
		}
		f["keyspace_name"], f["view_name"], f["base_table_id"], f["base_table_name"] = text(v.Keyspace), text(v.Name), uuid(v.Base.ID), text(v.Base.Name)
		f["include_all_columns"], f["where_clause"] = boolean(v.View.Columns == nil), text(v.View.WhereText(v.Base))
		return e.row(f)
	})
}

// builder is a source that knows whether its node has all entries of a view.
type builder interface{ Built(view row.StorageID) bool }

func builtViewRows(e *emitter) error {
	return e.eachView(func(v *schema.Table) error {
		if b, ok := e.src.(builder); !ok || !b.Built(v.Storage) {
			return nil
		}
		return e.row(fields{"keyspace_name": text(v.Keyspace), "view_name": text(v.Name), "status_replicated": boolean(true)})
	})
}

// indexBuildRows shows an index that needs no entries as built.
func indexBuildRows(e *emitter) error {
	b, knows := e.src.(interface{ BuiltShare(row.StorageID) float64 })
	return e.eachTable(func(t *schema.Table) (err error) {
		add := func(kind, name string, id row.StorageID, kept bool) {
			share := 1.0
			if knows && kept && t.Series == nil {
				share = b.BuiltShare(id)
			}
			if slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool { return x.Storage == id && x.Building }) {
				share = 0 // only the node that builds a global index knows more
			}
			if err == nil {
				err = e.row(fields{"keyspace_name": text(t.Keyspace), "table_name": text(t.Name), "name": text(name), "kind": text(kind), "built": boolean(share == 1), "percent": integer(int32(100 * share))})
			}
		}
		for _, x := range t.Indexes {
			add("index", x.Name, x.Storage, x.IsKept(t) || plan.VectorOptions(t, x) != nil)
		}
		for _, v := range t.Views {
			add("view", v.Of(t).Name, v.Storage, true)
		}
		return err
	})
}

func maskRows(e *emitter) error { return cmp.Or(e.eachTable(e.masksOf), e.eachView(e.masksOf)) }

func (e *emitter) masksOf(t *schema.Table) (err error) {
	for _, c := range t.Columns {
		if c.Mask == nil {
			continue
		}
		var nulls, kinds, values []string
		texts := c.MaskArguments()
		for i, a := range c.Mask.Args {
			a.Text = texts[i]
			if a.Value == nil || a.Type == "text" || a.Type == "ascii" {
				a.Text = string(a.Value)
			}
			nulls, kinds, values = append(nulls, string(boolean(a.Value == nil))), append(kinds, a.Type), append(values, a.Text)
		}
		err = cmp.Or(err, e.row(fields{
			"keyspace_name": text(t.Keyspace), "table_name": text(t.Name), "column_name": text(c.Name), "function_keyspace": text("system"), "function_name": text(c.Mask.Function),
			"function_argument_nulls": textList(nulls), "function_argument_types": textList(kinds), "function_argument_values": textList(values),
		}))
	}
	return err
}

// functionRows are those of system_schema.functions, or of aggregates.
func functionRows(e *emitter) error {
	return e.each(func(k *schema.Keyspace) (err error) {
		for _, f := range k.Functions {
			if f.Aggregate == (e.table.Name == "aggregates") {
				r := functionFields(k, f)
				r["keyspace_name"], r["argument_types"], r["return_type"] = text(k.Name), textList(f.Args), text(f.Returns)
				err = cmp.Or(err, e.row(r))
			}
		}
		return err
	})
}

func functionFields(k *schema.Keyspace, f *schema.Function) fields {
	if !f.Aggregate {
		return fields{"function_name": text(f.Name), "argument_names": textList(f.ArgNames), "body": text(f.Body), "called_on_null_input": boolean(f.CalledOnNull), "language": text(f.Language)}
	}
	r := fields{"aggregate_name": text(f.Name), "state_func": text(f.State), "state_type": text(f.StateType)}
	if f.Final != "" {
		r["final_func"] = text(f.Final)
	}
	if f.InitialText != "" {
		r["initcond"] = text(f.InitialCondition(k))
	}
	return r
}

func transactionalRows(e *emitter) error {
	return e.eachTable(func(t *schema.Table) error {
		if !t.Transactional() {
			return nil
		}
		var ready, building []string
		for _, x := range t.Indexes.Unique() {
			if x.Unique.Stage == schema.UniqueReady {
				ready = append(ready, x.Name)
			} else {
				building = append(building, x.Name)
			}
		}
		return e.row(fields{
			"keyspace_name": text(t.Keyspace), "table_name": text(t.Name), "migrating": boolean(t.MigratingSince != 0),
			"transactional_mode": text(t.Options.Option(schema.OptionTransactionalMode)),
			"unique_indexes":     textSet(ready), "building": textSet(building),
		})
	})
}

func kindRows(e *emitter) error {
	return e.eachTable(func(t *schema.Table) error {
		return e.row(fields{
			"keyspace_name": text(t.Keyspace), "table_name": text(t.Name),
			"kind": text(t.KindName()), "options": text(strings.Join(t.Options.Chosen(), " AND ")),
		})
	})
}

func droppedColumnRows(e *emitter) error {
	return e.eachTable(func(t *schema.Table) (err error) {
		for _, d := range t.Dropped {
			if d.Type == "json" { // see driverTypeName; a dropped column's type names no user type
				d.Type = "text"
			}
			err = cmp.Or(err, e.row(fields{
				"keyspace_name": text(t.Keyspace), "table_name": text(t.Name), "column_name": text(d.Name),
				"dropped_time": bigint(d.Timestamp / 1000), "kind": text(d.Kind.String()), "type": text(d.Type),
			}))
		}
		return err
	})
}
