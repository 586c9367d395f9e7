package conformance

import (
	"slices"
	"strings"
)

// In the forms of SQL, $A and $B stand for columns, $L for a value of $A, $P for a condition on the table x ($PA: on its $A), $Q for
// one on y, $ON for a join's equality, and $T for the table or its view. No form depends on the order of rows.

// exactForms give values as they are stored.
var exactForms = []string{
	"SELECT * FROM $T x WHERE $P",
	"SELECT $A, $B FROM $T x WHERE $P",
	"SELECT count(*), count($A) FROM $T x WHERE $P",
	"SELECT x.$A, y.$B FROM t x JOIN $T y ON $ON WHERE $P",
	"SELECT x.$A, y.$B FROM t x LEFT JOIN t y ON $ON AND $Q WHERE $P",
	"SELECT count(*), count(x.$A), count(y.$B) FROM t x FULL JOIN t y ON $ON AND $Q",
	"SELECT count(*) FROM t x JOIN t y ON $ON WHERE $P OR $Q",
	"SELECT $A FROM t x WHERE EXISTS (SELECT 1 FROM t y WHERE $ON AND $Q)",
	"SELECT $A FROM t x WHERE $P AND NOT EXISTS (SELECT 1 FROM t y WHERE $ON AND $Q)",
	"SELECT $A FROM t x WHERE $B NOT IN (SELECT $B FROM t y WHERE $Q)",
	"SELECT count(*) FROM (SELECT $A FROM t x WHERE $P INTERSECT SELECT $A FROM t y WHERE $Q)",
	"SELECT count(*) FROM (SELECT $A AS g, count(*) AS n FROM t x GROUP BY 1) WHERE length(CAST(g AS text)) % 2 = 0 AND n > 1",
}

// mergingForms give one of several equal values.
var mergingForms = []string{
	"SELECT $A, count(*), min($B), max($B) FROM $T x WHERE $P GROUP BY 1",
	"SELECT DISTINCT $A, $B FROM $T x",
	"SELECT * FROM (SELECT $A, $B, count(*) FROM t GROUP BY 1, 2 UNION ALL SELECT $A, $B, 0 FROM t) x WHERE $PA",
	"SELECT x.$A, count(*), max(y.$B) FROM t x JOIN t y ON $ON WHERE $Q GROUP BY 1",
	"SELECT $A, $B FROM $T x WHERE $P ORDER BY 1 DESC, 2 LIMIT 3",
	"SELECT x.$A, y.$B FROM t x JOIN t y ON $ON ORDER BY 1, 2 DESC LIMIT 2 OFFSET 1",
}

// numberForms are for a column $A of exact numbers.
var numberForms = []string{
	"SELECT $B, sum($A), avg($A) FROM t x WHERE $P GROUP BY 1",
	"SELECT CAST($A AS decimal), $A * 1.5 + 0.25 FROM t x WHERE $P",
	"SELECT d * 1.5 + d, d - d * d FROM (SELECT round(CAST($A AS decimal), 2) d FROM t x WHERE $P)",
	"SELECT $A * $A - $A FROM t x",
}

// equalityForms are pairs with one answer. The first hashes its values; the second only compares them.
var equalityForms = [][2]string{
	{"SELECT count(DISTINCT $A) FROM t x", "SELECT coalesce(max(r), 0) FROM (SELECT dense_rank() OVER (ORDER BY $A) r FROM t WHERE $A IS NOT NULL)"},
	{"SELECT sum(n * n) FROM (SELECT count(*) n FROM t WHERE $A IS NOT NULL GROUP BY $A)", "SELECT sum(1) FROM t x JOIN t y ON x.$A = y.$A"},
	{"SELECT count(*) FROM t x WHERE $A IN ($L)", "SELECT count(*) FROM t x WHERE $A <= $L AND $A >= $L"},
	{"SELECT (SELECT CAST(x.$A AS text)) FROM t x", "SELECT CAST(x.$A AS text) FROM t x"},
}

func (w *richWorld) sqlQuery() trial {
	a, b := w.pick(), w.pick()
	s := trial{feature: "SQL", sql: true, unordered: true}
	// A sum of floats depends on their order.
	exact := slices.DeleteFunc(w.numbers(), func(c column) bool { return c.kind == "float" || c.kind == "double" })
	switch n := w.IntN(10); {
	case n < 2:
		pair := equalityForms[w.IntN(len(equalityForms))]
		s.feature, s.Statement, s.reference = "SQL equality", pair[0], pair[1]
	case n < 4 && len(exact) > 0:
		a = w.of(exact)
		s.Statement, s.anyForm = w.one(numberForms...), true
	case n < 7:
		s.Statement = w.one(exactForms...)
	default:
		s.Statement, s.anyForm = w.one(mergingForms...), true
		s.unordered = !strings.Contains(s.Statement, "LIMIT")
	}
	table := "t"
	if w.view != nil && w.odds(5) {
		table = "mv"
	}
	fill := strings.NewReplacer("$A", a.name, "$B", b.name, "$L", w.sqlLiteral(a), "$T", table, "$ON", w.joinOn(),
		"$PA", w.comparison("x", a), "$P", w.predicate("x"), "$Q", w.predicate("y"))
	s.Statement, s.reference = fill.Replace(s.Statement), fill.Replace(s.reference)
	return s
}

// sqlLiteral is a text, which takes the type of the column that it is compared with.
func (w *richWorld) sqlLiteral(c column) string {
	literal := w.one(c.literals...)
	if rawBytes.MatchString(literal) {
		return "NULL"
	}
	return "'" + strings.ReplaceAll(plain(literal), "'", "''") + "'"
}

func (w *richWorld) joinOn() string {
	list := []column{w.pick()}
	if w.odds(2) {
		list = w.partition
	}
	var parts []string
	for _, c := range list {
		parts = append(parts, "x."+c.name+w.one(" = ", " = ", " = ", " IS NOT DISTINCT FROM ")+"y."+c.name)
	}
	return strings.Join(parts, " AND ")
}

func (w *richWorld) predicate(table string) string {
	switch n := w.IntN(10); {
	case n < 1:
		return "true"
	case n < 3:
		var parts []string
		for _, c := range w.partition {
			parts = append(parts, table+"."+c.name+" IN ("+w.sqlLiteral(c)+", "+w.sqlLiteral(c)+")")
		}
		return strings.Join(append(parts, w.comparison(table, w.of(w.key()))), " AND ")
	case n < 5:
		return "(" + w.comparison(table, w.pick()) + w.one(" AND ", " OR ") + w.comparison(table, w.pick()) + ")"
	}
	return w.comparison(table, w.pick())
}

func (w *richWorld) comparison(table string, c column) string {
	if w.odds(10) {
		return table + "." + c.name + w.one(" IS NULL", " IS NOT NULL")
	}
	return table + "." + c.name + w.one(" = ", " = ", " <> ", " < ", " <= ", " > ", " >= ") + w.sqlLiteral(c)
}
