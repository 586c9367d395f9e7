package integration

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

const (
	rowsPerTable       = 8
	conditionsPerTable = 8
	firstNumber        = 100 // of the rows, in their column n
)

// furtherClauses are queries for the numbers of the rows that match the condition "@" in the table "#".
var furtherClauses = []string{
	"SELECT n FROM # WHERE @ ALLOW FILTERING",
	"SELECT n FROM # WHERE @",
	"SELECT n FROM # WHERE @ ORDER BY n DESC",
	"SELECT n FROM # WHERE @ ORDER BY n LIMIT 100",
	"SELECT n FROM # WHERE @ GROUP BY n",
	"SELECT n FROM # x WHERE @",
	"SELECT n FROM # WHERE @ OR n < 0",
	"SELECT n FROM # WHERE NOT (NOT (@))",
	"SELECT n FROM # WHERE CASE WHEN @ THEN true ELSE false END",
	"SELECT n FROM (SELECT * FROM # LIMIT 100) x WHERE @",
	"SELECT n FROM # WHERE coalesce(n, 0) IN (SELECT coalesce(n, 0) FROM # WHERE @)",
	"SELECT n FROM # x JOIN (SELECT coalesce(n, 0) AS m FROM #) y ON coalesce(n, 0) = m AND @",
	"SELECT n FROM (SELECT * FROM # UNION SELECT * FROM #) x WHERE @",
}

// drawnType is a type with values that are hard to compare. Both languages read its literals.
type drawnType struct {
	name   string
	values []string
	isKey  bool
}

var (
	drawnText = drawnType{"text", []string{
		"'Ann'", "'ann'", "'Änn'", "'a_n'", "'a%n'", `'a\n'`, "'ann,bob'", "'Sound cards'", "'the card, sound'",
	}, true}
	patterns = []string{"'ann'", "'an%'", "'%NN'", "'%n%'", "'a_n'", "'a%n'", `'a\_n'`, "'sound card'", "'card%'", "'bob'", "'%'"}

	drawnTypes = []drawnType{
		{"int", []string{"-1", "0", "1", "2"}, true},
		{"double", []string{"0.0", "1.5", "-2.0", "0.1"}, true},
		{"float", []string{"0.0", "1.5", "0.1", "-0.1"}, false},
		{"decimal", []string{"1.0", "1.00", "1", "0.5"}, true},
		{"boolean", []string{"true", "false"}, false},
		{"blob", []string{"0x00", "0x7f", "0xff", "0x00ff"}, true},
		{"date", []string{"'1969-12-31'", "'2024-02-29'", "'1970-01-01'"}, true},
		{"inet", []string{"'10.0.0.1'", "'::1'", "'200.0.0.1'", "'2001:db8::1'"}, true},
		{"uuid", []string{
			"ffffffff-0000-1000-8000-000000000000", "00000000-0000-1001-8000-000000000000",
			"11111111-0000-4000-8000-000000000000", "eeeeeeee-0000-4000-8000-000000000000",
		}, true},
		{"timeuuid", []string{
			"ffffffff-0000-1000-8000-000000000000", "00000000-0000-1001-8000-000000000000", "00000000-0000-1001-0000-000000000000",
		}, true},
	}

	// oddValues are stored by CQL alone, outside the key. Conditions don't name them.
	oddValues = map[string][]string{
		"text": {"''"}, "int": {"blobAsInt(0x)"}, "blob": {"0x"}, "uuid": {"blobAsUuid(0x)"},
		"double": {"-0.0", "NaN", "Infinity"}, "float": {"-0.0", "NaN"},
	}

	analyser = "USING 'SASIIndex' WITH OPTIONS = {'analyzer_class': 'org.apache.cassandra.index.sasi.analyzer."
	// plainIndexes have no say in what matches. A SASI index of a text has: it gives LIKE Cassandra's patterns.
	plainIndexes = []string{"", "USING 'sai'", "USING 'global'"}
	textIndexes  = []string{
		"USING 'SASIIndex'", "USING 'SASIIndex' WITH OPTIONS = {'mode': 'CONTAINS'}",
		"USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}", "USING 'sai' WITH OPTIONS = {'ascii': 'true', 'normalize': 'true'}",
		analyser + "NonTokenizingAnalyzer', 'case_sensitive': 'false'}", analyser + "DelimiterAnalyzer'}",
		analyser + "StandardAnalyzer', 'tokenization_normalize_lowercase': 'true'}",
		analyser + "StandardAnalyzer', 'tokenization_normalize_lowercase': 'true', 'tokenization_locale': 'en', " +
			"'tokenization_enable_stemming': 'true', 'tokenization_skip_stop_words': 'true'}",
	}
)

