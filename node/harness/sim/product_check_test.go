package sim

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

func (r *productRun) checkStep(s productStep) stepOutcome {
	r.deliverHints()
	r.checkAll(r.coordinator(s))
	return stepRan
}

// finalCheck reads through every node before anything is repaired, because a repair would hide a lost copy. Then a
// repair has to make the replicas equal, without changing what a query returns.
func (r *productRun) finalCheck() {
	r.checkApp(r.usable()[0])
	r.deliverHints()
	r.settle()
	for _, i := range r.usable() {
		for _, t := range r.db.Tables() {
			r.checkRows(i, t)
			r.checkKeyOrder(i, t)
		}
		r.checkSeries(i)
	}
	for _, t := range r.db.Tables() {
		r.checkChangeLog(r.usable()[0], t)
	}
	r.repairAll()
	r.renewLogs()
	via := r.usable()[len(r.usable())-1]
	r.checkAll(via)
	for _, t := range r.db.Tables() {
		r.rereadLog(via, t)
	}
	for _, t := range append(r.db.Tables(), r.seriesTables()...) {
		r.await("replicas differ", retryBound, func() string { // while a TTL or a purge takes effect, they may
			if progress := r.repair(via, t, "?verify=true"); progress.Rows > 0 {
				return fmt.Sprintf("%s after a repair: %+v", t.FullName(), progress.Differences)
			}
			return ""
		})
	}
}

func (r *productRun) checkAll(via int) {
	r.checkHorizons()
	r.checkKeyspaces(via)
	r.checkSchema(via)
	for _, t := range r.db.Tables() {
		r.checkDefinition(via, t)
		r.checkRows(via, t)
		r.checkDerived(via, t)
		r.checkChangeLog(via, t)
		r.checkKeyOrder(via, t)
	}
	r.checkSeries(via)
}

// checkKeyspaces compares the names and the replication of the keyspaces with the model.
func (r *productRun) checkKeyspaces(via int) {
	got, want := r.replications(via), map[string]model.Replication{}
	maps.DeleteFunc(got, func(name string, _ model.Replication) bool {
		return strings.HasPrefix(name, "system") || strings.HasPrefix(name, "nodedb_") ||
			slices.Contains([]string{appSchema, appDatabase, keysKeyspace}, name)
	})
	for name, k := range r.db {
		want[name] = k.Replication
	}
	if !maps.EqualFunc(got, want, maps.Equal) {
		r.failf("wrong schema", "the keyspaces through node %d are %v, want %v", via, got, want)
	}
}

// checkDefinition compares what only DESCRIBE shows of a table with the model.
func (r *productRun) checkDefinition(via int, t *model.Table) {
	text := strings.ReplaceAll(r.local(via, "DESCRIBE TABLE "+t.FullName())[0], "''", "'")
	for clause, want := range map[string]bool{
		"ordered = ": t.Ordered != "",
		lookupOption: t.Everywhere, " CHECK ": t.Has[model.Check], "z int static": t.HasColumn(model.StaticColumn),
	} {
		if strings.Contains(text, clause) != want {
			r.failf("wrong schema", "%s through node %d: want %q to be there: %t. It is %s", t.FullName(), via, clause, want, text)
		}
	}
}

// checkSchema compares system_schema and the roles with the model.
func (r *productRun) checkSchema(via int) {
	queries := [][2]string{
		{"table", "table_name, gc_grace_seconds FROM system_schema.tables"},
		{"column", "table_name, column_name FROM system_schema.columns"},
		{"mask", "table_name, column_name FROM system_schema.column_masks"},
		{"index", "index_name FROM system_schema.indexes"},
		{"view", "view_name FROM system_schema.views"},
		{"type", "type_name, field_names FROM system_schema.types"},
		{"function", "function_name FROM system_schema.functions"},
		{"aggregate", "aggregate_name FROM system_schema.aggregates"},
	}
	plain := strings.NewReplacer("|", " ", "'", "", ",", "")
	for _, k := range r.db.Keyspaces() {
		var got []string
		for _, q := range queries {
			for _, row := range r.local(via, fmt.Sprintf("SELECT %s WHERE keyspace_name = '%s'", q[1], k.Name)) {
				if strings.Contains(row, seriesMark) || strings.Contains(row, "_scylla_cdc_log|") {
					continue
				}
				if q[0] == "view" || !strings.Contains(row, "_by_v|") { // a view's columns are its table's
					got = append(got, q[0]+" "+plain.Replace(row))
				}
			}
		}
		if slices.Sort(got); !slices.Equal(got, k.Describe()) {
			r.failf("wrong schema", "%s through node %d has %q, want %q", k.Name, via, got, k.Describe())
		}
	}
	roles := r.local(via, "LIST ROLES")
	if len(roles) != map[bool]int{true: 2}[r.role] || r.role && len(r.local(via, "LIST ALL PERMISSIONS OF ann")) != 1 {
		r.failf("wrong schema", "the roles through node %d are %q", via, roles)
	}
	if levels := r.local(via, "LIST ALL ATTACHED SERVICE LEVELS"); len(levels) != len(roles)/2 {
		r.failf("wrong schema", "the attached service levels through node %d are %q", via, levels)
	}
}

