package conformance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// features are the kinds of statements that a run has to draw with success.
var features = []string{
	"write", "index", "view", "mask", "altered type", "dropped column",
	"query", "filter query", "vector search", "view query", "view against table", "masked query", "SQL", "SQL equality",
}

// extremes are values at the limits of their types, and equal values with different bytes.
var extremes = map[string][]string{
	"int":       {"-2147483648", "blob_as_int(0x)"},
	"bigint":    {"9223372036854775807", "-9223372036854775808"},
	"smallint":  {"32767", "-32768"},
	"tinyint":   {"127", "-128"},
	"float":     {"-0.0", "NaN", "blob_as_float(0xffc00001)", "Infinity", "1e-45"},
	"double":    {"-0.0", "NaN", "blob_as_double(0xfff8000000000001)", "-Infinity", "1.7976931348623157e308"},
	"decimal":   {"0.00", "1.100", "1E+2", "100", "92233720368547758.08", "1e-40"},
	"varint":    {"blob_as_varint(0x000080)", "blob_as_varint(0x0000)", "-9223372036854775809"},
	"boolean":   {"blob_as_boolean(0x02)"},
	"text":      {"'" + strings.Repeat("x", 300) + "a'", "'" + strings.Repeat("x", 300) + "b'", "'A'"},
	"blob":      {"0x00", "0xff", "0x00ff"},
	"timestamp": {"9223372036854775807", "-9223372036854775808"},
	"timeuuid":  {"6ba7b810-9dad-11d1-00b4-00c04fd430c8"},
	"duration":  {"30d", "51h"},
	"vector<float, 2>": {
		"[NaN, 0]", "[Infinity, 1]", "[0, 0]", "[1e30, -1e30]", "[1e-30, 0]", "[1e-10, 0]", "[2e-10, 0]", "[1e10, 1]", "[2, 4]",
	},
}

// nested are types whose equal values differ inside. Each table gets one or two such columns.
var nested = []column{
	{kind: "frozen<list<decimal>>", literals: []string{"[1.0]", "[1.00]", "[1, 2]", "[1.0, 2.0]", "[]"}},
	{kind: "tuple<decimal, double>", literals: []string{"(1.0, 0.0)", "(1.00, 0.0)", "(1, -0.0)", "(1, NaN)", "(1.0, null)", "(1, null)"}},
	{kind: "set<decimal>", literals: []string{"{1.0}", "{1.00}", "{1, 2}", "{2.0, 1.0}"}},
	{kind: "map<text, decimal>", literals: []string{"{'a': 1.0}", "{'a': 1.00}", "{'a': 2}"}},
	{kind: "frozen<u>", literals: pool["frozen<u>"]},
	{kind: "vector<float, 2>", literals: pool["vector<float, 2>"]},
	{kind: "decimal", literals: []string{"1.10", "2.50"}},
	{kind: "text", literals: pool["text"]},
}

// richWorld is a world whose table also has indexes, a view, masks, an altered type and extreme values.
type richWorld struct {
	*world
	view     *world // the view as a table; nil: there is none
	masked   bool
	indexed  []column
	searched []column // vectors with an index
	pending  []trial
	asked    []trial
}

func newRichWorld(seed uint64) *richWorld {
	return &richWorld{world: &world{Rand: rand.New(rand.NewPCG(seed, 40)), now: epoch}}
}

func (w *richWorld) of(list []column) column { return list[w.IntN(len(list))] }

// createRich is create, with more columns and values.
func (w *richWorld) createRich() string {
	create := w.create()
	for range 2 {
		c := w.of(nested)
		w.made++
		c.name = fmt.Sprintf("v%d", w.made)
		w.regular = append(w.regular, c)
		create = strings.Replace(create, "PRIMARY KEY", c.name+" "+c.kind+", PRIMARY KEY", 1)
	}
	for _, list := range [][]column{w.partition, w.clustering} {
		for i, c := range list {
			if more := extremes[c.kind]; more != nil {
				list[i].literals = append(slices.Clone(c.literals), w.one(more...))
			}
		}
	}
	for _, list := range [][]column{w.static, w.regular} {
		for i, c := range list {
			if !w.odds(4) {
				list[i].literals = slices.Concat(c.literals, extremes[c.kind])
			}
		}
	}
	return create
}

