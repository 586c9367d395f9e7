package oracle

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// This file draws the statements of TestAccessPathsChangeNoAnswer. In a statement, @ stands for each of the twin tables.
// No answer depends on how ties are broken, or on which of two equal values, such as 1.0 and 1.00, is met first.

const twinColumns = `id %s NOT NULL, n %s NOT NULL, s text NOT NULL, u bigint,
	a int, b text, c float8, d numeric, e bool, f timestamptz, g uuid, h int[], i date, j char(3)`

var (
	// dataColumns are the columns that no constraint has.
	dataColumns = strings.Fields("a b c d e f g h i j")
	// twinTerms are what is indexed, compared and sorted.
	twinTerms = slices.Concat(dataColumns, []string{
		"id", "id", "id", "n", "s", "u", "a", "a", "b", "b", "e", "lower(b)", "(a % 3)", "(a > 0)", "coalesce(a, 0)",
	})
	typeOfTerm = map[string]string{
		"id": "int", "n": "int", "s": "text", "u": "bigint", "a": "int", "b": "text", "c": "float8", "d": "numeric", "e": "bool",
		"f": "timestamptz", "g": "uuid", "h": "int[]", "i": "date", "j": "char(3)",
		"lower(b)": "text", "(a % 3)": "int", "(a > 0)": "bool", "coalesce(a, 0)": "int",
	}
	longText     = strings.Repeat("x", 254)
	valuesOfType = map[string][]string{
		"int":         {"-1", "0", "1", "2", "2147483647"},
		"smallint":    {"-1", "1", "2", "30"},
		"bigint":      {"0", "1", "100", "201", "5000000000"},
		"text":        {"", "a", "A", "ab", "a_", "a ", "é", longText, longText + "xxxa", longText + "xxxb"},
		"varchar":     {"a", "ab", "a "},
		"char(3)":     {"", "a", "a ", "ab", "B"},
		"float8":      {"0", "-0", "1", "1.5", "-2", "NaN", "Infinity"},
		"float4":      {"0", "1.5", "0.1"},
		"numeric":     {"1.0", "1.00", "-3", "0.5", "1.5", "100"},
		"bool":        {"true", "false"},
		"timestamptz": {"2025-01-01 00:00:00.000001+00", "2025-01-01 00:00+00", "1960-01-01 00:00+00"},
		"timestamp":   {"2025-01-01 00:00", "2025-01-01 12:00"},
		"date":        {"2025-01-01", "2025-01-02", "1960-01-01"},
		"int[]":       {"{}", "{1}", "{1,2}", "{2,1,0}"},
		"uuid": {"00000000-0000-4000-8000-000000000002", "ff000000-0000-1000-8000-000000000001",
			"10000000-0000-7000-8000-000000000003"},
	}
	// comparableTypes are groups of types that can be compared with each other.
	comparableTypes = [][]string{
		{"int", "smallint", "bigint", "float8", "float4", "numeric"}, {"text", "varchar", "char(3)"},
		{"timestamptz", "timestamp", "date"},
	}
)

// statement is a drawn statement.
type statement struct {
	text       string
	parameters [][]byte
	others     [][]byte // other values for the parameters
	ordered    bool     // the order of its rows is defined
	mayFail    bool     // it has a value that fails if a row gets as far, which depends on the plan
}

// twins draws tables and statements.
type twins struct {
	*rand.Rand
	key      string     // the unique columns: "id" or "id, n"
	plain    bool       // a twin is not transactional, so its INSERT would overwrite
	terms    [][]string // of each index
	where    []string   // of the partial indexes
	hot      [2]int     // the id and n of the row that writes prefer
	fresh    int        // what the last change of keys added to their ids
	depth    int        // of subqueries and nested conditions
	outer    bool       // a subquery may refer to the table t
	wholeKey bool       // byKey names one row
	writing  bool
	drawnNow statement
}

// twinIDs is how many ids the first rows have.
const twinIDs = 50

func (w *twins) pick(list ...string) string { return list[w.IntN(len(list))] }

func (w *twins) oneIn(n int) bool { return w.IntN(n) == 0 }

