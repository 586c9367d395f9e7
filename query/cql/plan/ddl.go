package plan

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Change is a planned change of the schema, or TRUNCATE.
type Change struct {
	schema.Change
	// Truncate answers VOID rather than a schema change.
	Truncate bool
	// Expand says that NetworkTopologyStrategy was given a replication_factor, which stands for that factor in every
	// datacenter there is.
	Expand bool
	// AssignID says that the executor gives the new table its id.
	AssignID bool
	// Ignored says that the change is checked and answered with a warning, but not made.
	Ignored bool
	// AdvanceSequences says that the table's sequences are advanced, and that its schema stays as it is.
	AdvanceSequences bool

	at     cql.Pos            // of the name of what is changed
	places map[string]cql.Pos // of what it names, by what schema.Error.About calls it
}

// replicatedInCassandra are the system keyspaces whose replication setup scripts change.
var replicatedInCassandra = []string{"system_auth", "system_distributed", "system_traces"}

// At puts the place of what an error is about (schema.Error.About) before its text: of what is changed where the
// statement doesn't name that.
func (c *Change) At(about, text string) string {
	if p, ok := c.places[about]; ok {
		return where(p) + text
	}
	return where(c.at) + text
}

func (c *Change) note(name string, p cql.Pos) {
	if c.places == nil {
		c.places = map[string]cql.Pos{}
	}
	c.places[name] = p // the last one: of two declarations the second is wrong
}

func (c *compiler) change(st cql.Statement) (*Change, error) {
	if n := longestList(st); n > schema.MaxColumns {
		return nil, at(st, "The statement lists %d columns, fields or arguments, more than the limit of %d", n, schema.MaxColumns)
	}
	ch := &Change{}
	var err error
	switch st := st.(type) {
	case *cql.CreateKeyspace:
		ch.Op, ch.Keyspace, ch.at, ch.IfExists = schema.CreateKeyspace, st.Name, st.NameAt, st.IfNotExists
		err = c.keyspaceOptions(ch, st.Options)
	case *cql.AlterKeyspace:
		ch.Op, ch.Keyspace, ch.at, ch.IfExists = schema.AlterKeyspace, st.Name, st.NameAt, st.IfExists
		err = c.keyspaceOptions(ch, st.Options)
	case *cql.DropKeyspace:
		ch.Op, ch.Keyspace, ch.at, ch.IfExists = schema.DropKeyspace, st.Name, st.NameAt, st.IfExists
	case *cql.CreateTable:
		err = c.createTable(ch, st)
	case *cql.AlterTable:
		err = c.alterTable(ch, st)
	case *cql.DropTable:
		ch.Op, ch.IfExists = schema.DropTable, st.IfExists
		err = c.named(ch, st.Table)
	case *cql.Truncate:
		ch.Op, ch.Truncate = schema.TruncateTable, true
		err = cmp.Or(c.named(ch, st.Table), c.addTimeout(st.Timeout))
	case *cql.CreateType:
		ch.Op, ch.IfExists = schema.CreateType, st.IfNotExists
		if err = c.named(ch, st.Type); err == nil {
			err = c.columns(ch, st.Fields)
		}
	case *cql.AlterType:
		err = c.alterType(ch, st)
	case *cql.DropType:
		ch.Op, ch.IfExists = schema.DropType, st.IfExists
		err = c.named(ch, st.Type)
	case *cql.CreateIndex:
		err = c.createIndex(ch, st)
	case *cql.CreateView:
		err = c.createView(ch, st)
	case *cql.AlterView:
		ch.Op, ch.IfExists = schema.AlterView, st.IfExists
		err = cmp.Or(c.named(ch, st.View), c.tableOptions(ch, st.Options))
	case *cql.DropView:
		ch.Op, ch.IfExists = schema.DropView, st.IfExists
		err = c.named(ch, st.View)
	case *cql.CreateFunction:
		err = c.createFunction(ch, st)
	case *cql.DropIndex:
		ch.Op, ch.IfExists = schema.DropIndex, st.IfExists
		err = c.named(ch, st.Index)
	default:
		return nil, at(st, "%s is not supported by this release of nodedb", st.Kind())
	}
	if err != nil {
		return nil, err
	}
	ch.MarkJSON(c.schema.Catalog)
	ch.Ignored = ch.Op == schema.AlterKeyspace && slices.Contains(replicatedInCassandra, ch.Keyspace)
	if schema.IsSystem(ch.Keyspace) && !ch.Ignored {
		if ch.Op == schema.CreateKeyspace {
			return nil, at(ch.at, "System keyspace '%s' is not user-modifiable", ch.Keyspace)
		}
		return nil, coded(wire.CodeUnauthorized, ch.at, "%s keyspace is not user-modifiable.", ch.Keyspace)
	}
	return ch, nil
}

