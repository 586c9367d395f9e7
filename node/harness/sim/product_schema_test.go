package sim

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// replicationOf returns the replication that a step asks for, without the datacenters that do not fit.
func (r *productRun) replicationOf(s productStep, fits func(dc string) bool) model.Replication {
	replication := model.Replication{}
	for _, dc := range []string{"east", "west"} {
		if s.number("simple") == 0 && s.number(dc) > 0 && fits(dc) {
			replication[dc] = s.number(dc)
		}
	}
	if len(replication) == 0 {
		replication[model.Anywhere] = max(1, s.number("simple"))
	}
	return replication
}

func (r *productRun) createKeyspace(s productStep) stepOutcome {
	free := slices.DeleteFunc([]string{"k1", "k2"}, func(name string) bool { return r.db[name] != nil })
	name, ok := choose(s, "keyspace", free, func(name string) string { return name })
	if !ok {
		return stepSkipped
	}
	r.finishMoves()
	if name == "k2" {
		r.createWithoutOptions()
	}
	replication := r.replicationOf(s, func(dc string) bool { return r.ring.Owners(dc) > 0 })
	outcome := r.ddl(min(r.ring.Holds(replication), model.Either), "CREATE KEYSPACE %s WITH replication = %s", name, replication.CQL())
	if outcome == stepRan {
		r.db[name] = model.NewKeyspace(name, replication)
	}
	return outcome
}

var replicationEntry = regexp.MustCompile(`'(\w+)': '(\d+)'`)

// replications reads the replication of all keyspaces.
func (r *productRun) replications(via int) map[string]model.Replication {
	all := map[string]model.Replication{}
	for _, row := range r.local(via, "SELECT keyspace_name, replication FROM system_schema.keyspaces") {
		name, options, _ := strings.Cut(row, "|")
		all[name] = model.Replication{}
		for _, match := range replicationEntry.FindAllStringSubmatch(options, -1) {
			all[name][strings.TrimPrefix(match[1], "replication_factor")], _ = strconv.Atoi(match[2]) // digits
		}
	}
	return all
}

// adoptKeyspaces notes the keyspaces that imports and idempotency keys make for themselves.
func (r *productRun) adoptKeyspaces() {
	r.moves.internal = nil
	for name, replication := range r.replications(r.usable()[0]) {
		if strings.HasPrefix(name, "nodedb_") {
			r.moves.internal = append(r.moves.internal, replication)
		}
	}
}

func (r *productRun) dropKeyspace(s productStep) stepOutcome {
	k := r.chooseKeyspace(s)
	if k == nil {
		return stepSkipped
	}
	r.withdrawWish()
	delete(r.db, k.Name)
	return r.ddl(model.Accept, "DROP KEYSPACE %s", k.Name)
}

func newModelTable(keyspace, name, kind string, grace, storage int) (t *model.Table, create string) {
	t = &model.Table{Keyspace: keyspace, Name: name, Kind: kind, Storage: storage, Clustering: "c", Has: map[string]bool{}}
	t.Rows.Grace = time.Duration(grace) * time.Second
	columns := ""
	switch kind {
	case model.Plain:
		t.Columns, columns = []string{"v", "s", "m", "l"}, "v int, s set<int>, m map<int, int>, l list<int>, "
	case model.Counter:
		t.Columns, columns = []string{model.CounterColumn}, "n counter, "
	}
	return t, fmt.Sprintf("CREATE TABLE %s (p int, c int, %sPRIMARY KEY (p, c)) WITH gc_grace_seconds = %d", t.FullName(), columns, grace)
}

const lookupOption = "replicated = 'everywhere'"

func (r *productRun) createTable(s productStep) stepOutcome {
	k := r.chooseKeyspace(s)
	if r.moves.changesLevels {
		r.settle()
	}
	if k == nil || r.ring.Replicas(k.Replication) == 0 || k.Tables["a"] != nil && k.Tables["b"] != nil {
		return stepSkipped
	}
	name, other := "a", k.Tables["b"]
	if k.Tables["a"] != nil {
		name, other = "b", k.Tables["a"]
	}
	t, cql := newModelTable(k.Name, name, s.text("kind"), s.number("grace"), r.next())
	if s.is("static") && plainTable(t) {
		t.Columns = append(t.Columns, model.StaticColumn)
		cql = strings.Replace(cql, "PRIMARY KEY", "z int STATIC, PRIMARY KEY", 1)
	}
	if t.Decimal = s.is("decimal"); t.Decimal {
		cql = strings.Replace(cql, "c int", "c decimal", 1)
	}
	if t.Everywhere = s.is("lookup"); t.Everywhere {
		cql += " AND " + lookupOption
	} else if t.Ordered = orderedOptions[s.text("ordered")]; t.Ordered != "" {
		cql += " AND ordered = " + t.Ordered
	}
	if s.is("cdc") && mayBeLogged(t) {
		cql += " AND " + logOptions(s, t)
	}
	if s.is("like") && other != nil {
		t = other.Clone(time.Now())
		t.Name, t.Has[model.Index], t.Has[model.MaterializedView] = name, false, false
		t.Has[model.VectorIndex], t.Has[model.GlobalIndex] = false, false
		t.Truncate(r.next())
		t.TypeColumn = r.next()
		cql = fmt.Sprintf("CREATE TABLE %s LIKE %s", t.FullName(), other.FullName())
	}
	r.ddl(model.Accept, "%s", cql)
	k.Tables[name] = t
	if loggedTable(t) && r.healthy() {
		r.consume(r.usable()[0], t)
	}
	return stepRan
}