// either calls one of the functions. Only that one adds bind parameters.
func (w *twins) either(choices ...func() string) string { return choices[w.IntN(len(choices))]() }

// list joins up to most drawn texts.
func (w *twins) list(most int, draw func() string) string {
	items := make([]string, 1+w.IntN(most))
	for i := range items {
		items[i] = draw()
	}
	return strings.Join(items, ", ")
}

func (w *twins) term() string { return w.pick(twinTerms...) }

// indexedTerm returns a term that is likely to begin an index.
func (w *twins) indexedTerm() string {
	if w.oneIn(4) {
		return w.term()
	}
	return w.terms[w.IntN(len(w.terms))][0]
}

// comparableType returns a type that can be compared with a term, most often its own.
func (w *twins) comparableType(term string) string {
	for _, group := range comparableTypes {
		if slices.Contains(group, typeOfTerm[term]) && w.oneIn(5) {
			return w.pick(group...)
		}
	}
	return typeOfTerm[term]
}

// comparableTerm returns a term that can be compared with another.
func (w *twins) comparableTerm(term string) string {
	of := w.comparableType(term)
	return w.pick(append(slices.DeleteFunc(slices.Clone(twinTerms), func(t string) bool { return typeOfTerm[t] != of }), term)...)
}

func (w *twins) direction() string {
	return w.pick("", "", " DESC", " DESC", " NULLS FIRST", " DESC NULLS LAST")
}

func (w *twins) operator() string { return w.pick("=", "=", "=", "<", "<=", ">", ">=", "<>") }

func (w *twins) index(table string) string {
	var terms, declared []string
	for range 1 + w.IntN(3) {
		if term := w.term(); !slices.Contains(terms, term) {
			terms, declared = append(terms, term), append(declared, term+w.direction())
		}
	}
	w.terms = append(w.terms, terms)
	text := "CREATE INDEX ON " + table + " (" + strings.Join(declared, ", ") + ")"
	if w.oneIn(4) {
		w.where = append(w.where, w.pick("a = 1", "e", "b IS NULL", "a > 0", "f IS NOT NULL", "a IN (0, 1)", "NOT e"))
		text += " WHERE " + w.where[len(w.where)-1]
	}
	return text
}

// datum returns the text of a value for a term, in some type. nil is NULL.
func (w *twins) datum(term, of string) []byte {
	switch {
	case w.oneIn(10):
		return nil
	case term == "id" && !w.oneIn(8):
		return []byte(strconv.Itoa(w.IntN(twinIDs)))
	case term == "s" && of == "text" && !w.oneIn(8):
		return []byte("k" + strconv.Itoa(w.IntN(twinIDs)))
	case term == "u" && !w.oneIn(8):
		return []byte(strconv.Itoa(100 * w.IntN(twinIDs)))
	}
	return []byte(w.pick(valuesOfType[of]...))
}

func literalOf(datum []byte) string {
	if datum == nil {
		return "NULL"
	}
	return "'" + string(datum) + "'"
}

// constant returns a datum as a literal or a bind parameter, without a type.
func (w *twins) constant(datum []byte) string {
	if !w.oneIn(3) {
		return literalOf(datum)
	}
	w.drawnNow.parameters, w.drawnNow.others = append(w.drawnNow.parameters, datum), append(w.drawnNow.others, datum)
	return "$" + strconv.Itoa(len(w.drawnNow.parameters))
}

// varying is constant for a datum that is another one when the statement runs again.
func (w *twins) varying(datum, other []byte) string {
	text := w.constant(datum)
	if text[0] == '$' {
		w.drawnNow.others[len(w.drawnNow.others)-1] = other
	}
	return text
}