// dropTable plans nothing for chunks that went with their bucket, since the permissions on them went too.
func (c *compiler) dropTable(st *cql.DropTable) (any, error) {
	ch, err := c.change(st)
	if err != nil {
		return nil, err
	}
	if k := c.schema.Catalog.Keyspaces[ch.Keyspace]; k != nil && k.WentWithBucket(ch.Name) {
		return &Nothing{}, nil
	}
	return ch, nil
}

// longestList returns the length of the longest list of names in a schema statement. It is checked first, because
// planning and applying the change compare the names with each other.
func longestList(st cql.Statement) int {
	switch st := st.(type) {
	case *cql.CreateTable:
		return len(st.Columns)
	case *cql.AlterTable:
		return max(len(st.Add), len(st.Drop), len(st.Rename))
	case *cql.CreateType:
		return len(st.Fields)
	case *cql.AlterType:
		return max(len(st.Add), len(st.Rename))
	case *cql.CreateIndex:
		return len(st.Targets)
	case *cql.CreateView:
		return max(len(st.Select.Selectors), len(st.View.PartitionKey), len(st.View.Clustering))
	case *cql.CreateFunction:
		return len(st.Args)
	}
	return 0
}

// named resolves the table or type that a change is about.
func (c *compiler) named(ch *Change, n cql.Name) error {
	ch.Keyspace, ch.Name, ch.at = c.schema.written(n.Keyspace), n.Name, n.Pos
	if ch.Keyspace == "" {
		ch.Keyspace = c.keyspace
	}
	if ch.Keyspace == "" {
		return refuse(dberr.UndefinedTable, n, noKeyspace)
	}
	if c.schema.Written && !ch.IfExists {
		if err := c.schema.CheckSchema("", n.Keyspace); err != nil {
			return refuse(dberr.UndefinedKeyspace, n, "%v", err)
		}
	}
	return nil
}

// syntax is what Cassandra answers to an option it doesn't know.
func syntax(n cql.Node, format string, args ...any) error {
	return coded(wire.CodeSyntax, n, format, args...)
}

func (c *compiler) keyspaceOptions(ch *Change, list []cql.Property) error {
	for _, p := range list {
		ch.note("WITH "+p.Name, p.Pos)
		switch {
		case p.Name == "replication" && p.IsMap:
			ch.Replication = map[string]string{}
			for _, pair := range p.Map {
				if pair.Key == "class" {
					ch.Class = pair.Value
					continue
				}
				ch.Replication[pair.Key] = pair.Value
			}
			if ch.Class == "" && len(p.Map) > 0 {
				return coded(wire.CodeConfig, p, "Missing replication strategy class")
			}
		case p.Name == "replication":
			return syntax(p, "Invalid value for property 'replication'. It should be a map. For example {'class': 'SimpleStrategy', 'replication_factor': 3}")
		case p.Name == "durable_writes" && !p.IsMap:
			v, err := schema.ParseBool(p.Name, p.Text)
			if err != nil {
				return syntax(p, "%v", err)
			}
			ch.Durable = &v
		case p.Name == schema.RecoveryOption && !p.IsMap:
			v, err := schema.ParseBool(p.Name, p.Text)
			if err != nil {
				return syntax(p, "%v", err)
			}
			ch.More.Recovery = &schema.RecoveryChange{Enable: &v}
		case p.Name == schema.AutoReplicationOption && !p.IsMap:
			v, err := schema.ParseBool(p.Name, p.Text)
			if err != nil {
				return syntax(p, "%v", err)
			}
			if ch.More.Factors = schema.FactorsStated; v {
				ch.More.Factors = schema.FactorsAutomatic
			}
		case p.Name == schema.SQLSchemaOption && !p.IsMap && ch.Op == schema.CreateKeyspace:
			v, err := schema.ParseBool(p.Name, p.Text)
			if err != nil {
				return syntax(p, "%v", err)
			}
			if v {
				ch.SQL().Schema = true
			}
		case p.Name == schema.DatabaseOption && p.IsMap && ch.Op == schema.CreateKeyspace:
			place := map[string]string{}
			for _, pair := range p.Map {
				place[pair.Key] = pair.Value
			}
			ch.SQL().Schema, ch.SQL().Place = true, &schema.Place{Database: place["name"], Schema: place["schema"]}
		default:
			return syntax(p, "Unknown property '%s'", p.Name)
		}
	}
	return completeReplication(ch)
}

