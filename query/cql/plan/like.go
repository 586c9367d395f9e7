package plan

import (
	"errors"
	"slices"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file says how a table's indexes make a text column compare with a constant. Both engines use it.
//
// Invariants:
//  1. At most one index decides =, != and IN for a column, and at most one decides LIKE. An index that analyses text
//     comes before one that doesn't, and of several the last by name decides.
//  2. CREATE INDEX does not take a decision away from an index that the column has: see checkFurtherIndex.
//  3. In a table of a schema or a database, no index decides. CQL refuses what would differ from PostgreSQL's answer.

// EqualityIndex returns the index by whose terms a column equals a constant, or nil if its bytes decide.
func EqualityIndex(t *schema.Table, col *schema.Column) *schema.Index {
	for _, x := range slices.Backward(t.Indexes) {
		if col.Kind >= schema.Static && answersEquality(x, col) && x.Analyses() {
			return x
		}
	}
	return nil
}

// PatternIndex returns the index by which CQL answers LIKE on a column, or nil.
func PatternIndex(t *schema.Table, col *schema.Column) (found *schema.Index) {
	for _, x := range t.Indexes {
		if likes(x, col) && (found == nil || x.Analyses()) {
			found = x
		}
	}
	return found
}

func answersEquality(x *schema.Index, col *schema.Column) bool {
	return x.Column == col.Name && isText(col.Type) && !x.Cuts()
}

func likes(x *schema.Index, col *schema.Column) bool {
	return x.Column == col.Name && x.Class() == schema.ClassSASI && isText(col.Type)
}

func isText(t *types.Type) bool { return t.Kind == types.Ascii || t.Kind == types.Varchar }

// EqualByIndex reports whether two texts are equal for an EqualityIndex.
func EqualByIndex(x *schema.Index, a, b string) bool { return a == b || x.Terms(a)[0] == x.Terms(b)[0] }

var errEmptyPattern = errors.New("LIKE value can't be empty.") //nolint:staticcheck // Cassandra's message

// LikeByIndex reports whether a text matches a pattern for a PatternIndex. Only % at the pattern's ends is a wildcard.
func LikeByIndex(x *schema.Index, text, pattern string) (bool, error) {
	if strings.Trim(pattern, "%") == "" {
		return false, errEmptyPattern
	}
	pattern, begins := strings.CutPrefix(pattern, "%")
	pattern, ends := strings.CutSuffix(pattern, "%")
	matches := func(have, want string) bool { return have == want }
	switch {
	case begins && ends:
		matches = strings.Contains
	case begins:
		matches = strings.HasSuffix
	case ends:
		matches = strings.HasPrefix
	}
	terms, wanted := x.Terms(text), x.Terms(pattern)
	if len(wanted) == 0 && x.HasWords() {
		return false, nil
	}
	return !slices.ContainsFunc(wanted, func(want string) bool {
		return !slices.ContainsFunc(terms, func(have string) bool { return matches(have, want) })
	}), nil
}

// IsAmbiguousPattern reports whether a pattern has a character that is special to PostgreSQL's LIKE, and not to Cassandra's.
func IsAmbiguousPattern(pattern, escape string) bool {
	return strings.ContainsAny(strings.TrimSuffix(strings.TrimPrefix(pattern, "%"), "%"), "%_"+escape)
}

// useDecidingIndex notes in a relation on one column the index that decides it, if any.
func (c *compiler) useDecidingIndex(r *Relation) error {
	col := r.Columns[0]
	switch r.Op {
	case cql.Like:
		r.by, r.postgres = PatternIndex(c.table, col), c.table.SQL
	case cql.Eq, cql.NotEq, cql.In, cql.NotIn:
		r.by = EqualityIndex(c.table, col)
	}
	if c.table.SQL && r.by != nil && r.by.Analyses() {
		return at(r.text, "Table %s compares text as PostgreSQL does, and not by the options of index %s: "+
			"drop the index, and use lower(), ILIKE or ~ in SQL", c.table.FullName(), r.by.Name)
	}
	return nil
}

// analysed turns each = that an index decides into a LIKE without wildcards, which is how replicas know it.
func (w *Where) analysed() {
	for _, r := range w.Filters {
		if r.Op == cql.Eq && r.by != nil {
			r.Op, r.whole = cql.Like, true
		}
	}
}

func (r *Relation) like(env *Env, text []byte) (bool, error) {
	pattern, err := r.pattern(env)
	switch {
	case err != nil:
		return false, err
	case r.whole:
		return EqualByIndex(r.by, string(text), string(pattern)), nil
	}
	return LikeByIndex(r.by, string(text), string(pattern))
}

// pattern returns what a LIKE compares with. Something must be left of it without the wildcards.
func (r *Relation) pattern(env *Env) ([]byte, error) {
	operand := r.Operand.Parts[0]
	v, err := value(env, operand, r.Columns[0])
	switch {
	case err != nil || r.whole:
	case strings.Trim(string(v), "%") == "":
		err = operand.Errorf("%v", errEmptyPattern)
	case r.postgres && IsAmbiguousPattern(string(v), `\`):
		err = operand.Errorf(`CQL does not know the wildcards and escapes that _, \ and an inner %% are in a table of a schema `+
			"or database: give the table an alias, so that SQL answers, or drop index %s", r.by.Name)
	}
	return v, err
}

// checkFurtherIndex refuses a new index that would change what an index of the same column matches.
func (c *compiler) checkFurtherIndex(ch *Change, on cql.Ident) error {
	catalog, def := c.schema.Catalog, ch.Index
	before, ok := catalog.Table(ch.Keyspace, ch.Name)
	if !ok || before.SQL || !(&schema.Index{Using: def.Using, Options: def.Options}).Analyses() {
		return nil
	}
	trial := ch.Change
	next, _, err := catalog.Apply(&trial, catalog.Epoch+1)
	if err != nil { // it is reported when the statement runs
		return nil
	}
	after, _ := next.Table(ch.Keyspace, ch.Name)
	col, _ := before.Column(def.Column)
	for _, x := range before.Indexes {
		op := ""
		if answersEquality(x, col) && nameOf(EqualityIndex(before, col)) != nameOf(EqualityIndex(after, col)) {
			op = "="
		} else if likes(x, col) && nameOf(PatternIndex(before, col)) != nameOf(PatternIndex(after, col)) {
			op = "LIKE"
		}
		if op != "" {
			return at(on, "The options of this index would change which rows %s finds through index %s of column %s: "+
				"first run DROP INDEX %s", op, x.Name, col.Name, types.QuoteName(x.Name))
		}
	}
	return nil
}

func nameOf(x *schema.Index) string {
	if x == nil {
		return ""
	}
	return x.Name
}

// CreationOrder returns a table's indexes in an order in which CREATE INDEX accepts them. It is by name as in DESCRIBE,
// except that the indexes that analyse a column with several indexes come first, from the deciding one on.
func CreationOrder(t *schema.Table) []*schema.Index {
	var first, rest []*schema.Index
	for _, x := range t.Indexes {
		sameColumn := func(other *schema.Index) bool { return other != x && other.Column == x.Column }
		if x.Analyses() && slices.ContainsFunc(t.Indexes, sameColumn) {
			first = slices.Insert(first, 0, x)
		} else {
			rest = append(rest, x)
		}
	}
	slices.SortStableFunc(rest, func(a, b *schema.Index) int {
		return strings.Compare(strings.ToLower(a.Name), strings.ToLower(b.Name))
	})
	return append(first, rest...)
}