// value returns a typed expression that is the same for all rows, and can be compared with a term.
func (w *twins) value(term string) string {
	w.depth++
	defer func() { w.depth-- }()
	of := w.comparableType(term)
	if w.depth > 3 || !w.oneIn(4) {
		datum := w.datum(term, of)
		if _, err := strconv.ParseUint(string(datum), 10, 31); err == nil && of == "int" && w.oneIn(2) {
			return string(datum)
		}
		return w.varying(datum, w.datum(term, of)) + "::" + of
	}
	switch other := w.comparableTerm(term); w.IntN(9) {
	case 0, 1:
		return "(SELECT " + w.value(term) + ")"
	case 2:
		return fmt.Sprintf("(SELECT %s FROM @ WHERE id = %d AND n = 0)", other, w.IntN(twinIDs))
	case 3:
		return fmt.Sprintf("(SELECT %s FROM @ WHERE %s ORDER BY 1%s LIMIT 1)", other, w.condition(w.indexedTerm()), w.direction())
	case 4:
		return fmt.Sprintf("coalesce(%s, %s)", w.value(term), w.value(term))
	case 5:
		return fmt.Sprintf("CASE WHEN %s THEN %s ELSE %s END", w.value("e"), w.value(term), w.value(term))
	case 6:
		if !w.writing {
			w.drawnNow.mayFail = true
			return w.pick("(SELECT "+other+" FROM @)", "(SELECT b::"+of+" FROM @ WHERE b = 'ab' LIMIT 1)", "lower('?')::"+of)
		}
	}
	if slices.Contains([]string{"bool", "uuid"}, typeOfTerm[term]) {
		return "(SELECT " + w.value(term) + " WHERE " + w.value("e") + ")"
	}
	return fmt.Sprintf("(SELECT %s(%s) FROM @ WHERE %s)", w.pick("min", "max"), term, w.condition(w.indexedTerm()))
}

// operand returns what a term is compared with: most often a value, and sometimes another term.
func (w *twins) operand(term string) string {
	if w.oneIn(12) {
		return w.comparableTerm(term)
	}
	return w.value(term)
}

// subject returns the left side of a condition: most often the term, and sometimes a cast of it, or a value.
func (w *twins) subject(term string) string {
	switch w.IntN(9) {
	case 0, 1:
		return w.value(term)
	case 2:
		wider := map[string]string{"int": "bigint", "bigint": "numeric", "text": "varchar", "date": "timestamp", "char(3)": "text"}
		if to := wider[typeOfTerm[term]]; to != "" {
			return term + "::" + to
		}
	}
	return term
}

// column returns a subquery of one column that can be compared with a term.
func (w *twins) column(term string) string {
	return w.either(
		func() string {
			return fmt.Sprintf("SELECT %s FROM @ WHERE %s", w.comparableTerm(term), w.condition(w.indexedTerm()))
		},
		func() string {
			return fmt.Sprintf("SELECT %s FROM @ ORDER BY 1%s LIMIT %s", term, w.direction(), w.count(5))
		},
		func() string { return "VALUES " + w.list(3, func() string { return "(" + w.value(term) + ")" }) },
		func() string { return "SELECT " + w.value(term) },
	)
}

// count returns the value of a LIMIT or OFFSET.
func (w *twins) count(most int) string {
	switch n := strconv.Itoa(w.IntN(most + 1)); w.IntN(16) {
	case 0:
		return "(SELECT " + n + ")"
	case 1:
		return "(SELECT count(*) FROM few)"
	case 2:
		return w.pick("NULL", "9223372036854775807", "2147483647", "1 + 1", "2.5")
	case 3, 4, 5, 6, 7:
		return w.varying([]byte(n), []byte(strconv.Itoa(w.IntN(most+1)))) + w.pick("", "::int")
	default:
		return n
	}
}

func (w *twins) condition(term string) string {
	w.depth++
	defer func() { w.depth-- }()
	f, operand := fmt.Sprintf, func() string { return w.operand(term) }
	not := w.pick("", "", "", "", "NOT ")
	if w.depth <= 3 && w.oneIn(3) {
		return w.nestedCondition(term, not)
	}
	switch w.IntN(12) {
	case 0:
		return f("%s IS %sNULL", w.subject(term), w.pick("", "NOT "))
	case 1, 2:
		return f("%s %sIN (%s)", w.subject(term), not, w.list(4, operand))
	case 3:
		return f("%s %sBETWEEN %s%s AND %s", w.subject(term), not, w.pick("", "", "SYMMETRIC "), operand(), operand())
	case 4:
		return f("%s %s %s", operand(), w.operator(), w.subject(term))
	case 5:
		return f("(%s IS %sDISTINCT FROM %s)", w.subject(term), w.pick("", "NOT "), operand())
	case 6, 7:
		return w.typedCondition(term, not)
	case 8:
		return f("%s %s %s", term, w.operator(), w.varying(w.datum(term, typeOfTerm[term]), w.datum(term, typeOfTerm[term])))
	}
	return f("%s %s %s", w.subject(term), w.operator(), operand())
}