var numberPattern = regexp.MustCompile(`-?\d+(\.0)?`)

func numbersIn(text string) (numbers []int) {
	for _, digits := range numberPattern.FindAllString(text, -1) {
		n, _ := strconv.Atoi(strings.TrimSuffix(digits, ".0")) // the pattern matched
		numbers = append(numbers, n)
	}
	return numbers
}

// query runs a query that has to succeed. It also returns what the model allows for the time in which it ran.
func (r *productRun) query(via int, t *model.Table, cql string) ([]string, model.View) {
	level := r.level(t)
	begun := time.Now()
	rows := r.insist(via, t, history.Statement{CQL: cql, Level: level})
	return rows, r.viewSince(t, begun)
}

// viewSince returns what a query may have seen that began at some time and has just ended.
func (r *productRun) viewSince(t *model.Table, begun time.Time) model.View {
	ended := time.Now()
	if ahead := r.nodes.started.Add(clockLead); ahead.After(ended) {
		ended = ahead
	}
	return t.Read(begun, ended)
}

// checkRows compares all cells of a table with the model.
func (r *productRun) checkRows(via int, t *model.Table) { r.checkRowsBy("", via, t) }

// checkRowsBy is checkRows with a prefix for the query, such as chooseSQL. It returns the rows.
func (r *productRun) checkRowsBy(prefix string, via int, t *model.Table) []string {
	rows, view := r.query(via, t, prefix+r.selectAll(t))
	r.compareRows(fmt.Sprintf("%s through node %d", t.FullName(), via), t, rows, view)
	return rows
}

// selectAll returns the query whose rows compareRows reads.
func (r *productRun) selectAll(t *model.Table) string {
	selected := append([]string{"p", t.Clustering}, t.Columns...)
	if i := slices.Index(selected, "u"); i >= 0 {
		selected[i] = "u." + r.db[t.Keyspace].Type.Fields[0]
	}
	return fmt.Sprintf("SELECT %s FROM %s", strings.Join(selected, ", "), t.FullName())
}

func (r *productRun) compareRows(what string, t *model.Table, rows []string, view model.View) {
	got := map[model.Key]model.Row{}
	statics := map[int][]int{} // by partition, the value that each of its rows shows
	for _, line := range rows {
		fields := strings.Split(line, "|")
		k := model.Key{P: numbersIn(fields[0])[0], C: append(numbersIn(fields[1]), model.Static)[0]}
		if k.C != model.Static && fields[1] != t.Written(k.C) {
			r.failf("wrong data", "%s shows the key %s as %s", what, t.Written(k.C), fields[1])
		}
		row, unique := parseCells(t.Columns, fields[2:])
		if value, ok := row[columnZ]; ok {
			statics[k.P] = append(statics[k.P], value)
		} else {
			statics[k.P] = append(statics[k.P], model.Null)
		}
		delete(row, columnZ)
		if got[k] != nil || !unique {
			r.failf("wrong data", "%s has a row or a list element twice: %s", what, line)
		}
		got[k] = row
	}
	if differences := view.Differences(got, statics); len(differences) > 0 {
		r.failf("wrong data", "%s: %s", what, strings.Join(differences, "; "))
	}
}

// parseCells reads the values of a row's columns. unique is false if a collection has an element twice.
func parseCells(columns, fields []string) (row model.Row, unique bool) {
	row = model.Row{}
	count := 0
	for i, column := range columns {
		numbers := numbersIn(fields[i])
		for j := 0; j < len(numbers); j++ {
			cell := model.Cell{Column: column}
			switch column {
			case "s", "l":
				cell.Element = numbers[j]
			case "m":
				cell.Element = numbers[j]
				j++
			}
			row[cell] = numbers[j]
			count++
		}
	}
	return row, count == len(row)
}

