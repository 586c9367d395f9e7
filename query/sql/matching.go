package sql

import (
	"bytes"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/build"
	"github.com/nodedb/nodedb/query/cql/plan"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A table decides which rows match when one of its columns is compared with a constant, which is all that CQL can ask.
// This file makes SQL find those rows, or refuse.
//
//	column                                     in a keyspace
//	text whose index analyses it               =, <>, IN and LIKE go by the index, as in CQL
//	text with a SASI index                     LIKE refuses what is a wildcard only to SQL
//	uuid, inet, float key, decimal partition   fails at a row for which CQL and SQL differ
//	duration                                   likewise, where 1d meets 24h
//	a field or an element                      as a column of its type; CONTAINS finds a duration as CQL does
//	float                                      a literal is a float, where a schema's table compares doubles
//
// Invariants:
//  1. Only the binder knows. eval.Declared.Matching follows a column through subqueries and groups, and a cast drops it.
//  2. A stored text keeps SQL's own meaning. So a new view may not have a condition that an index decides.
//  3. Neither may an UPDATE or DELETE, whose author may not know that = ignores case.

// tableColumn is a column whose table has a say in its comparisons.
type tableColumn struct {
	*schema.Column
	table             *schema.Table
	equality, pattern *schema.Index // that decide = and LIKE, or nil
}

// constantElement is the Matching of a column that stands for each element of a constant array.
const constantElement = -1

// matchingOf returns the eval.Declared.Matching of a table's column.
func (b *binder) matchingOf(t *schema.Table, c *schema.Column) int {
	own := tableColumn{Column: c, table: t}
	if !t.SQL {
		own.equality, own.pattern = plan.EqualityIndex(t, c), plan.PatternIndex(t, c)
	}
	kind := c.Type.Kind
	hasParts := len(c.Type.Elems) > 0 && !t.SQL &&
		c.Type.Contains(types.Duration, types.UUID, types.Timeuuid, types.Inet, types.Float, types.Double)
	if own.equality == nil && own.pattern == nil && kind != types.Float && kind != types.Timeuuid && !hasParts &&
		!own.differsInCQL("=") && !own.differsInCQL("<") {
		return 0
	}
	if !slices.Contains(b.matched, own) {
		b.matched = append(b.matched, own)
	}
	return 1 + slices.Index(b.matched, own)
}

// matchingOfPart returns the Matching of a field or an element of a table's column. CQL compares a whole tuple as it does a key.
func (b *binder) matchingOfPart(t *schema.Table, name string, part *types.Type, inTuple bool) int {
	if t.SQL || part.IsText() { // no index of a collection analyses its text
		return 0
	}
	c := &schema.Column{Name: name, Type: part, Kind: schema.Regular}
	if inTuple {
		c.Kind = schema.Clustering
	}
	return b.matchingOf(t, c)
}

// differsInCQL reports whether there are values for which a comparison has another result in CQL.
func (c tableColumn) differsInCQL(op string) bool {
	if c.table.SQL || c.table.Virtual || c.table.ServesItems() {
		return false
	}
	switch c.Type.Kind {
	case types.UUID, types.Inet:
		return ordering[op]
	case types.Float, types.Double:
		return c.Kind < schema.Static
	case types.Decimal:
		return c.Kind == schema.PartitionKey && op == "="
	case types.Duration:
		return op == "=" || op == "<>"
	}
	return false
}

// tableColumnOf returns the table's column that an expression is.
func (b *binder) tableColumnOf(e *eval.Expr) (c tableColumn, ok bool) {
	if e.Matching <= 0 || b.matched[e.Matching-1].Type.Kind != e.Type.Kind { // a mask may have another type
		return c, false
	}
	return b.matched[e.Matching-1], true
}

// decidesEquality reports whether = of an expression and a constant is more than SQL's.
func (b *binder) decidesEquality(e *eval.Expr) bool {
	c, ok := b.tableColumnOf(e)
	return ok && (c.equality != nil && !b.inStoredView() || c.differsInCQL("=") && len(b.within) == 0)
}

func isConstantOperand(e *eval.Expr) bool { return e.Fixed() || e.Matching == constantElement }

// inStoredView reports whether the text that is being bound is a view's, other than that of a CREATE VIEW.
func (b *binder) inStoredView() bool {
	_, creates := b.plan.Body.(*plan.Change)
	return len(b.within) > 1 || len(b.within) == 1 && !creates
}

// overMatched binds a comparison of a table's column with constants if the table has a say, and returns nil for all else.
func (b *binder) overMatched(name string, args []*eval.Expr) *eval.Expr {
	if len(args) < 2 || b.inStoredView() {
		return nil
	}
	compares := mirrored[name] != "" || name == "<>" || name == "SAME"
	if compares {
		b.checkTokens(args[0], args[1])
	}
	at := 0
	if (compares || name == "CONTAINS") && isConstantOperand(args[0]) {
		at = 1
	}
	c, ok := b.tableColumnOf(args[at])
	if !ok || at == 0 && slices.ContainsFunc(args[1:], func(e *eval.Expr) bool { return !isConstantOperand(e) }) {
		return nil
	}
	switch {
	case name == "like" && len(args) == 3 && c.pattern != nil:
		return b.likeByIndex(c, args)
	case name == "IN" && b.decidesEquality(args[0]):
		tests := make([]*eval.Expr, len(args)-1)
		for i, e := range args[1:] {
			tests[i] = b.function("=", args[0], e)
		}
		return b.function("OR", tests...)
	case name == "CONTAINS" && at == 1 && b.decidesEquality(args[1]) && (b.loose[args[0]] || eval.IsSequence(args[0].Type)): // IN ?
		if b.loose[args[0]] {
			args[0] = b.convert(args[0], types.NewList(args[1].Type, true))
		}
		value, element := eval.Column(0, "value", args[1].Type), eval.Column(1, "element", elementType(args[0]))
		value.Matching, element.Matching = args[1].Matching, constantElement
		return eval.Quantified("=", false, b.function("=", value, element), args[1], b.asArray(args[0]))
	case compares && c.equality != nil && !ordering[name]:
		return b.equalByIndex(c, name, args[at], args[1-at])
	case len(b.within) > 0:
	case name == "CONTAINS" && at == 0 && c.Type.IsCollection() && c.Type.Elems[len(c.Type.Elems)-1].Kind == types.Duration:
		return containsAsInCQL(args[0], b.convert(args[1], types.DurationType))
	case compares:
		b.typeLiteral(c, &args[at], &args[1-at])
		if c.differsInCQL(name) && name != "SAME" {
			return b.unlessCQLDiffers(c, name, b.operands(args...), at)
		}
	}
	return nil
}

// typeLiteral gives a column and the literal that it is compared with the types that the table has for that.
func (b *binder) typeLiteral(c tableColumn, column, literal **eval.Expr) {
	switch e := *literal; {
	case e.Op != eval.OpValue || b.loose[e] || e.Value.Null[0]:
	case c.Type.Kind == types.Timeuuid && e.Type.Kind == types.UUID && types.TimeuuidType.Validate(e.Value.Value(0)) == nil:
		*literal = eval.Constant(types.TimeuuidType, e.Value.Value(0)) // the two order the bytes after the time differently
	case c.Type.Kind != types.Float || !eval.Widens(e.Type, decimal):
	case c.table.SQL:
		*column = b.convert(*column, double)
	default:
		*literal = b.convert(e, types.FloatType)
	}
}

// unlessCQLDiffers returns a comparison that fails at a row for which CQL has the other result. args[at] is the column.
func (b *binder) unlessCQLDiffers(c tableColumn, op string, args []*eval.Expr, at int) *eval.Expr {
	cast := c.Type.String()
	if c.Type.Kind == types.Duration {
		cast = "interval"
	}
	if !args[at].Type.Equal(c.Type) { // CQL has no such comparison, or SQL has CQL's order for it
		return eval.Compare(op, args[0], args[1])
	}
	order := c.Type.Compare
	if c.Type.Kind == types.Decimal || c.Type.Kind == types.Duration {
		order = bytes.Compare
	}
	return eval.CompareBothWays(op, args[0], args[1], order, func(values []*eval.Vector, i int) {
		eval.FailAs(sqlstate.FeatureNotSupported, "%s %s %s has another result in CQL than in SQL, and column %s belongs to a "+
			"keyspace's table: write %[4]s::%s for SQL's result, or a query that CQL answers for Cassandra's",
			values[0].Text(i), op, values[1].Text(i), c.Name, cast)
	})
}

// containsAsInCQL looks for a duration in a list, or among a map's values. 1d is not 24h there.
func containsAsInCQL(collection, duration *eval.Expr) *eval.Expr {
	t := collection.Type
	return eval.RowFunction("contains_as_stored", boolean, 2, func(_ *eval.Run, args []*eval.Vector, i int) any {
		for it := t.Elements([]byte(args[0].S[i])); it.Next(); {
			if it.Type().Kind == types.Duration && string(it.Value()) == args[1].S[i] {
				return true
			}
		}
		return false
	}, collection, duration)
}

// checkIndexMayDecide refuses a condition that an index decides, in a statement that must not depend on one.
func (b *binder) checkIndexMayDecide(c tableColumn, op string, x *schema.Index) {
	where, instead := "an UPDATE or DELETE", ", or select the rows' keys first"
	if len(b.within) > 0 {
		where, instead = "a view", ", or put the condition into the query that reads the view"
	} else if !b.changesRows {
		return
	}
	eval.FailAs(sqlstate.FeatureNotSupported, "%s cannot use %s on column %s, because index %s makes it match other text too: "+
		"write %[3]s::text to compare the text as it is%[5]s", where, op, c.Name, x.Name, instead)
}

// changesRows reports whether a statement can update or delete rows by a condition.
func changesRows(st *syntax.Statement) bool {
	return st.WritesInWith() || st.Write != nil && (st.Write.Kind != "INSERT" || st.Write.Set != nil)
}

// These are the operations of equalByIndex and likeByIndex, followed by the name of the index.
const opEqualBy, opLikeBy = "equal_by_", "like_by_"

func (b *binder) equalByIndex(c tableColumn, op string, column, constant *eval.Expr) *eval.Expr {
	if b.isNull(constant) {
		return nil
	}
	b.checkIndexMayDecide(c, "=", c.equality)
	both := b.operands(column, constant)
	equal := eval.RowFunction(opEqualBy+c.equality.Name, boolean, 2, func(x *eval.Run, args []*eval.Vector, i int) any {
		return analysing(x, args, i, func(a, b string) bool { return plan.EqualByIndex(c.equality, a, b) })
	}, both...)
	switch op {
	case "<>":
		return eval.Not(equal)
	case "SAME":
		return eval.Form(eval.OpCoalesce, boolean, equal, eval.Same(both[0], both[1]))
	}
	return equal
}

func (b *binder) likeByIndex(c tableColumn, args []*eval.Expr) *eval.Expr {
	index := c.pattern
	if index.Analyses() {
		b.checkIndexMayDecide(c, "LIKE", index)
	} else if len(b.within) > 0 {
		return nil
	}
	b.overload("like", [][]*types.Type{{text, text, text}}, args)
	if !index.Cuts() { // among words, nobody takes _ for a wildcard
		args[1] = eval.RowFunction("pattern", text, 2, func(_ *eval.Run, args []*eval.Vector, i int) any {
			if plan.IsAmbiguousPattern(args[0].S[i], args[1].S[i]) {
				eval.FailAs(sqlstate.FeatureNotSupported, "the pattern %.100q has wildcards or escapes that are plain text to "+
					"index %s of column %s: write %[3]s::text LIKE for SQL's patterns, or starts_with() for a plain prefix",
					args[0].S[i], index.Name, c.Name)
			}
			return args[0].S[i]
		}, args[1], args[2])
	}
	if !index.Analyses() {
		return eval.Overloads("like")[0].Call(args...)
	}
	return eval.RowFunction(opLikeBy+index.Name, boolean, 2, func(x *eval.Run, args []*eval.Vector, i int) any {
		return analysing(x, args, i, func(text, pattern string) bool { return eval.Must(plan.LikeByIndex(index, text, pattern)) })
	}, args[0], args[1])
}

// analysedBytes is the memory that an index's terms take for each byte of a text.
const analysedBytes = 16

// analysing applies a test to two texts of a row, and charges for their terms meanwhile.
func analysing(x *eval.Run, args []*eval.Vector, i int, test func(a, b string) bool) bool {
	memory := eval.Account{Run: x}
	defer memory.Free()
	memory.Grow(analysedBytes * (len(args[0].S[i]) + len(args[1].S[i])))
	return test(args[0].S[i], args[1].S[i])
}

// byDecidingIndex returns the read by the index that decides one of the scan's conditions, or nil.
func (s *Scan) byDecidingIndex(x *eval.Run) *Keys {
	for _, e := range s.Where {
		op := cql.Eq
		name, found := strings.CutPrefix(e.Op, opEqualBy)
		if !found {
			op = cql.Like
			name, found = strings.CutPrefix(e.Op, opLikeBy)
		}
		at := slices.IndexFunc(s.Table.Indexes, func(index *schema.Index) bool { return found && index.Name == name })
		if at < 0 {
			continue
		}
		c, _ := s.Table.Column(s.Table.Indexes[at].Column)
		if c.Kind != schema.Regular || !s.isColumn(e.Args[0], c) || !e.Args[1].Fixed() {
			continue
		}
		if values, err := keyValues(x, c.Type, x.Scalar(e.Args[1])); err == nil && len(values) == 1 {
			where := []cql.Relation{build.Compare(c.Name, op)}
			return &Keys{Restriction: Restriction{Where: where}, Values: [][][]byte{values}, Index: name}
		}
	}
	return nil
}

// checkTokens refuses token(key) beside token(values) where keys share tokens. CQL compares the keys then.
func (b *binder) checkTokens(left, right *eval.Expr) {
	if left.Op != eval.OpColumn || right.Op != eval.OpColumn || left.Type.Kind != types.Bigint {
		return
	}
	for _, s := range b.Scans {
		var ofKey, ofValues bool
		for i := 0; s.Table.Ordered != nil && i < len(s.Selectors); i++ {
			c := s.Selectors[i]
			if call, ok := c.CQL.(*cql.Call); ok && call.Name.Name == "token" && (c.Expr == left || c.Expr == right) {
				ofKey, ofValues = ofKey || hasPart(call, isCQLColumn), ofValues || !hasPart(call, isCQLColumn)
			}
		}
		if ofKey && ofValues && plan.SharesTokens(s.Table) {
			eval.FailAs(sqlstate.FeatureNotSupported, "table %s is ordered, so many keys can share a token: "+
				"compare the key itself, as in WHERE key > ? ORDER BY key", s.Table.FullName())
		}
	}
}

// pagesByToken reports whether a SELECT with a LIMIT has a lower bound of tokens, and is not a part of a split scan:
// see plan.TokenPagingRefusal.
func pagesByToken(sel *syntax.Select) bool {
	isToken := func(e *syntax.Expr) bool { return e.Kind == syntax.Call && e.Text == "token" }
	bounds := func(op string) bool {
		return sel.Where != nil && sel.Where.Has(func(e *syntax.Expr) bool {
			return e.Kind == syntax.Call && len(e.Args) >= 2 &&
				((e.Text == "BETWEEN" || strings.HasPrefix(e.Text, op) && ordering[e.Text]) && isToken(e.Args[0]) ||
					strings.HasPrefix(mirrored[e.Text], op) && isToken(e.Args[1]))
		})
	}
	return bounds(">") && (!bounds("<") || slices.ContainsFunc(sel.Items, func(item syntax.Item) bool { return item.Has(isToken) }))
}