// typedCondition returns a condition that only the term's type allows.
func (w *twins) typedCondition(term, not string) string {
	f, of := fmt.Sprintf, typeOfTerm[term]
	switch {
	case of == "bool":
		return not + w.subject(term) + w.pick("", "", " IS TRUE", " IS NOT FALSE")
	case of == "int[]":
		return f("%s = ANY (%s)", w.operand("a"), w.subject(term))
	case of == "text" && w.oneIn(3):
		return f("starts_with(%s, %s)", w.subject(term), w.operand(term))
	case of == "text" && w.oneIn(2):
		pattern := w.constant([]byte(w.pick("a%", `a\_`, "a_", "%b", "k1%", "", "a", longText+"xx%")))
		return f("%s %s%s", w.subject(term), not, w.pick("LIKE "+pattern, "ILIKE "+pattern, "LIKE "+pattern+" ESCAPE '!'"))
	case of == "text":
		return f("%s %sLIKE %s || '%%'", w.subject(term), not, w.operand(term))
	case w.oneIn(2):
		return f("%s %s %s (ARRAY[%s])", w.subject(term), w.operator(), w.pick("ANY", "ANY", "ALL"),
			w.list(3, func() string { return w.operand(term) }))
	}
	element := func() string { return strings.ReplaceAll(literalOf(w.datum(term, of)), "'", `"`) }
	return f("%s = ANY (%s::%s[])", w.subject(term), w.constant([]byte("{"+w.list(4, element)+"}")), of)
}

// nestedCondition returns a condition that has others, row values or a subquery.
func (w *twins) nestedCondition(term, not string) string {
	f, other := fmt.Sprintf, w.pick(term, w.indexedTerm())
	switch w.IntN(16) {
	case 0, 1, 2:
		return f("%s(%s OR %s)", not, w.condition(term), w.condition(other))
	case 3:
		return f("%s(%s AND %s)", not, w.condition(term), w.condition(other))
	case 4:
		return f("(%s, %s) %s (%s, %s)", w.subject(term), other, w.operator(), w.operand(term), w.operand(other))
	case 5:
		return f("(%s, %s) %sIN (%s)", term, other, not,
			w.list(3, func() string { return f("(%s, %s)", w.value(term), w.value(other)) }))
	case 6:
		return f("(%s, %s) %sIN (SELECT %[1]s, %[2]s FROM @ WHERE %[4]s)", term, other, not, w.condition(other))
	case 7:
		return f("%sEXISTS (SELECT FROM @ WHERE %s)", not, w.condition(other))
	case 8:
		return w.value("e")
	case 9:
		if typeOfTerm[term] != "int[]" {
			return f("%s %s %s (%s)", w.subject(term), w.operator(), w.pick("ANY", "ALL"),
				f(w.pick("%s", "ARRAY(%s)"), w.column(term)))
		}
	case 10:
		if w.outer {
			return f("%s %sIN (SELECT %s FROM @ WHERE %s)", w.subject(term), not, term, w.correlation())
		}
	case 11, 12:
		return f("(%s %s %s)", w.condition(term), w.pick("OR", "OR", "AND"), w.nestedCondition(other, not))
	}
	return f("%s %sIN (%s)", w.subject(term), not, w.column(term))
}

