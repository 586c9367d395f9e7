package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/client/cells"
	"github.com/nodedb/nodedb/query/client/session"
	"github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// internalKeyspaces are those that ScyllaDB, DataStax Enterprise, newer Cassandras and nodedb keep for themselves,
// besides the ones of schema.IsSystem.
var internalKeyspaces = []string{
	"system_auth_v2", "system_distributed_everywhere", "system_replicated_keys",
	"system_cluster_metadata", "system_accord", "system_backups",
	"dse_system", "dse_system_local", "dse_security", "dse_leases", "dse_perf", "dse_insights", "dse_insights_local",
	"dse_analytics", "dse_advrep", "solr_admin", "OpsCenter", "HiveMetaStore", "cfs", "cfs_archive", "nodedb_http",
}

// internal reports whether a keyspace is left out as a server's own. Only can ask for one that nodedb can create.
func (o *Options) internal(keyspace string) bool {
	if schema.IsSystem(keyspace) || keyspace == stateKeyspace {
		return true
	}
	return slices.Contains(internalKeyspaces, keyspace) && len(o.Only) == 0
}

// scyllaInternal reports whether ScyllaDB keeps a table for itself, in a user's keyspace: the state of lightweight
// transactions, or a CDC log. cdcColumns says that it has a log's columns.
func scyllaInternal(table string, cdcColumns bool) bool {
	return strings.HasSuffix(table, "$paxos") || cdcColumns && strings.HasSuffix(table, "_scylla_cdc_log")
}

func (m *migration) noteInternal(keyspaces []string) {
	if slices.Sort(keyspaces); len(keyspaces) > 0 {
		m.note("skipped the source's internal keyspaces: %s", strings.Join(slices.Compact(keyspaces), ", "))
	}
}

const scyllaInternalNote = "%s.%s: skipped, because it is an internal table of ScyllaDB"

var stringMap = types.NewMap(types.VarcharType, types.VarcharType, true)

func readMap(value []byte) map[string]string {
	all := map[string]string{}
	for it := stringMap.Elements(value); it.Next(); {
		key := string(it.Value())
		it.Next()
		all[key] = string(it.Value())
	}
	return all
}

// literal writes a map as CQL has it, its keys in order.
func literal(m map[string]string) string {
	var all []string
	for k, v := range m {
		all = append(all, types.QuoteString(k)+": "+types.QuoteString(v))
	}
	slices.Sort(all)
	return "{" + strings.Join(all, ", ") + "}"
}

// selected gives the tables to bring, by keyspace, as the options name them.
func (m *migration) selected(ctx context.Context) error {
	rows, err := m.from.Rows(ctx, "SELECT keyspace_name, replication FROM system_schema.keyspaces")
	if err != nil {
		return err
	}
	slices.SortFunc(rows, func(a, b [][]byte) int { return strings.Compare(string(a[0]), string(b[0])) })
	m.keyspaces = nil
	if err := m.selectDatabase(ctx, rows); err != nil {
		return err
	}
	found := map[string]bool{}
	var internal []string
	for _, r := range rows {
		name := string(r[0])
		if !m.o.wants(name, "") {
			continue
		}
		if m.o.internal(name) {
			internal = append(internal, name)
			continue
		}
		tables, err := cells.Tables(ctx, m.from, name, "")
		if err != nil {
			return err
		}
		tables = slices.DeleteFunc(tables, func(t *cells.Table) bool { return len(t.Columns) == 0 }) // just dropped
		found[name] = true
		k := &keyspace{name: name, replication: readMap(r[1])}
		if k.kind, err = keyspaceKind(ctx, m.from, name); err != nil {
			return err
		}
		if err := cells.ReadDeclarations(ctx, m.from, tables); err != nil {
			return err
		}
		k.tables = m.chooseTables(tables)
		for _, t := range tables {
			found[name+"."+t.Name] = t.HoldsSequences() || slices.Contains(k.tables, t)
		}
		m.keyspaces = append(m.keyspaces, k)
	}
	m.noteInternal(internal)
	for _, name := range m.o.Only {
		if !found[name] {
			return fmt.Errorf("%w: the source has no keyspace or table %s", ErrOptions, name)
		}
	}
	return nil
}

