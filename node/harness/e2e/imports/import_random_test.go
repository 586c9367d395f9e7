package imports

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// randomType is a CQL type and a source of its literals.
type randomType struct {
	cql     string
	literal func() string
	kind    string       // "list", "set", "map" or "udt" if the type is not frozen
	parts   []randomType // the elements, or the fields f0, f1, …
}

var scalarLiterals = [][]string{
	{"ascii", "'abc'", "''", "'z'"},
	{"bigint", "9007199254740993", "-9223372036854775808", "0"},
	{"blob", "0xcafe", "0x00", "0xff00ff", "0x"},
	{"boolean", "true", "false"},
	{"date", "'2024-02-29'", "'1969-12-31'", "'1970-01-01'"},
	{"decimal", "12.50", "-7.25", "1E10"},
	{"double", "2.5", "NaN", "-0.0", "1e300"},
	{"float", "1.1", "Infinity", "-3"},
	{"inet", "'127.0.0.1'", "'::1'", "'10.0.0.200'"},
	{"int", "7", "-2147483648", "0", "300"},
	{"smallint", "300", "-32768", "1"},
	{"text", "'tëxt'", "''", "'it''s'", "'" + strings.Repeat("long ", 40) + "'"},
	{"time", "'12:34:56.789012345'", "'00:00:00'", "'23:59:59'"},
	{"timestamp", "'2024-02-29T12:34:56.789Z'", "-1", "0"},
	{"timeuuid", "6ba7b810-9dad-11d1-80b4-00c04fd430c8", "00000000-0000-1000-8080-808080808080", "f0000000-0001-1000-7f80-808080808080"},
	{"tinyint", "100", "-128", "0"},
	{"uuid", "6ba7b810-9dad-41d1-80b4-00c04fd430c8", "f0000000-0000-4000-8000-000000000000", "6ba7b810-9dad-11d1-80b4-00c04fd430c8"},
	{"varint", "123456789012345678901234567890", "-128", "128"},
	{"duration", "1mo2d3h", "-1d", "5ns"}, // last, because keys can't have it
}

type randomColumn struct {
	randomType
	name   string
	static bool
}

// randomTable makes the schema of one table, and statements that write to it.
type randomTable struct {
	*rand.Rand
	name                          string // with its keyspace
	schema, userTypes             []string
	partition, clustering, values []randomColumn
	counters                      bool
	began                         int64 // µs; explicit timestamps are shortly before it
}

func (g *randomTable) one(of ...string) string { return of[g.IntN(len(of))] }

func joined(n int, separator string, each func(i int) string) string {
	all := make([]string, n)
	for i := range all {
		all[i] = each(i)
	}
	return strings.Join(all, separator)
}

// newType returns a type of at most the given depth. A key type holds no duration.
func (g *randomTable) newType(depth int, key, frozen bool) randomType {
	if depth == 0 || g.IntN(5) < 2 {
		choices := scalarLiterals
		if key {
			choices = choices[:len(choices)-1]
		}
		scalar := choices[g.IntN(len(choices))]
		return randomType{cql: scalar[0], literal: func() string { return g.one(scalar[1:]...) }}
	}
	t := randomType{kind: g.one("list", "set", "map", "udt", "list", "set", "map", "udt", "tuple", "vector")}
	a, b := g.newType(depth-1, key || t.kind == "set" || t.kind == "map", true), g.newType(depth-1, key, true)
	t.parts = []randomType{a, b}
	some := func(each func(int) string) string { return joined(g.IntN(4), ", ", each) }
	element := func(int) string { return a.literal() }
	switch t.kind {
	case "list":
		t.cql, t.literal = "list<"+a.cql+">", func() string { return "[" + some(element) + "]" }
	case "set":
		t.cql, t.literal = "set<"+a.cql+">", func() string { return "{" + some(element) + "}" }
	case "map":
		t.cql = "map<" + a.cql + ", " + b.cql + ">"
		t.literal = func() string { return "{" + some(func(int) string { return a.literal() + ": " + b.literal() }) + "}" }
	case "udt":
		t.cql = fmt.Sprintf("%s_u%d", g.name, len(g.userTypes))
		g.userTypes = append(g.userTypes, t.cql)
		g.schema = append(g.schema, fmt.Sprintf("CREATE TYPE %s (f0 %s, f1 %s)", t.cql, a.cql, b.cql))
		t.literal = func() string {
			return "{f0: " + g.one(a.literal(), a.literal(), "null") + ", f1: " + g.one(b.literal(), "null") + "}"
		}
	case "tuple":
		literal := func() string { return "(" + a.literal() + ", " + g.one(b.literal(), "null") + ")" }
		return randomType{cql: "tuple<" + a.cql + ", " + b.cql + ">", literal: literal}
	case "vector":
		a = g.newType(0, key, true)
		return randomType{cql: "vector<" + a.cql + ", 2>", literal: func() string { return "[" + joined(2, ", ", element) + "]" }}
	}
	if frozen {
		t.cql, t.kind = "frozen<"+t.cql+">", ""
	}
	return t
}