// filter returns a WHERE clause for the table t that fixes the first terms of an index, and the index's other terms.
func (w *twins) filter() (where string, rest []string) {
	w.outer = true
	defer func() { w.outer = false }()
	terms, list := w.terms[w.IntN(len(w.terms))], []string{"true"}
	fixed := w.IntN(len(terms) + 1)
	for i, term := range terms[:fixed] {
		if i+1 < fixed && w.oneIn(2) {
			list = append(list, term+" = "+w.value(term))
		} else {
			list = append(list, w.condition(term))
		}
	}
	if w.oneIn(3) {
		list = append(list, w.condition(w.term()))
	}
	if rest = terms[fixed:]; len(rest) > 1 && w.oneIn(2) {
		a, b := rest[0], rest[1]
		list = append(list, w.either(
			func() string { return fmt.Sprintf("(%s, %s) %s (%s, %s)", a, b, w.operator(), w.value(a), w.value(b)) },
			func() string {
				return fmt.Sprintf("%s IS NOT NULL AND (%[1]s %s %s OR %s)", a, w.operator(), w.value(a), w.condition(b))
			}))
	}
	if w.where != nil && w.oneIn(3) {
		list = append(list, w.pick(w.where...))
	}
	if w.oneIn(10) {
		list = append(list, fmt.Sprintf("%sEXISTS (SELECT FROM @ WHERE %s)", w.pick("", "NOT "), w.correlation()))
	}
	return strings.Join(list, " AND "), terms[max(0, fixed-w.IntN(2)):]
}

// correlation returns a condition of a subquery that refers to the table t.
func (w *twins) correlation() string {
	outer := w.pick("id", "u", w.pick(dataColumns...))
	return fmt.Sprintf("(%s %s t.%s %s %s)", w.comparableTerm(outer), w.pick("=", "=", "=", "<"), outer,
		w.pick("AND", "AND", "AND", "OR"), w.condition(w.indexedTerm()))
}

// from returns a FROM clause in which the names of columns are those of the table t.
func (w *twins) from() string {
	f, term := fmt.Sprintf, w.indexedTerm()
	join := w.pick("JOIN", "JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN")
	switch w.IntN(18) {
	case 0:
		return f("@ t %s few ON k = %s", join, w.pick("a", "id", "id % 5", "n"))
	case 1:
		return "@ t LEFT JOIN few ON k <= a"
	case 2, 3:
		return f("@ t %s (%s) o (k) ON k = %s", join, w.column(term), term)
	case 4:
		return f("@ t %s LATERAL (SELECT id FROM @ WHERE %s ORDER BY id LIMIT %d) o (k) ON true",
			w.pick("JOIN", "LEFT JOIN"), w.correlation(), w.IntN(3))
	case 5:
		return f("(SELECT * FROM @ WHERE %s ORDER BY %s%s, id, n LIMIT %s) t", w.condition(w.term()), term, w.direction(), w.count(30))
	case 6:
		return f("(SELECT * FROM @ WHERE %s %s SELECT * FROM @ WHERE %s) t", w.condition(term),
			w.pick("UNION ALL", "EXCEPT", "INTERSECT"), w.condition(w.term()))
	case 7:
		return f("(SELECT *, rank() OVER (PARTITION BY %s ORDER BY id) AS k FROM @ WHERE %s) t", term, w.condition(w.term()))
	case 8:
		return f("(SELECT %s, count(*) FROM @ WHERE %s GROUP BY 1) o (k, m) %s @ t ON k = %[1]s AND %[4]s",
			term, w.condition(w.term()), join, w.condition(w.term()))
	}
	return "@ t"
}

// shown returns a term in a form that is the same for equal values.
func shown(term string) string {
	if form := map[string]string{"c": "c + 0", "d": "round(d, 3)", "j": "j::text"}[term]; form != "" {
		return form
	}
	return term
}

// draw returns the statement that a function draws.
func (w *twins) draw(writing bool, text func() string) statement {
	w.drawnNow, w.writing = statement{}, writing
	drawn := text()
	w.drawnNow.text = drawn
	return w.drawnNow
}

// byKey returns a condition on the hot row's key and nothing else, as in the statements that are also valid CQL.
func (w *twins) byKey() string {
	compare := func(column, operator string, n int) string {
		number := strconv.Itoa(n)
		return column + " " + operator + " " + w.either(
			func() string { return number },
			func() string { return w.varying([]byte(number), []byte("1")) },
			func() string { return w.constant([]byte(number)) + "::" + w.comparableType(column) },
			func() string { return number + w.pick("", ".0", ".5") })
	}
	where := compare("id", "=", w.hot[0])
	operator := w.pick("", "=", "=", "=", w.operator(), w.operator())
	if w.wholeKey {
		operator = "="
	}
	if w.key == "id" || operator == "" {
		return where
	}
	return where + " AND " + compare("n", operator, w.hot[1])
}