// onTable runs an action on one of the tables that fit.
func (r *productRun) onTable(s productStep, fits func(*model.Table) bool, do func(*model.Table) stepOutcome) stepOutcome {
	if t := r.chooseTable(s, "table", fits); t != nil {
		return do(t)
	}
	return stepSkipped
}

func (r *productRun) dropTable(s productStep) stepOutcome {
	return r.onTable(s, anyTable, func(t *model.Table) stepOutcome {
		r.withdrawWish()
		if t.Has[model.MaterializedView] {
			r.ddl(model.Accept, "DROP MATERIALIZED VIEW %s_by_v", t.FullName())
		}
		delete(r.db[t.Keyspace].Tables, t.Name)
		return r.ddl(model.Accept, "DROP TABLE %s", t.FullName())
	})
}

func (r *productRun) truncate(s productStep) stepOutcome {
	return r.onTable(s, anyTable, func(t *model.Table) stepOutcome {
		t.Truncate(r.next())
		return r.ddl(model.Accept, "TRUNCATE %s", t.FullName())
	})
}

// addOrDrop adds a column, or drops it if the table has it. No column of a table with a materialized view is dropped.
func (r *productRun) addOrDrop(t *model.Table, column, kind string) stepOutcome {
	switch {
	case !t.HasColumn(column):
		if t.Columns = append(t.Columns, column); column == "u" {
			t.TypeColumn = r.next()
		}
		return r.ddl(model.Accept, "ALTER TABLE %s ADD %s %s", t.FullName(), column, kind)
	case t.Has[model.MaterializedView]:
		return r.ddl(model.Refuse, "ALTER TABLE %s DROP %s", t.FullName(), column)
	}
	t.Columns = slices.DeleteFunc(t.Columns, func(name string) bool { return name == column })
	t.Rows.DropColumn(column)
	if c := r.logs[t]; c != nil {
		for i := range c.moments {
			c.moments[i].rows.DropColumn(column)
		}
	}
	t.Has[model.Mask] = t.Has[model.Mask] && column != "u"
	if old := r.fault.diskDB.Table(t.Keyspace, t.Name); old != nil {
		old.Rows.DropColumn(column)
	}
	return r.ddl(model.Accept, "ALTER TABLE %s DROP %s", t.FullName(), column)
}

func (r *productRun) toggleColumn(s productStep) stepOutcome {
	return r.onTable(s, plainTable, func(t *model.Table) stepOutcome {
		if s.is("static") {
			return r.addOrDrop(t, model.StaticColumn, "int STATIC")
		}
		return r.addOrDrop(t, "x", "int")
	})
}

// readdColumn drops a column USING TIMESTAMP and adds it again. The only cell that is old enough to be dropped is one
// that it writes first, so the model doesn't change: that cell must never show, and all others must stay.
func (r *productRun) readdColumn(s productStep) stepOutcome {
	const old = 100 // below all other timestamps
	return r.onTable(s, plainTable, func(t *model.Table) stepOutcome {
		column, kind, where := "x", "int", whereKey(t, keyOf(s))
		if s.is("static") {
			column, kind, where = model.StaticColumn, "int STATIC", fmt.Sprint("WHERE p = ", s.number("p"))
		}
		if t.Has[model.MaterializedView] {
			return stepSkipped
		}
		if !t.HasColumn(column) {
			r.addOrDrop(t, column, kind)
		}
		cql := fmt.Sprintf("UPDATE %s USING TIMESTAMP %d SET %s = %d %s", t.FullName(), old, column, r.next(), where)
		r.insist(r.coordinator(s), t, history.Statement{CQL: cql, Level: r.level(t)})
		r.ddl(model.Accept, "ALTER TABLE %s DROP %s USING TIMESTAMP %d", t.FullName(), column, old)
		r.sleep(time.Duration(s.number("seconds")) * time.Second)
		return r.ddl(model.Accept, "ALTER TABLE %s ADD %s %s", t.FullName(), column, kind)
	})
}