func newRandomTable(keyspace string, seed uint64, began int64) *randomTable {
	g := &randomTable{Rand: rand.New(rand.NewPCG(seed, 41)), name: fmt.Sprintf("%s.t%d", keyspace, seed), began: began}
	g.counters = g.IntN(12) == 0
	var columns, order []string
	for i := range 1 + g.IntN(2) {
		g.partition = append(g.partition, g.keyColumn(fmt.Sprint("p", i)))
	}
	for i := range g.IntN(4) {
		g.clustering = append(g.clustering, g.keyColumn(fmt.Sprint("c", i)))
		order = append(order, fmt.Sprint("c", i, g.one(" ASC", " DESC")))
	}
	n, depth := 1+g.IntN(9), 2
	if g.IntN(20) == 0 {
		n, depth = 80, 1 // rows of 64 columns and more list their columns in another way
	}
	for i := range n {
		c := randomColumn{name: fmt.Sprintf(g.one("a%d", "v%d", `"Z é%d"`), i), static: len(order) > 0 && g.IntN(7) == 0}
		if c.cql = "counter"; !g.counters {
			c.randomType = g.newType(depth, false, g.IntN(3) == 0)
		}
		g.values = append(g.values, c)
	}
	for _, c := range slices.Concat(g.partition, g.clustering, g.values) {
		columns = append(columns, c.definition())
	}
	key := append([]string{"(" + strings.Join(columnNames(g.partition), ", ") + ")"}, columnNames(g.clustering)...)
	with := "compression = " + g.one("{'enabled': false}", "{'class': 'LZ4Compressor'}", "{'class': 'ZstdCompressor'}",
		"{'class': 'SnappyCompressor', 'chunk_length_in_kb': 1}", "{'class': 'DeflateCompressor', 'chunk_length_in_kb': 4}")
	with += " AND compaction = {'class': 'SizeTieredCompactionStrategy', 'enabled': false}"
	if !g.counters && g.IntN(8) == 0 {
		with += " AND default_time_to_live = 300000000"
	}
	if len(order) > 0 {
		with += " AND CLUSTERING ORDER BY (" + strings.Join(order, ", ") + ")"
	}
	g.schema = append(g.schema, fmt.Sprintf("CREATE TABLE %s (%s, PRIMARY KEY (%s)) WITH %s",
		g.name, strings.Join(columns, ", "), strings.Join(key, ", "), with))
	return g
}

// keyColumn has few values, so that statements meet in the same rows.
func (g *randomTable) keyColumn(name string) randomColumn {
	c := randomColumn{name: name, randomType: g.newType(g.IntN(2), true, true)}
	few := []string{c.literal(), c.literal(), c.literal()}
	c.literal = func() string { return g.one(few...) }
	return c
}

func (c randomColumn) definition() string {
	if c.static {
		return c.name + " " + c.cql + " STATIC"
	}
	return c.name + " " + c.cql
}

func columnNames(columns []randomColumn) (all []string) {
	for _, c := range columns {
		all = append(all, c.name)
	}
	return all
}

func (g *randomTable) where(clustering int) string {
	key := slices.Concat(g.partition, g.clustering[:clustering])
	return " WHERE " + joined(len(key), " AND ", func(i int) string { return key[i].name + " = " + key[i].literal() })
}