// wants reports whether a table, or anything of a keyspace (table is ""), is to be brought.
func (o *Options) wants(keyspace, table string) bool {
	for _, name := range o.Only {
		if name == keyspace || name == keyspace+"."+table || table == "" && strings.HasPrefix(name, keyspace+".") {
			return true
		}
	}
	return len(o.Only) == 0
}

// keyspace of the source.
type keyspace struct {
	name        string
	replication map[string]string
	kind        cells.KeyspaceKind
	tables      []*cells.Table
}

// makeSchema makes what isn't there yet: keyspaces, types, tables, columns, indexes.
func (m *migration) makeSchema(ctx context.Context) error {
	for _, k := range m.keyspaces {
		if err := m.makeKeyspace(ctx, k); err != nil {
			return fmt.Errorf("%w: keyspace %s: %w", ErrSchema, k.name, err)
		}
		if err := m.makeTypes(ctx, k); err != nil {
			return fmt.Errorf("%w: keyspace %s: %w", ErrSchema, k.name, err)
		}
		there, err := cells.Tables(ctx, m.to, k.name, "")
		if err != nil {
			return err
		}
		into, err := keyspaceKind(ctx, m.to, k.name)
		if err != nil {
			return err
		}
		for _, t := range k.tables {
			i := slices.IndexFunc(there, func(o *cells.Table) bool { return o.Name == t.Name })
			if i >= 0 {
				err = m.fit(ctx, t, there[i], into.SQL)
			} else {
				err = m.makeTable(ctx, t, into.SQL)
				m.noteRollups(k, t)
			}
			if err == nil {
				err = m.fitItems(ctx, t)
			}
			if err != nil {
				return fmt.Errorf("%w: %w", ErrSchema, err)
			}
		}
		if err := m.makeMasks(ctx, k); err != nil {
			return err
		}
		if err := m.makeIndexes(ctx, k); err != nil {
			return err
		}
		if err := m.makeViews(ctx, k); err != nil {
			return err
		}
		m.noteAbsent(ctx, k.name)
		if err := m.noteAbsentSQL(ctx, k); err != nil {
			return err
		}
	}
	return nil
}

func (m *migration) makeKeyspace(ctx context.Context, k *keyspace) error {
	rows, err := m.to.Rows(ctx, "SELECT keyspace_name FROM system_schema.keyspaces WHERE keyspace_name = ?", []byte(k.name))
	if err != nil || len(rows) > 0 {
		return err
	}
	replication, note, err := m.replication(ctx, k)
	if err != nil {
		return err
	}
	if note != "" {
		m.note("%s: %s", k.name, note)
	}
	return m.createKeyspace(ctx, k.name, replication+k.kind.Options)
}

func (m *migration) createKeyspace(ctx context.Context, name, replication string) error {
	statement := "CREATE KEYSPACE IF NOT EXISTS " + types.QuoteName(name) + " WITH replication = " + replication
	_, err := cells.CreateKeyspace(statement, func(cql string) (*wire.Result, error) { return m.to.Exec(ctx, cql) })
	return err
}

// replication gives a keyspace as many copies in each datacenter as it has in the source, or as there are nodes for.
// It is automatic if the source's is, or if that leads to the source's factors once there are enough nodes.
func (m *migration) replication(ctx context.Context, k *keyspace) (text, note string, err error) {
	if m.o.Replication != "" {
		return m.o.Replication, "", nil
	}
	nodes, err := m.nodes(ctx)
	if err != nil {
		return "", "", err
	}
	if k.kind.Automatic {
		return cells.AutoReplication(nodes), "", nil
	}
	most, named, usual := 0, map[string]int{}, true
	for name, value := range k.replication {
		if n, err := strconv.Atoi(value); err == nil {
			most, named[name] = max(most, n), n
		}
	}
	made := map[string]string{"class": "NetworkTopologyStrategy"}
	largest := 0
	for dc, count := range nodes {
		largest = max(largest, count)
		copies, ok := named[dc]
		if !ok {
			copies = most // SimpleStrategy, or a datacenter of another name
		}
		usual = usual && copies == schema.AutoReplicas
		if copies > count {
			note = fmt.Sprintf("replication factor %d instead of the source's %d, because there are too few nodes",
				count, copies)
			copies = count
		}
		if copies > 0 {
			made[dc] = strconv.Itoa(copies)
		}
	}
	switch {
	case note == "" && most == 1 && len(nodes) == 1 && largest > 1:
		return literal(made), "the replication factor is 1, as in the source, so a row is unavailable while its node is " +
			"down. For more replicas, run: ALTER KEYSPACE " + types.QuoteName(k.name) + " WITH auto_replication = true", nil
	case note == "":
		return literal(made), "", nil
	case usual:
		return cells.AutoReplication(nodes), note + ". With auto_replication, it rises as nodes join", nil
	}
	return literal(made), note + ". Raise it later with ALTER KEYSPACE", nil
}