// trial makes the next statement.
func (w *richWorld) trial() trial {
	w.values, w.options, w.prepared = nil, nil, false
	var s trial
	switch n := w.IntN(100); {
	case len(w.pending) > 0:
		s, w.pending = w.pending[0], w.pending[1:]
	case n < 3:
		s = w.change()
	case n < 38:
		s = w.write()
	case n < 46 && len(w.asked) > 0: // caches answer only what was asked before
		s = w.asked[len(w.asked)-1-w.IntN(min(len(w.asked), 20))]
		w.values, w.prepared = s.Values, s.Values != nil
	default:
		s = w.read()
		if w.prepared {
			s.Values = append([]string{}, w.values...)
		}
		w.asked = append(w.asked, s)
	}
	if w.prepared {
		s.Values = append([]string{}, w.values...)
	}
	if strings.HasPrefix(s.Statement, "SELECT") && w.odds(3) {
		w.options = append(w.options, "page="+w.one("1", "2", "3", "10"))
	}
	if w.expires {
		w.now += w.IntN(2)
		w.options = append(w.options, fmt.Sprintf("now=%d", w.now))
	}
	s.Options = strings.Join(w.options, " ")
	return s
}

func statement(feature, format string, args ...any) trial {
	return trial{Step: Step{Statement: fmt.Sprintf(format, args...)}, feature: feature}
}

func (w *richWorld) write() trial {
	w.prepared = w.odds(4)
	switch n := w.IntN(20); {
	case n < 12:
		return statement("write", "%s", w.insert(anywhere))
	case n < 17:
		return statement("write", "%s", w.update(anywhere))
	case n < 19:
		return statement("write", "%s", w.delete(anywhere))
	}
	return statement("write", "%s", w.batch())
}

// change alters the schema.
func (w *richWorld) change() trial {
	switch n := w.IntN(30); {
	case n < 2:
		w.made++
		return statement("altered type", "ALTER TYPE u ADD f%d int", w.made)
	case n < 3:
		w.masked = true
		return statement("mask", "ALTER TABLE t ALTER %s MASKED WITH %s", w.pick().name, w.one("DEFAULT", "mask_null()"))
	case n < 7 && w.view == nil: // a table with a view keeps its columns
		c := w.of(w.regular)
		w.pending = append(w.pending, statement("added column", "ALTER TABLE t ADD %s %s", c.name, c.kind))
		return statement("dropped column", "ALTER TABLE t DROP %s", c.name)
	case n < 9 && w.view == nil:
		return w.createView()
	case n < 12 && len(w.clustering) > 0:
		return w.createIndex(w.clustering[0])
	case n < 15:
		return w.createIndex(w.of(w.key()))
	}
	return w.createIndex(w.of(slices.Concat(w.static, w.regular)))
}

func (w *richWorld) createIndex(c column) trial {
	on, using := c.name, w.one("", " USING 'sai'", " USING 'sai'")
	switch {
	case strings.HasPrefix(c.kind, "vector"):
		w.searched = append(w.searched, c)
		using = " USING 'sai' WITH OPTIONS = {'similarity_function': '" + w.one("cosine", "euclidean", "dot_product") + "'" +
			w.one("", ", 'exact_rows': '0'", ", 'exact_rows': '0'") + "}"
	case strings.HasPrefix(c.kind, "map"):
		on = w.one("keys", "values", "entries") + "(" + on + ")"
	case strings.HasPrefix(c.kind, "frozen<") && c.kind != "frozen<u>":
		on = "full(" + on + ")"
	case c.kind == "text" && w.odds(3):
		using = w.one(" USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}", " USING 'SASIIndex'")
	}
	w.indexed = append(w.indexed, c)
	custom := ""
	if using != "" {
		custom = "CUSTOM "
	}
	return statement("index", "CREATE %sINDEX ON t (%s)%s", custom, on, using)
}