// alter returns schema changes for the time between two flushes.
func (g *randomTable) alter() []string {
	c := g.values[g.IntN(len(g.values))]
	switch n := g.IntN(16); {
	case n == 0 && !g.counters && !strings.Contains(c.cql, "_u"): // a dropped user type can't be added again
		return []string{"ALTER TABLE " + g.name + " DROP " + c.name, "ALTER TABLE " + g.name + " ADD " + c.definition()}
	case n == 1 && len(g.userTypes) > 0:
		return []string{fmt.Sprintf("ALTER TYPE %s ADD g%d int", g.one(g.userTypes...), g.Uint32())}
	}
	return nil
}

// write returns an insert, an update or a deletion. A TTL is one second or many years, so answers stay true.
func (g *randomTable) write() string {
	c := g.values[g.IntN(len(g.values))]
	row := g.where(len(g.clustering))
	if c.static {
		row = g.where(0)
	}
	if g.counters {
		return fmt.Sprintf("UPDATE %s SET %s = %[2]s + %d%s", g.name, c.name, g.IntN(100)-30, row)
	}
	stamp := fmt.Sprint(" USING TIMESTAMP ", g.began-int64(g.IntN(60)))
	using := g.one(stamp, stamp, stamp, stamp+" AND TTL 1", fmt.Sprint(stamp, " AND TTL ", 200_000_000+g.IntN(3)), "")
	switch n := g.IntN(40); {
	case n < 16:
		columns := slices.Concat(g.partition, g.clustering)
		for _, c := range g.values {
			if g.IntN(4) >= n%5 {
				columns = append(columns, c)
			}
		}
		return fmt.Sprintf("INSERT INTO %s (%s) VALUES (%s)%s", g.name, strings.Join(columnNames(columns), ", "),
			joined(len(columns), ", ", func(i int) string { return columns[i].literal() }), using)
	case n < 30:
		return "UPDATE " + g.name + using + " SET " + g.assignment(c) + row
	case n < 33:
		return "DELETE " + g.deletable(c) + " FROM " + g.name + stamp + row
	case n < 35 || len(g.clustering) == 0:
		return "DELETE FROM " + g.name + stamp + g.where(g.IntN(len(g.clustering)+1))
	}
	prefix := g.IntN(len(g.clustering))
	c = g.clustering[prefix]
	from := " AND " + c.name + g.one(" > ", " >= ") + c.literal()
	to := " AND " + c.name + g.one(" < ", " <= ") + c.literal()
	return "DELETE FROM " + g.name + stamp + g.where(prefix) + g.one(from, to, from+to)
}

func (g *randomTable) assignment(c randomColumn) string {
	set := c.name + " = "
	whole := set + g.one(c.literal(), c.literal(), c.literal(), "null")
	switch c.kind {
	case "list":
		return g.one(whole, set+c.name+" + "+c.literal(), set+c.literal()+" + "+c.name, set+c.name+" - "+c.literal())
	case "set":
		return g.one(whole, set+c.name+" + "+c.literal(), set+c.name+" - "+c.literal())
	case "map":
		return g.one(whole, set+c.name+" + "+c.literal(), c.name+"["+c.parts[0].literal()+"] = "+c.parts[1].literal())
	case "udt":
		return g.one(whole, c.name+".f0 = "+c.parts[0].literal(), c.name+".f1 = "+c.parts[1].literal())
	}
	if slices.Contains([]string{"int", "bigint", "uuid", "double", "boolean", "varint"}, c.cql) {
		return g.one(whole, whole, set+"blobAs"+c.cql+"(0x)")
	}
	return whole
}

func (g *randomTable) deletable(c randomColumn) string {
	switch c.kind {
	case "map":
		return g.one(c.name, c.name+"["+c.parts[0].literal()+"]")
	case "udt":
		return g.one(c.name, c.name+".f0")
	}
	return c.name
}

// query selects every value with its write time and TTL.
func (g *randomTable) query() string {
	all := columnNames(slices.Concat(g.partition, g.clustering))
	for _, c := range g.values {
		if all = append(all, c.name); !g.counters {
			all = append(all, "writetime("+c.name+")", "ttl("+c.name+")")
		}
	}
	return "SELECT " + strings.Join(all, ", ") + " FROM " + g.name
}