func (w *twins) query() string {
	if w.oneIn(10) {
		return fmt.Sprintf("SELECT %s FROM @ WHERE %s", w.pick("*", "id, n, a, b", "c, d, f, j", "count(*)"), w.byKey())
	}
	f, from := fmt.Sprintf, w.from()
	where, rest := w.filter()
	lock := ""
	if from == "@ t" && !w.plain && w.oneIn(5) {
		lock = w.pick(" FOR UPDATE", " FOR SHARE SKIP LOCKED")
	}
	from += " WHERE " + where
	keys := append(slices.Clone(rest), w.term())
	keys = keys[:1+w.IntN(len(keys))]
	var values, order []string
	for _, key := range keys {
		values, order = append(values, shown(key)), append(order, key+w.direction())
	}
	list := strings.Join(values, ", ")
	switch w.IntN(12) {
	case 0, 1, 2:
		return "SELECT t.* FROM " + from + lock
	case 3:
		return f("SELECT count(*) FROM (SELECT 1 FROM %s LIMIT %s) first", from, w.count(30))
	case 4:
		return f("SELECT min(%s), max(%[1]s) FROM %s", w.pick("a", "b", "f", "i", "u", "id", "lower(b)", "(a % 3)", "1"), from)
	case 5:
		return f("SELECT id, n, %s, (SELECT count(*) FROM @ WHERE %s) FROM %s", w.condition(w.term()), w.correlation(), from)
	case 6:
		return f("WITH w AS (SELECT DISTINCT %s FROM %s) SELECT * FROM w", list, from)
	}
	if w.drawnNow.ordered = true; w.oneIn(10) {
		order = slices.Insert(order, w.IntN(len(order)+1), "(SELECT "+w.value(w.term())+")")
	}
	by := strings.Join(order, ", ")
	switch w.IntN(6) {
	case 0:
		groups := strings.Join(keys, ", ") + w.pick(", id, n", ", id, n", ", id", "")
		return f("SELECT %s, count(*) FROM %s GROUP BY %s ORDER BY %s, count(*) LIMIT %s", list, from, groups, by, w.count(30))
	case 1:
		return f("SELECT id, n FROM %s ORDER BY %s, id, n LIMIT %s%s", from, by, w.count(30), lock)
	case 2:
		return f("SELECT %s FROM %s ORDER BY %s FETCH FIRST %d ROWS WITH TIES", list, from, by, 1+w.IntN(9))
	}
	return f("SELECT %s FROM %s ORDER BY %s LIMIT %s OFFSET %s", list, from, by, w.count(30), w.count(2))
}

// row returns the values of a row. Its s follows from its id, and its u from its key.
func (w *twins) row(id, n int, constant func([]byte) string) string {
	u := strconv.Itoa(100*id + n)
	values := []string{strconv.Itoa(id), strconv.Itoa(n), fmt.Sprintf("'k%d'", id), w.pick("NULL", u, u)}
	for _, column := range dataColumns {
		values = append(values, constant(w.datum(column, typeOfTerm[column])))
	}
	return "(" + strings.Join(values, ", ") + ")"
}

// firstRows fills a table, in random order.
func (w *twins) firstRows() string {
	var rows []string
	for _, i := range w.Perm(3 * twinIDs) {
		if w.key == "id" {
			rows = append(rows, w.row(i, 0, literalOf))
		} else {
			rows = append(rows, w.row(i/3, i%3, literalOf))
		}
	}
	return "INSERT INTO @ VALUES " + strings.Join(rows, ", ")
}

// moveOn chooses another row for the next writes to meet at.
func (w *twins) moveOn() {
	if w.hot = [2]int{w.IntN(twinIDs), 0}; w.key != "id" {
		w.hot[1] = w.IntN(3)
	}
}