// createView adds a regular column to the table's key: to the partition key, or before the clustering columns.
func (w *richWorld) createView() trial {
	i := slices.IndexFunc(w.regular, func(c column) bool { return slices.Contains(keyTypes, c.kind) })
	if i < 0 {
		return w.createIndex(w.pick())
	}
	v := &world{Rand: w.Rand, partition: w.partition, clustering: w.clustering, regular: slices.Delete(slices.Clone(w.regular), i, i+1)}
	if w.odds(2) {
		v.partition = slices.Concat(w.regular[i:i+1], w.partition)
	} else {
		v.clustering = slices.Concat(w.regular[i:i+1], w.clustering)
	}
	v.order = slices.Repeat([]string{"ASC"}, len(v.clustering))
	w.view = v
	key := "(" + names(v.partition) + ")"
	if len(v.clustering) > 0 {
		key += ", " + names(v.clustering)
	}
	return statement("view", "CREATE MATERIALIZED VIEW mv AS SELECT %s FROM t WHERE %s PRIMARY KEY (%s)", names(v.all()), notNull(v.key()), key)
}

func notNull(list []column) string {
	return strings.ReplaceAll(names(list), ",", " IS NOT NULL AND") + " IS NOT NULL"
}

// read makes a query of CQL or SQL.
func (w *richWorld) read() trial {
	switch n := w.IntN(20); {
	case n < 6:
		return w.sqlQuery()
	case n < 8 && w.view != nil:
		return w.viewQuery()
	case n < 10 && len(w.searched) > 0:
		c := w.of(w.searched)
		toward := w.one(slices.Concat(c.literals, extremes[c.kind])...)
		if other := w.of(w.regular); w.odds(3) && slices.Contains(keyTypes, other.kind) {
			return statement("vector search", "SELECT * FROM t WHERE %s >= %s ORDER BY %s ANN OF %s LIMIT 1 ALLOW FILTERING",
				other.name, w.one(other.literals...), c.name, toward)
		}
		return statement("vector search", "SELECT * FROM t ORDER BY %s ANN OF %s LIMIT %d", c.name, toward, 1+w.IntN(3))
	}
	w.prepared = w.odds(4)
	what := w.one("*", "count(*)", w.of(w.regular).name, names(w.regular))
	switch n := w.IntN(10); {
	case n < 4:
		return w.filterQuery(what)
	case n < 5:
		return statement("query", "SELECT %s FROM t WHERE %s", what, strings.Join(w.equalities(w.key(), 20), " AND "))
	case n < 6 && len(w.clustering) > 0: // no filter is left: replicas count, pick and limit what an index finds
		c := w.clustering[0]
		where := c.name + w.one(" = ", " = ", " >= ", " < ") + w.literal(c)
		return statement("query", "SELECT %s FROM t WHERE %s%s ALLOW FILTERING", w.one(what, "count(*)"), where, w.limits())
	case n < 7:
		where := w.where()
		return statement("query", "SELECT %s FROM t%s%s%s", what, where, w.limits(), w.filtering(where))
	}
	return statement("query", "%s", w.query())
}

// filterQuery restricts one or two columns, which mostly have an index.
func (w *richWorld) filterQuery(what string) trial {
	var parts []string
	if w.odds(5) {
		parts = w.equalities(w.partition, 4)
	}
	for range 1 + w.IntN(2) {
		c := w.pick()
		if len(w.indexed) > 0 && !w.odds(5) {
			c = w.of(w.indexed)
		}
		switch {
		case c.kind == "text" && w.odds(5):
			parts = append(parts, c.name+" LIKE "+w.one("'a%'", "'x%'", "'a'"))
		case inside[c.kind] == nil && w.odds(2):
			parts = append(parts, c.name+" = "+w.literal(c))
		default:
			parts = append(parts, w.filter(c))
		}
	}
	rest := w.one("", "", " GROUP BY "+names(w.partition))
	if w.odds(2) {
		rest += w.limits()
	}
	return statement("filter query", "SELECT %s FROM t WHERE %s%s ALLOW FILTERING", what, strings.Join(parts, " AND "), rest)
}

// viewQuery asks the view. A view can't be switched off, so some of its answers are compared with the table's.
func (w *richWorld) viewQuery() trial {
	if w.odds(3) {
		s := statement("view against table", "SELECT %s FROM mv x WHERE %s", names(w.view.all()), notNull(w.view.key()))
		s.reference = strings.Replace(s.Statement, " FROM mv", " FROM t", 1)
		s.sql, s.unordered, s.anyForm = true, true, true
		return s
	}
	return statement("view query", "%s", strings.Replace(w.view.query(), " FROM t", " FROM mv", 1))
}