// completeReplication gives a new keyspace without a replication factor an automatic one.
func completeReplication(ch *Change) error {
	if ch.Op == schema.CreateKeyspace && ch.Replication == nil && ch.More.Factors != schema.FactorsStated {
		ch.Class, ch.Replication = "NetworkTopologyStrategy", map[string]string{}
	}
	if ch.Op == schema.CreateKeyspace && ch.Replication == nil {
		return at(ch.at, "Missing mandatory option 'replication'")
	}
	if ch.Op == schema.CreateKeyspace && len(ch.Replication) == 0 && ch.Class != "" {
		ch.Replication["replication_factor"] = defaultFactor
		ch.More.Factors = cmp.Or(ch.More.Factors, schema.FactorsAutomatic)
	}
	_, factor := ch.Replication["replication_factor"]
	ch.Expand = factor && strings.HasSuffix(ch.Class, "NetworkTopologyStrategy")
	return nil
}

// defaultFactor is Cassandra's default_keyspace_rf. The metadata log replaces it if the keyspace is automatic.
const defaultFactor = "1"

func (c *compiler) columns(ch *Change, list []cql.ColumnDef) error {
	for _, d := range list {
		if c.follows(dialect.SQLColumnTypes, ch) {
			d = withSQLMeaning(d)
		}
		if err := cmp.Or(c.newRules(ch, &d), c.declare(ch, &d)); err != nil {
			return err
		}
		def := schema.ColumnDef{Name: d.Name.Name, Type: d.Type.String(), Kind: schema.Regular, Position: -1}
		if d.Static {
			def.Kind = schema.Static
		}
		ch.note(d.Name.Name, d.Name.Pos)
		ch.note("TYPE "+d.Name.Name, d.Type.Pos)
		ch.Columns = append(ch.Columns, def)
	}
	return nil
}

func (c *compiler) createTable(ch *Change, st *cql.CreateTable) error {
	ch.Op, ch.IfExists = schema.CreateTable, st.IfNotExists
	if err := c.named(ch, st.Table); err != nil {
		return err
	}
	ch.More.Compact = st.CompactStorage
	if err := c.tableOptions(ch, st.Options); err != nil {
		return err
	}
	_, given := ch.Options["id"]
	ch.AssignID = !given
	if st.Like != nil {
		return c.copyTable(ch, *st.Like)
	}
	if err := c.columns(ch, st.Columns); err != nil {
		return err
	}
	if len(st.PartitionKey) == 0 && !st.IsSeries() {
		return at(st, "No PRIMARY KEY specified for table '%s' (exactly one required)", st.Table.Name)
	}
	for i, id := range st.PartitionKey {
		if err := keyColumn(ch, st, id, schema.PartitionKey, i); err != nil {
			return err
		}
	}
	for i, id := range st.Clustering {
		if err := keyColumn(ch, st, id, schema.Clustering, i); err != nil {
			return err
		}
	}
	for _, u := range st.Unique {
		ch.addUnique(u, true)
	}
	return clusteringOrder(ch, st)
}

// copyTable gives a new table the columns of another, with their rules, and the options that the statement doesn't name.
func (c *compiler) copyTable(ch *Change, from cql.Name) error {
	t, err := c.lookup(from)
	if err != nil {
		return err
	}
	if t.View != nil || t.Virtual {
		return at(from, "Cannot use CREATE TABLE LIKE on a materialized view or a system table")
	}
	inOrder := slices.SortedStableFunc(slices.Values(t.Columns), func(a, b *schema.Column) int { return a.Order - b.Order })
	if t.IsLog() {
		inOrder = t.Declared() // the copy gets its own hidden key
	}
	for _, col := range inOrder {
		if c.follows(dialect.SQLColumnTypes, ch) {
			ch.declare(col.Name, col.InSQLSchema())
		} else {
			ch.declare(col.Name, col.Declaration)
		}
		ch.Columns = append(ch.Columns, schema.ColumnDef{Name: col.Name, Type: col.Type.String(), Kind: col.Kind, Position: col.Position, Desc: col.Desc})
		if own := col.Own(); own.Mask != nil || own.Checks != nil {
			ch.More.Rules = append(ch.More.Rules, schema.ColumnRules{Column: col.Name, Rules: own})
		}
	}
	options := t.Options.Given()
	if t.Options.Merging() { // a restore's mark would keep background jobs away from the copy for good
		options["comment"] = t.Options.OwnComment()
	} else if t.Options.Restoring() {
		delete(options, "comment")
		delete(options, "gc_grace_seconds")
	}
	maps.Copy(options, ch.Options)
	ch.Options, ch.More.Compact = options, t.Compact
	c.plan.Needs = []Need{{May: schema.MaySelect, On: c.guarded(from)}}
	return nil
}