type drawnColumn struct {
	name string
	drawnType
}

// drawnTable has the key (k, c), texts t and u, a value v, a list l, perhaps a static column s, and a number n for each row.
type drawnTable struct {
	*rand.Rand
	seed      uint64
	namespace string
	columns   []drawnColumn // without l and n
	history   []string      // its definitions
	rows      []string      // the statements that fill it
	keys      [][2]string   // of those rows
}

func oneOf[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

func (d *drawnTable) String() string {
	return fmt.Sprintf("    -meaning-seed %d -meaning-seeds 1, in %s: %s", d.seed, d.namespace, strings.Join(d.history, "; "))
}

// named puts the table's name into a statement, as a client inside or outside the database writes it.
func (d *drawnTable) named(text string, inside bool) string {
	name := fmt.Sprint("t", d.seed)
	if !inside {
		name = d.namespace + "." + name
	}
	return strings.ReplaceAll(text, "#", name)
}

func drawTable(seed uint64, r *rand.Rand) *drawnTable {
	d := &drawnTable{Rand: r, seed: seed, namespace: []string{"ks", "d", "ks", "s"}[seed%4]}
	keyTypes := slices.DeleteFunc(append(slices.Clone(drawnTypes), drawnText), func(t drawnType) bool { return !t.isKey })
	d.columns = []drawnColumn{
		{"k", oneOf(r, keyTypes)}, {"c", oneOf(r, keyTypes)}, {"t", drawnText}, {"u", drawnText}, {"v", oneOf(r, drawnTypes)},
	}
	var definitions, options []string
	if r.IntN(4) == 0 {
		d.columns = append(d.columns, drawnColumn{"s", oneOf(r, drawnTypes)})
	}
	if r.IntN(3) == 0 {
		options = append(options, "transactional_mode = "+oneOf(r, []string{"'off'", "'full'"}))
	}
	if key := d.columns[0].drawnType.name; r.IntN(4) == 0 && key != "double" && key != "decimal" {
		options = append(options, "ordered = true")
	}
	for _, c := range d.columns {
		name := c.drawnType.name
		if name == "float" && d.namespace != "ks" && options == nil && len(d.columns) == 5 { // the statement is then SQL's
			name = "real"
		}
		definitions = append(definitions, c.name+" "+name+map[string]string{"s": " STATIC"}[c.name])
	}
	create := "CREATE TABLE # (" + strings.Join(definitions, ", ") + ", l list<int>, n int, PRIMARY KEY (k, c))"
	if options != nil {
		create += " WITH " + strings.Join(options, " AND ")
	}
	d.history = []string{create}
	d.drawRows()
	return d
}

func (d *drawnTable) drawRows() {
	// Outside keyspaces, 1.0 and 1.00 are one key. So are they in a clustering column.
	same := func(a, b string, byValue bool) bool { return a == b || byValue && a[0] == '1' && b[0] == '1' }
	for n := firstNumber; n < firstNumber+rowsPerTable; n++ {
		key := [2]string{d.value(d.columns[0]), d.value(d.columns[1])}
		if slices.ContainsFunc(d.keys, func(other [2]string) bool {
			return same(key[0], other[0], d.namespace != "ks" && d.columns[0].drawnType.name == "decimal") &&
				same(key[1], other[1], d.columns[1].drawnType.name == "decimal")
		}) {
			continue
		}
		names, values := "k, c, n, l", fmt.Sprintf("%s, %s, %d, %s", key[0], key[1], n, oneOf(d.Rand, []string{"null", "[1]", "[1, 2]"}))
		for _, c := range d.columns[2:] {
			value := d.value(c)
			if d.IntN(3) == 0 {
				value = oneOf(d.Rand, append([]string{"null"}, oddValues[c.drawnType.name]...))
			}
			names, values = names+", "+c.name, values+", "+value
		}
		d.keys, d.rows = append(d.keys, key), append(d.rows, "INSERT INTO # ("+names+") VALUES ("+values+")")
	}
	if len(d.columns) > 5 && d.namespace == "ks" { // a partition without rows
		k := d.keys[0][0]
		d.rows = append(d.rows, "DELETE FROM # WHERE k = "+k, "INSERT INTO # (k, s) VALUES ("+k+", "+d.value(d.columns[5])+")")
	}
}

func (d *drawnTable) value(c drawnColumn) string { return oneOf(d.Rand, c.values) }

func createIndex(column, kind string) string {
	return strings.TrimSpace("CREATE INDEX ON # (" + column + ") " + kind)
}

// firstIndexes returns the indexes that the table has before its rows. One text always has one with a say in what matches.
func (d *drawnTable) firstIndexes() []string {
	list := []string{
		createIndex("t", oneOf(d.Rand, textIndexes)), createIndex("u", oneOf(d.Rand, slices.Concat(textIndexes, plainIndexes))),
	}
	return list[:1+d.IntN(2)]
}

// furtherIndexes returns indexes that must change no result, or be refused.
func (d *drawnTable) furtherIndexes() []string {
	list := []string{createIndex("t", oneOf(d.Rand, plainIndexes)), createIndex("v", oneOf(d.Rand, plainIndexes))}
	list = append(list, createIndex(oneOf(d.Rand, []string{"c", "l", "u"}), oneOf(d.Rand, plainIndexes[:2])))
	if first := d.history[1:]; len(first) > 0 && strings.Contains(first[0], "(t)") && strings.Contains(first[0], "NonTokenizing") {
		list = append(list, createIndex("t", oneOf(d.Rand, textIndexes))) // the first has given = and LIKE their meanings
	}
	return list
}

func (d *drawnTable) comparison(c drawnColumn) string {
	switch op := oneOf(d.Rand, []string{"=", "=", "=", "!=", "<", "<=", ">", ">=", "IN", "NOT IN"}); {
	case c.name != "k" && c.name != "c" && c.drawnType.name == "text" && d.IntN(2) == 0:
		return c.name + " LIKE " + oneOf(d.Rand, patterns)
	case strings.HasSuffix(op, "IN"):
		return c.name + " " + op + " (" + strings.Join([]string{d.value(c), d.value(c)}[:1+d.IntN(2)], ", ") + ")"
	default:
		return c.name + " " + op + " " + d.value(c)
	}
}

func (d *drawnTable) condition() string {
	k, c, t := d.columns[0], d.columns[1], d.columns[2]
	switch d.IntN(12) {
	case 0:
		return "l " + oneOf(d.Rand, []string{"CONTAINS 2", "NOT CONTAINS 2"})
	case 1:
		return "token(k) " + oneOf(d.Rand, []string{">", "<=", "="}) + " " + oneOf(d.Rand, []string{"0", "token(" + d.value(k) + ")"})
	case 2, 3:
		return "k = " + d.value(k) + " AND " + d.comparison(oneOf(d.Rand, []drawnColumn{c, t}))
	case 4, 5, 6:
		return d.comparison(t)
	}
	return d.comparison(oneOf(d.Rand, d.columns))
}

// drawnWrite is a write. If it has a condition, it must change the rows that a SELECT with that condition finds.
type drawnWrite struct{ text, condition, matches string }

func (d *drawnTable) writes() []drawnWrite {
	key, v := oneOf(d.Rand, d.keys), d.columns[4]
	if d.IntN(4) == 0 {
		key = [2]string{d.value(d.columns[0]), d.value(d.columns[1])}
	}
	byKey, condition := "k = "+key[0]+" AND c = "+key[1], d.condition()
	using := oneOf(d.Rand, []string{"", "", "", " USING TTL 9000"})
	return []drawnWrite{
		{text: fmt.Sprintf("INSERT INTO # (k, c, v) VALUES (%s, %s, %s)%s", key[0], key[1], d.value(v), using)},
		{text: oneOf(d.Rand, []string{
			"UPDATE #" + using + " SET v = " + d.value(v) + " WHERE " + byKey, "UPDATE # SET v = null WHERE " + byKey,
			"DELETE FROM # WHERE k = " + key[0] + " AND " + d.comparison(d.columns[1]),
		})},
		{text: oneOf(d.Rand, []string{"DELETE FROM #", "UPDATE # SET n = 0"}) + " WHERE " + condition, condition: condition},
	}
}