func (r *productRun) renameColumn(s productStep) stepOutcome {
	return r.onTable(s, anyTable, func(t *model.Table) stepOutcome {
		name, verdict := map[string]string{"c": "d", "d": "c"}[t.Clustering], model.Accept
		if t.Has[model.MaterializedView] {
			verdict = model.Either
		}
		outcome := r.ddl(verdict, "ALTER TABLE %s RENAME %s TO %s", t.FullName(), t.Clustering, name)
		if outcome == stepRan {
			t.Clustering = name
		}
		return outcome
	})
}

func (r *productRun) setGrace(t *model.Table, seconds int, more string) stepOutcome {
	outcome := r.ddl(model.Accept, "ALTER TABLE %s WITH gc_grace_seconds = %d%s", t.FullName(), seconds, more)
	t.Rows.Age(time.Now())
	t.Rows.Grace = time.Duration(seconds) * time.Second
	return outcome
}

func (r *productRun) tableOptions(s productStep) stepOutcome {
	return r.onTable(s, anyTable, func(t *model.Table) stepOutcome {
		return r.setGrace(t, s.number("grace"), fmt.Sprintf(" AND compression = {'class': '%sCompressor'}", s.text("compression")))
	})
}

// toggle makes something, or drops it if it exists.
func (r *productRun) toggle(exists map[string]bool, name, create, drop string) stepOutcome {
	if exists[name] = !exists[name]; exists[name] {
		return r.ddl(model.Accept, "%s", create)
	}
	return r.ddl(model.Accept, "%s", drop)
}

func (r *productRun) toggleIndex(s productStep) stepOutcome {
	return r.onTable(s, plainTable, func(t *model.Table) stepOutcome {
		return r.toggle(t.Has, model.Index, fmt.Sprintf("CREATE INDEX %s_v ON %s (v)", t.Name, t.FullName()), "DROP INDEX "+t.FullName()+"_v")
	})
}

// toggleGlobalIndex may leave the index to be built once a fault has healed. Queries don't wait for that.
func (r *productRun) toggleGlobalIndex(s productStep) stepOutcome {
	return r.onTable(s, plainTable, func(t *model.Table) stepOutcome {
		create := fmt.Sprintf("CREATE INDEX %s_g ON %s (v) USING 'global'", t.Name, t.FullName())
		if t.Everywhere {
			return r.ddl(model.Refuse, "%s", create)
		}
		return r.toggle(t.Has, model.GlobalIndex, create, "DROP INDEX "+t.FullName()+"_g")
	})
}

func (r *productRun) toggleMaterializedView(s productStep) stepOutcome {
	return r.onTable(s, plainTable, func(t *model.Table) stepOutcome {
		const create = "CREATE MATERIALIZED VIEW %s_by_v AS SELECT p, %s, v FROM %[1]s " +
			"WHERE p IS NOT NULL AND %[2]s IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, p, %[2]s)"
		if t.Everywhere || t.Ordered != "" {
			return r.ddl(model.Refuse, create, t.FullName(), t.Clustering)
		}
		r.toggle(t.Has, model.MaterializedView, fmt.Sprintf(create, t.FullName(), t.Clustering), "DROP MATERIALIZED VIEW "+t.FullName()+"_by_v")
		if t.Has[model.MaterializedView] {
			r.ddl(model.Accept, "ALTER MATERIALIZED VIEW %s_by_v WITH comment = 'by value'", t.FullName())
		}
		return stepRan
	})
}

func (r *productRun) toggleSQLView(s productStep) stepOutcome {
	return r.onTable(s, anyTable, func(t *model.Table) stepOutcome {
		create := fmt.Sprintf("CREATE VIEW %s_sizes AS SELECT p, count(*) AS size FROM %[1]s GROUP BY p", t.FullName())
		return r.toggle(r.db[t.Keyspace].SQLViews, t.Name, create, "DROP VIEW "+t.FullName()+"_sizes")
	})
}

func (r *productRun) toggleCheck(s productStep) stepOutcome {
	return r.onTable(s, plainTable, func(t *model.Table) stepOutcome {
		alter := "ALTER TABLE " + t.FullName() + " ALTER v "
		return r.toggle(t.Has, model.Check, alter+"CHECK v >= 0", alter+"DROP CHECK")
	})
}