// checkDerived compares a table's index, its materialized view, SQL and its SQL view with the model.
func (r *productRun) checkDerived(via int, t *model.Table) {
	name, c := t.FullName(), t.Clustering
	if t.Kind == model.Plain {
		r.checkValues(via, t, fmt.Sprintf("SELECT a.p, a.%s, b.v FROM %s a JOIN %[2]s b ON a.p = b.p AND a.%[1]s = b.%[1]s "+
			"WHERE b.v IS NOT NULL ALLOW FILTERING", c, name), model.Null)
		r.checkShuffles(via, t)
		r.checkPaging(via, t)
		r.checkPartitionFilter(via, t)
		// Without an index, CQL refuses this query for lack of ALLOW FILTERING.
		r.checkValues(via, t, chooseSQL+fmt.Sprintf("SELECT p, %s, v FROM %s WHERE v > 0", c, name), 0)
		r.checkValues(via, t, fmt.Sprintf("SELECT a.p, b.%s, b.v FROM (SELECT DISTINCT p FROM %s) a, "+
			"LATERAL (SELECT %[1]s, v FROM %[2]s r WHERE r.p = a.p AND v IS NOT NULL) b", c, name), model.Null)
		// The nearest row is the row itself.
		r.checkValues(via, t, fmt.Sprintf("SELECT a.p, a.%s, last(b.v, b.%[1]s) FROM %s a ASOF JOIN %[2]s b USING (p, %[1]s) "+
			"WHERE b.v IS NOT NULL GROUP BY 1, 2", c, name), model.Null)
		// HAVING keeps the subtotals of the partitions.
		r.checkSizes(via, t, fmt.Sprintf("SELECT p, count(*) FROM %s GROUP BY ROLLUP (p, %s) "+
			"HAVING grouping(p, %[2]s) = 1", name, c))
	}
	if t.Has[model.MaterializedView] {
		r.checkValues(via, t, fmt.Sprintf("SELECT p, %s, v FROM %s_by_v", c, name), model.Null)
	}
	if t.Has[model.VectorIndex] {
		r.checkNearest(via, t)
	}
	if t.Has[model.Index] {
		r.checkValues(via, t,
			fmt.Sprintf("SELECT p, %s, v FROM %s WHERE v > 0 ALLOW FILTERING USING TIMEOUT 1m", c, name), 0)
		r.checkIndexLookups(via, t)
	}
	if t.Has[model.GlobalIndex] {
		r.checkGlobalLookups(via, t)
	}
	r.checkSizes(via, t, fmt.Sprintf("SELECT t.p, count(*) FROM %s t GROUP BY t.p", name))
	if r.db[t.Keyspace].Aggregate {
		r.checkAggregate(via, t)
	}
	if r.db[t.Keyspace].SQLViews[t.Name] {
		r.checkSizes(via, t, fmt.Sprintf("SELECT p, size FROM %s_sizes", name))
	}
}

// checkValues runs a query for p, c and v of all rows whose v is above a value.
func (r *productRun) checkValues(via int, t *model.Table, cql string, above int) {
	r.checkSelection(via, t, cql, func(v int) bool { return v > above })
}

// checkPartitionFilter filters a partition by the value of its first row.
func (r *productRun) checkPartitionFilter(via int, t *model.Table) {
	stored := t.Read(time.Now(), time.Now())
	for _, k := range stored.Keys() {
		if row, _ := stored.Row(k); row[columnV] != 0 {
			cql := fmt.Sprintf("SELECT p, %s, v FROM %s WHERE p = %d AND v = %d ALLOW FILTERING", t.Clustering, t.FullName(), k.P, row[columnV])
			rows, view := r.query(via, t, cql)
			view = maps.Clone(view)
			maps.DeleteFunc(view, func(other model.Key, _ map[model.Cell][]int) bool { return other.P != k.P })
			r.compareSelection(via, cql, rows, view, func(v int) bool { return v == row[columnV] })
			return
		}
	}
}