// insert writes distinct keys in any order. They share an id or an n with the hot row, which is often among them.
func (w *twins) insert() string {
	keys := [][2]int{w.hot}
	for range w.IntN(5) {
		key := [2]int{w.IntN(900), w.hot[1]}
		if w.key != "id" && !w.oneIn(3) {
			key = [2]int{w.hot[0], w.IntN(100)}
		}
		if !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	if len(keys) > 1 && w.oneIn(4) {
		keys = keys[1:]
	}
	var rows []string
	for _, i := range w.Perm(len(keys)) {
		rows = append(rows, w.row(keys[i][0], keys[i][1], w.constant))
	}
	text, column := "INSERT INTO @ AS t VALUES "+strings.Join(rows, ", "), w.pick(dataColumns...)
	switch {
	case !w.plain && w.oneIn(2):
		return text
	case w.oneIn(3):
		return text + " ON CONFLICT DO NOTHING"
	}
	return fmt.Sprintf("%s ON CONFLICT (%s) DO UPDATE SET %s = excluded.%[3]s%s", text, w.key, column,
		w.pick("", "", " WHERE t.e", " WHERE t.a < excluded.a"))
}

// writtenRows returns the condition of an UPDATE or DELETE.
func (w *twins) writtenRows() string {
	switch id, n := w.hot[0], w.hot[1]; w.IntN(7) {
	case 0, 1, 4:
		return fmt.Sprintf("id = %s AND n = %d", w.constant([]byte(strconv.Itoa(id))), n)
	case 2:
		return fmt.Sprintf("id IN (%d, %d) AND %s", w.IntN(twinIDs), id, w.condition(w.indexedTerm()))
	case 3:
		return fmt.Sprintf("(u = %d OR id = %d AND n >= %d)", 100*w.IntN(twinIDs), id, n)
	}
	where, _ := w.filter()
	return fmt.Sprintf("id %% 16 = %d AND %s", w.hot[0]%16, where)
}

func (w *twins) write() string {
	f, column := fmt.Sprintf, w.pick(dataColumns...)
	returning := w.pick("", "", " RETURNING *", " RETURNING id, n")
	switch w.IntN(15) {
	case 0, 1, 2, 3:
		return w.insert() + returning
	case 4, 5:
		return "DELETE FROM @ t WHERE " + w.writtenRows() + returning
	case 6:
		return f("UPDATE @ t SET a = %s WHERE %s%s", w.pick("a / 2", "n", "(SELECT min(a) FROM @)"), w.writtenRows(), returning)
	case 7:
		return f("UPDATE @ t SET a = k FROM few WHERE k = id %% 3 AND %s%s", w.writtenRows(), returning)
	case 8:
		return f("INSERT INTO @ AS t SELECT * FROM @ t WHERE %s ORDER BY %s ON CONFLICT (%s) DO UPDATE SET a = t.a / 2%s",
			w.writtenRows(), w.term(), w.key, returning)
	case 9:
		if !w.plain {
			return f("WITH gone AS (DELETE FROM @ t WHERE %s RETURNING id, n) SELECT * FROM gone JOIN @ USING (id, n)",
				w.writtenRows())
		}
	case 10:
		return "DELETE FROM @ WHERE " + w.byKey()
	case 11:
		return f("UPDATE @ SET %s = %s WHERE %s", column, w.constant(w.datum(column, typeOfTerm[column])), w.byKey())
	}
	value := w.constant(w.datum(column, typeOfTerm[column]))
	return f("UPDATE @ t SET %s = %s WHERE %s%s", column, value, w.writtenRows(), returning)
}

// heldWrite returns a write that others are likely to wait for. It deletes no partition or clustering range as a
// whole: as the manual says, its COMMIT would fail with 40001 after an insert there, but only in a table with that key.
func (w *twins) heldWrite() string {
	w.wholeKey = true
	defer func() { w.wholeKey = false }()
	return w.either(w.write, w.write, func() string { return "DELETE FROM @ WHERE " + w.byKey() })
}

// waitingWrite returns a write that is likely to have the hot row.
func (w *twins) waitingWrite() string { return w.either(w.write, w.insert) }

// changeKeys moves some rows to new keys.
func (w *twins) changeKeys() string {
	w.fresh += 1000
	return fmt.Sprintf("UPDATE @ t SET id = id + %d, s = 'k' || (id + %[1]d), u = NULL WHERE id < 1000 AND %s",
		w.fresh, w.writtenRows())
}