// nodes counts the nodes of this cluster that can hold a replica, by datacenter. A node of weight 0 has no tokens.
func (m *migration) nodes(ctx context.Context) (map[string]int, error) {
	rows, err := m.to.Members(ctx, "data_center, tokens")
	if err != nil {
		return nil, err
	}
	count := map[string]int{}
	for _, r := range rows {
		if tokens := r[1]; len(tokens) > 0 && types.Count(tokens) > 0 {
			count[string(r[0])]++
		}
	}
	return count, nil
}

// makeTypes makes the user types of a keyspace. One that is refused ends the import only if an imported table has it.
func (m *migration) makeTypes(ctx context.Context, k *keyspace) error {
	keyspace := k.name
	source, err := cells.UserTypes(ctx, m.from, keyspace)
	if err != nil {
		return err
	}
	there, err := cells.UserTypes(ctx, m.to, keyspace)
	if err != nil {
		return err
	}
	var visit func(t *types.Type) error
	visit = func(t *types.Type) error { // those that it consists of first
		for _, e := range t.Elems {
			if err := visit(e); err != nil {
				return err
			}
		}
		if t.Kind != types.UDT {
			return nil
		}
		old, name := there[t.Name], types.QuoteName(keyspace)+"."+types.QuoteName(t.Name)
		there[t.Name] = t
		if old == nil {
			var fields []string
			for i, f := range t.Fields {
				fields = append(fields, types.QuoteName(f)+" "+t.Elems[i].String())
			}
			_, err := m.to.Exec(ctx, "CREATE TYPE IF NOT EXISTS "+name+" ("+strings.Join(fields, ", ")+")")
			return err
		}
		for i := range min(len(old.Fields), len(t.Fields)) {
			if old.Fields[i] != t.Fields[i] {
				m.note("%s: the field %s is called %s in the source: run ALTER TYPE %[1]s RENAME %[2]s TO %[3]s",
					name, types.QuoteName(old.Fields[i]), types.QuoteName(t.Fields[i]))
			}
		}
		for i := len(old.Fields); i < len(t.Fields); i++ {
			if _, err := m.to.Exec(ctx, "ALTER TYPE "+name+" ADD "+types.QuoteName(t.Fields[i])+" "+t.Elems[i].String()); err != nil {
				return err
			}
		}
		return nil
	}
	for _, t := range k.tables {
		for _, c := range t.Columns {
			if err := visit(c.Type); err != nil {
				return fmt.Errorf("the type of column %s of %s: %w", c.Name, t, err)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(source)) {
		if err := visit(source[name]); session.Passing(err) {
			return err
		} else if err != nil {
			m.note("%s: skipped the type %s, which no imported table has: %v", keyspace, name, err)
		}
	}
	return nil
}

func (m *migration) makeTable(ctx context.Context, t *cells.Table, intoSQL bool) error {
	var columns, partition, clustering, order []string
	isLog := t.Columns[0].Declared.Hidden && len(t.Key(true)) > 1 // which is declared without its key
	for _, c := range t.InDeclaredOrder() {
		if !isLog || !c.Declared.Hidden {
			columns = append(columns, m.definition(t, c, intoSQL))
		}
	}
	for _, c := range t.Columns {
		name := types.QuoteName(c.Name)
		switch c.Kind {
		case cells.PartitionKey:
			partition = append(partition, name)
		case cells.Clustering:
			clustering = append(clustering, name)
			if c.Desc {
				order = append(order, name+" DESC")
			} else {
				order = append(order, name+" ASC")
			}
		}
	}
	key := "(" + strings.Join(append([]string{"(" + strings.Join(partition, ", ") + ")"}, clustering...), ", ") + ")"
	if !isLog {
		columns = append(columns, "PRIMARY KEY "+key)
	}
	rows, err := m.from.Rows(ctx, "SELECT comment, default_time_to_live, gc_grace_seconds, flags FROM "+
		"system_schema.tables WHERE keyspace_name = ? AND table_name = ?", []byte(t.Keyspace), []byte(t.Name))
	if err != nil || len(rows) == 0 {
		return fmt.Errorf("%s: reading its options: %w", t, err)
	}
	if hasCompactFlags(rows[0][3]) {
		m.note(compactNote, t)
	}
	with := []string{"comment = " + types.QuoteString(string(rows[0][0]))}
	for i, name := range []string{"default_time_to_live", "gc_grace_seconds"} {
		if v := rows[0][i+1]; len(v) == 4 {
			with = append(with, fmt.Sprintf("%s = %d", name, types.Int32(v)))
		}
	}
	own, err := m.ownOptions(ctx, t)
	if err != nil {
		return fmt.Errorf("%s: reading its options: %w", t, err)
	}
	with = append(with, own...)
	if !t.Transactional { // A schema or database would make it transactional.
		with = append(with, "transactional_mode = 'off'")
	}
	if len(order) > 0 && !isLog {
		with = append(with, "CLUSTERING ORDER BY ("+strings.Join(order, ", ")+")")
	}
	if _, err := m.to.Exec(ctx, "CREATE TABLE IF NOT EXISTS "+t.String()+" ("+strings.Join(columns, ", ")+") WITH "+strings.Join(with, " AND ")); err != nil {
		return fmt.Errorf("%s: %w", t, err)
	}
	return nil
}

// orderedOption returns a table's option ordered as CQL has it.
func orderedOption(t *cells.Table) string {
	var shards map[string]string
	if json.Unmarshal([]byte(t.Ordered), &shards) == nil {
		return "ordered = " + literal(shards)
	}
	return fmt.Sprint("ordered = ", t.Ordered != "")
}

// checkOrder refuses two tables whose partitions lie in different orders, because they are compared row by row.
func checkOrder(source, there *cells.Table) error {
	if source.Ordered == there.Ordered {
		return nil
	}
	return fmt.Errorf("%s has %s here, but %s in the source, so their rows cannot be compared: import into a table like the "+
		"source's, and copy its rows with INSERT INTO … SELECT", there, orderedOption(there), orderedOption(source))
}

// fit adds the columns that a table lacks, and refuses one that is another.
func (m *migration) fit(ctx context.Context, source, there *cells.Table, intoSQL bool) error {
	if len(source.Key(true)) != len(there.Key(true)) || len(source.Key(false)) != len(there.Key(false)) {
		return fmt.Errorf("%s already exists with a different primary key", source)
	}
	if err := checkOrder(source, there); err != nil {
		return err
	}
	for i, c := range source.Columns {
		at := slices.IndexFunc(there.Columns, func(o cells.Column) bool { return o.Name == c.Name })
		if at >= 0 {
			o := there.Columns[at]
			if o.Kind != c.Kind || o.Type.String() != c.Type.String() || o.Desc != c.Desc || i < len(source.Key(true)) && at != i {
				return fmt.Errorf("%s already exists, and its column %s is defined differently: %s, not %s",
					source, c.Name, o.Type, c.Type)
			}
			continue
		}
		if i < len(source.Key(true)) {
			return fmt.Errorf("%s already exists with a different primary key", source)
		}
		if err := m.addColumn(ctx, source, c, intoSQL); err != nil {
			return fmt.Errorf("%s: %w", source, err)
		}
	}
	return m.noteDefaultTTL(ctx, source)
}

// noteDefaultTTL reports a table in which the application's writes would expire at another time than in the source.
func (m *migration) noteDefaultTTL(ctx context.Context, t *cells.Table) error {
	const query = "SELECT default_time_to_live FROM system_schema.tables WHERE keyspace_name = ? AND table_name = ?"
	var seconds [2]int32
	for i, cluster := range []*session.Session{m.from, m.to} {
		rows, err := cluster.Rows(ctx, query, []byte(t.Keyspace), []byte(t.Name))
		if err != nil || len(rows) == 0 || len(rows[0][0]) != 4 {
			return err
		}
		seconds[i] = types.Int32(rows[0][0])
	}
	if seconds[0] != seconds[1] {
		m.note("%s: the default TTL is %d here. For the source's, run ALTER TABLE %[1]s WITH default_time_to_live = %[3]d",
			t, seconds[1], seconds[0])
	}
	return nil
}

// makeIndexes makes them as the source has them. One that can't be made here is no reason to leave the rows behind.
func (m *migration) makeIndexes(ctx context.Context, k *keyspace) error {
	rows, err := m.from.Rows(ctx, "SELECT table_name, index_name, kind, options FROM system_schema.indexes WHERE keyspace_name = ?", []byte(k.name))
	if err != nil {
		return err
	}
	var statements []string
	names := map[string]string{}
	for _, r := range rows {
		table, name, options := string(r[0]), string(r[1]), readMap(r[3])
		if !m.o.wants(k.name, table) {
			continue
		}
		target, class := options["target"], options["class_name"]
		delete(options, "target")
		delete(options, "class_name")
		cql := "INDEX IF NOT EXISTS " + types.QuoteName(name) + " ON " + types.QuoteName(k.name) + "." + types.QuoteName(table) + " (" + target + ")"
		if class == "" && options["unique"] != "" {
			if cql = "CREATE UNIQUE " + cql; options["constraint"] != "" {
				cql += " WITH OPTIONS = {'constraint': 'true'}"
			}
		} else if class == "" {
			cql = "CREATE " + cql
		} else if cql = "CREATE CUSTOM " + cql + " USING " + types.QuoteString(class); len(options) > 0 {
			cql += " WITH OPTIONS = " + literal(options)
		}
		statements, names[cql] = append(statements, cql), fmt.Sprintf("%s.%s: the index %s", k.name, table, name)
	}
	for _, cql := range inCreationOrder(statements) {
		if _, err := m.to.Exec(ctx, cql); err != nil {
			if session.Passing(err) {
				return err
			}
			m.note("%s was not created: %v", names[cql], err)
		}
	}
	return nil
}

// inCreationOrder moves the indexes that compare text exactly behind all other statements. An index with text options
// is refused after one of those on its column.
func inCreationOrder(statements []string) []string {
	var first, last []string
	for _, cql := range statements {
		if isExactIndex(cql) {
			last = append(last, cql)
		} else {
			first = append(first, cql)
		}
	}
	return append(first, last...)
}

func isExactIndex(cql string) bool {
	parsed, err := syntax.Parse(cql)
	if err != nil {
		return false
	}
	create, ok := parsed.Statement.(*syntax.CreateIndex)
	if !ok {
		return false
	}
	x := schema.Index{Using: create.Using, Options: map[string]string{}}
	for _, p := range create.Options {
		for _, pair := range p.Map {
			x.Options[pair.Key] = pair.Value
		}
	}
	return !x.Analyses()
}

// noteAbsent says what is not brought.
func (m *migration) noteAbsent(ctx context.Context, keyspace string) {
	for _, kind := range []struct{ table, column, what string }{
		{"functions", "function_name", "the function %s: create it with LANGUAGE javascript"},
		{"aggregates", "aggregate_name", "the aggregate %s: create it after its functions"},
		{"triggers", "trigger_name", "the trigger %s: nodedb does not support triggers"},
	} {
		res, err := m.from.Exec(ctx, "SELECT "+kind.column+" FROM system_schema."+kind.table+" WHERE keyspace_name = "+types.QuoteString(keyspace))
		if err != nil || res.Kind != wire.KindRows {
			continue
		}
		for res.Next() {
			m.note("%s: skipped "+kind.what, keyspace, string(res.Row()[0]))
		}
	}
}