func keyColumn(ch *Change, st *cql.CreateTable, id cql.Ident, kind schema.ColumnKind, position int) error {
	i := slices.IndexFunc(ch.Columns, func(d schema.ColumnDef) bool { return d.Name == id.Name })
	if i < 0 {
		return at(id, "Unknown column '%s' referenced in PRIMARY KEY for table '%s'%s", id.Name, st.Table.Name, meant(id.Name, declared(ch)))
	}
	switch d := &ch.Columns[i]; d.Kind {
	case schema.Static:
		return at(id, "Static column '%s' cannot be part of the PRIMARY KEY", id.Name)
	case schema.Regular:
		d.Kind, d.Position = kind, position
		return nil
	}
	return refuse(dberr.DuplicateColumn, id,
		"Duplicate column '%s' in PRIMARY KEY clause for table '%s'", id.Name, st.Table.Name)
}

func declared(ch *Change) (list []string) {
	for _, d := range ch.Columns {
		list = append(list, d.Name)
	}
	return list
}

func clusteringOrder(ch *Change, st *cql.CreateTable) error {
	var seen []string
	for _, o := range st.Order {
		name := o.Column.Name
		switch {
		case slices.Contains(seen, name):
			return refuse(dberr.DuplicateColumn, o.Column,
				"Duplicate column '%s' in CLUSTERING ORDER BY clause for table '%s'", name, st.Table.Name)
		case !slices.ContainsFunc(st.Clustering, func(id cql.Ident) bool { return id.Name == name }):
			return at(o.Column, "Only clustering key columns can be defined in CLUSTERING ORDER directive: [%s] are not clustering columns", name)
		}
		seen = append(seen, name)
	}
	for i, o := range st.Order {
		if want := st.Clustering[i].Name; o.Column.Name != want {
			for _, later := range st.Order {
				if later.Column.Name == want {
					return at(o.Column, "The order of columns in the CLUSTERING ORDER directive must match that of the clustering columns (%s must appear before %s)", want, o.Column.Name)
				}
			}
			return at(o.Column, "Missing CLUSTERING ORDER for column %s", want)
		}
		j := slices.IndexFunc(ch.Columns, func(d schema.ColumnDef) bool { return d.Name == o.Column.Name })
		ch.Columns[j].Desc = o.Desc
	}
	return nil
}

func (c *compiler) alterTable(ch *Change, st *cql.AlterTable) error {
	ch.Op, ch.IfExists = schema.AlterTable, st.IfExists
	if err := c.named(ch, st.Table); err != nil {
		return err
	}
	switch {
	case st.SplitAt != nil:
		return c.splitAt(ch, st)
	case st.Alter != nil && st.Alter.Type == nil:
		return c.alterRules(ch, st)
	case st.Alter != nil:
		return at(st.Alter.Name, "Altering column types is no longer supported")
	case st.AdvanceSequences:
		ch.AdvanceSequences = true
	case st.DropCompact:
		ch.More.Compact = true
	}
	ch.IfColumn = st.AddIfNotExists || st.DropIfExists || st.RenameIfExists
	for _, id := range st.Drop {
		ch.note(id.Name, id.Pos)
		ch.Dropped = append(ch.Dropped, id.Name)
	}
	if st.DropTimestamp != nil {
		timestamp, err := strconv.ParseInt(st.DropTimestamp.String(), 10, 64)
		if err != nil {
			return syntax(st.DropTimestamp, "The timestamp of DROP must be a constant of type bigint, not %s", st.DropTimestamp)
		}
		ch.More.Drop = &schema.Drop{Timestamp: timestamp, KeepNewer: true}
	}
	for _, r := range st.Rename {
		ch.note(r.To.Name, r.To.Pos)
		ch.note(r.From.Name, r.From.Pos)
		ch.Renamed = append(ch.Renamed, [2]string{r.From.Name, r.To.Name})
	}
	if err := cmp.Or(c.mixing(st), refuseAddedDefault(st.Add)); err != nil {
		return err
	}
	if err := c.columns(ch, st.Add); err != nil {
		return err
	}
	return c.tableOptions(ch, st.Options)
}

func (c *compiler) alterType(ch *Change, st *cql.AlterType) error {
	ch.Op, ch.IfExists = schema.AlterType, st.IfExists
	if st.Alter != nil {
		return at(st.Alter.Name, "Altering field types is no longer supported")
	}
	ch.IfColumn = st.AddIfNotExists || st.RenameIfExists
	for _, r := range st.Rename {
		ch.note(r.To.Name, r.To.Pos)
		ch.note(r.From.Name, r.From.Pos)
		ch.Renamed = append(ch.Renamed, [2]string{r.From.Name, r.To.Name})
	}
	if err := c.named(ch, st.Type); err != nil {
		return err
	}
	return c.columns(ch, st.Add)
}