// toggleRole makes two roles with a grant each and a service level, or drops them.
func (r *productRun) toggleRole(productStep) stepOutcome {
	statements := []string{
		"CREATE ROLE readers", "CREATE ROLE ann", "ALTER ROLE ann WITH LOGIN = true",
		"GRANT readers TO ann", "GRANT SELECT ON ALL KEYSPACES TO readers",
		"CREATE SERVICE LEVEL slow WITH timeout = 1m", "ALTER SERVICE LEVEL slow WITH shares = 100 AND allow_scans = false",
		"ATTACH SERVICE LEVEL slow TO readers",
	}
	if r.role = !r.role; !r.role {
		statements = []string{
			"DETACH SERVICE LEVEL FROM readers", "DROP SERVICE LEVEL slow",
			"REVOKE readers FROM ann", "REVOKE SELECT ON ALL KEYSPACES FROM readers", "DROP ROLE ann", "DROP ROLE readers",
		}
	}
	for _, cql := range statements {
		r.ddl(model.Accept, "%s", cql)
	}
	return stepRan
}

// needType creates the keyspace's type unless it exists.
func (r *productRun) needType(k *model.Keyspace) {
	if len(k.Type.Fields) == 0 {
		r.ddl(model.Accept, "CREATE TYPE %s.pt (f int)", k.Name)
		k.Type = model.Type{Fields: []string{"f"}}
	}
}

func (r *productRun) toggleTypeColumn(s productStep) stepOutcome {
	return r.onTable(s, plainTable, func(t *model.Table) stepOutcome {
		r.needType(r.db[t.Keyspace])
		return r.addOrDrop(t, "u", "frozen<pt>")
	})
}

func (r *productRun) toggleJSONColumn(s productStep) stepOutcome {
	return r.onTable(s, plainTable, func(t *model.Table) stepOutcome { return r.addOrDrop(t, model.JSONColumn, "json") })
}

// toggleMask masks column u with a literal of its type.
func (r *productRun) toggleMask(s productStep) stepOutcome {
	return r.onTable(s, plainTable, func(t *model.Table) stepOutcome {
		if r.needType(r.db[t.Keyspace]); !t.HasColumn("u") {
			r.addOrDrop(t, "u", "frozen<pt>")
		}
		alter := "ALTER TABLE " + t.FullName() + " ALTER u "
		return r.toggle(t.Has, model.Mask, alter+"MASKED WITH mask_replace("+r.literal(t, "u", 0)+")", alter+"DROP MASKED")
	})
}

// toggleAggregate makes a function, and an aggregate whose INITCOND is a literal of the type; or drops both.
func (r *productRun) toggleAggregate(s productStep) stepOutcome {
	k := r.chooseKeyspace(s)
	if k == nil {
		return stepSkipped
	}
	if k.Aggregate = !k.Aggregate; !k.Aggregate {
		r.ddl(model.Accept, "DROP AGGREGATE %s.kept", k.Name)
		r.ddl(model.Accept, "DROP FUNCTION %s.either", k.Name)
		return r.ddl(model.Accept, "DROP FUNCTION %s.keep", k.Name)
	}
	r.needType(k)
	r.ddl(model.Accept, "CREATE FUNCTION %s.keep(state pt, v int) CALLED ON NULL INPUT RETURNS pt LANGUAGE javascript AS 'return state'", k.Name)
	r.ddl(model.Accept, "CREATE FUNCTION %s.either(a pt, b pt) CALLED ON NULL INPUT RETURNS pt LANGUAGE javascript AS 'return a'", k.Name)
	return r.ddl(model.Accept, "CREATE AGGREGATE %s.kept(int) SFUNC keep STYPE pt COMBINEFUNC either INITCOND {%s: 0}", k.Name, k.Type.Fields[0])
}

func (r *productRun) alterType(s productStep) stepOutcome {
	k := r.chooseKeyspace(s)
	if k == nil {
		return stepSkipped
	}
	r.needType(k)
	field := fmt.Sprint("f", r.next())
	switch s.text("op") {
	case "add":
		k.Type.Fields = append(k.Type.Fields, field)
		return r.ddl(model.Accept, "ALTER TYPE %s.pt ADD %s int", k.Name, field)
	case "rename":
		field, k.Type.Fields[0] = k.Type.Fields[0], field
		return r.ddl(model.Accept, "ALTER TYPE %s.pt RENAME %s TO %s", k.Name, field, k.Type.Fields[0])
	}
	used := k.Aggregate
	for _, t := range k.Tables {
		used = used || t.HasColumn("u")
	}
	if used {
		return r.ddl(model.Refuse, "DROP TYPE %s.pt", k.Name)
	}
	k.Type = model.Type{}
	return r.ddl(model.Accept, "DROP TYPE %s.pt", k.Name)
}