// checkIndexLookups looks up the value of a few rows.
func (r *productRun) checkIndexLookups(via int, t *model.Table) {
	view := t.Read(time.Now(), time.Now())
	for i, k := range view.Keys() {
		if row, _ := view.Row(k); i%3 == 0 && row[columnV] != 0 {
			cql := fmt.Sprintf("SELECT p, %s, v FROM %s WHERE v = %d", t.Clustering, t.FullName(), row[columnV])
			r.checkSelection(via, t, cql, func(v int) bool { return v == row[columnV] })
		}
	}
}

// checkGlobalLookups looks up all values that rows may have, in CQL and in SQL.
func (r *productRun) checkGlobalLookups(via int, t *model.Table) {
	values := []int{-7} // which no row has
	for _, cells := range t.Read(time.Now(), time.Now()) {
		values = append(values, cells[columnV]...)
	}
	slices.Sort(values)
	values = slices.DeleteFunc(slices.Compact(values), func(v int) bool { return v == model.Null })
	list := strings.ReplaceAll(strings.Trim(fmt.Sprint(values), "[]"), " ", ", ")
	for _, language := range []string{"", chooseSQL} {
		cql := fmt.Sprintf("%sSELECT p, %s, v FROM %s WHERE v IN (%s)", language, t.Clustering, t.FullName(), list)
		r.checkSelection(via, t, cql, func(v int) bool { return slices.Contains(values, v) })
	}
}

// checkSelection runs a query for p, c and v of the rows whose v matches.
func (r *productRun) checkSelection(via int, t *model.Table, cql string, matches func(v int) bool) {
	rows, view := r.query(via, t, cql)
	r.compareSelection(via, cql, rows, view, matches)
}

func (r *productRun) compareSelection(via int, cql string, rows []string, view model.View, matches func(v int) bool) {
	got := map[model.Key]int{}
	for _, line := range rows {
		numbers := numbersIn(line)
		k := model.Key{P: numbers[0], C: numbers[1]}
		if _, twice := got[k]; twice || len(numbers) < 3 || !matches(numbers[2]) || !slices.Contains(view[k][columnV], numbers[2]) {
			r.failf("wrong query", "%s through node %d returns %s; the model has %v", cql, via, line, view[k])
		}
		got[k] = numbers[2]
	}
	for _, k := range view.Keys() {
		values := view[k][columnV]
		mayBeLeftOut := len(values) == 0 || slices.ContainsFunc(values, func(v int) bool { return !matches(v) })
		if _, returned := got[k]; !returned && !mayBeLeftOut {
			r.failf("wrong query", "%s through node %d lacks row %v with v = %v", cql, via, k, values)
		}
	}
}

// checkSizes runs a query for the number of rows in each partition.
func (r *productRun) checkSizes(via int, t *model.Table, cql string) {
	rows, view := r.query(via, t, cql)
	got := map[int]int{}
	for _, line := range rows {
		got[numbersIn(line)[0]] += numbersIn(line)[1]
	}
	for p := range productPartitions {
		if least, most := view.Size(p); got[p] < least || got[p] > most {
			r.failf("wrong query", "%s through node %d counts %d rows in partition %d, want %d to %d", cql, via, got[p], p, least, most)
		}
	}
}

// checkAggregate calls the keyspace's aggregate, and so its function. It returns its INITCOND.
func (r *productRun) checkAggregate(via int, t *model.Table) {
	k := r.db[t.Keyspace]
	for _, language := range []string{"", chooseSQL} { // only SQL calls the combine function
		cql := language + fmt.Sprintf("SELECT %s.kept(p) FROM %s", k.Name, t.FullName())
		rows, _ := r.query(via, t, cql)
		if len(rows) != 1 || !strings.HasPrefix(rows[0], "{"+k.Type.Fields[0]+": 0") {
			r.failf("wrong query", "%s through node %d returns %q, want 0 in the first field of %v", cql, via, rows, k.Type.Fields)
		}
	}
}

// checkHorizons fails if a table is closed up to a time that has not come yet.
func (r *productRun) checkHorizons() {
	st := r.metadata(r.usable()[0])
	for _, k := range st.Catalog.Keyspaces {
		for t := range k.Tables.All() {
			if closed := st.Horizons.Of(t.Storage).Closed; closed > time.Now().Add(clockLead).UnixMicro() {
				r.failf("horizon", "the horizon of %s.%s is in the future, at %v", k.Name, t.Name, time.UnixMicro(closed).UTC())
			}
		}
	}
}
