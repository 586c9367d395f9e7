package sql

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Under dialect.FixedViews, a view also keeps the columns that it reads without naming them, as * and NATURAL do.
// This file has the further pins for that; viewnames.go explains pins.

func (v viewName) isFixed(c *schema.Catalog) bool {
	return dialect.FixedViews.In(c.Keyspaces[v.keyspace])
}

// innerFirst sorts views so that a fixed view comes before the views that read it.
func innerFirst(s *plan.Schema, views []viewName) []viewName {
	reads := map[viewName]int{}
	for _, v := range views {
		if reads[v] = math.MaxInt; v.isFixed(s.Catalog) {
			reads[v] = len(v.bind(s, s.Catalog.SQLView(v.keyspace, v.name)).views)
		}
	}
	slices.SortStableFunc(views, func(a, b viewName) int { return reads[a] - reads[b] })
	return views
}

// pinColumns returns a definition that has the view's present meaning under both schemas, or "" if it finds none.
// It pins as little as it can, because a column that a view names cannot be dropped.
func (v viewName) pinColumns(before, after *plan.Schema) string {
	was := v.bind(before, before.Catalog.SQLView(v.keyspace, v.name))
	if !was.works {
		return was.definition()
	}
	for round := 0; round < maxPinRounds && was != nil; round++ {
		is := v.bind(after, was.definition())
		stars, joins := differing(was.stars, is.stars), slices.Collect(maps.Values(was.naturals))
		switch {
		case was.sameAs(is) && is.columns > was.columns: // another transaction may add the same name to a join's other side
			if pinned := v.firstThatWorks(before, was, joins); pinned != nil {
				return pinned.definition()
			}
			return was.definition()
		case was.sameAs(is):
			return was.definition()
		case is.works && is.columns < was.columns && slices.Equal(was.views, is.views) &&
			was.result == is.result && !slices.Equal(was.rows, is.rows):
			if pinned := v.firstThatWorks(before, was, stars); pinned != nil {
				return pinned.definition() // it now names the dropped column that it depends on
			}
		}
		was = v.firstThatWorks(before, was, joins, was.changedIn(is), stars, was.widenedIn(is))
	}
	return ""
}

// firstThatWorks applies the first set of pins that gives another valid definition. It returns nil if none does.
func (v viewName) firstThatWorks(s *plan.Schema, was *viewBinding, choices ...[]nameUse) *viewBinding {
	for _, pins := range choices {
		if text := was.pinned(pins); text != was.definition() && len(text) <= schema.MaxDefinitionBytes {
			if next := v.bind(s, text); next.works && next.result == was.result {
				return next
			}
		}
	}
	return nil
}

// sameAs reports whether a later binding of the same text gives the same rows.
func (v *viewBinding) sameAs(later *viewBinding) bool {
	return later.works && v.changedIn(later) == nil && v.result == later.result &&
		slices.Equal(v.rows, later.rows) && slices.Equal(v.numbered, later.numbered)
}

// differing returns the uses that a later binding has reached, and has given another meaning.
func differing(was, is map[int]nameUse) (changed []nameUse) {
	for at, use := range was {
		if later, ok := is[at]; ok && later.means != use.means {
			changed = append(changed, use)
		}
	}
	return changed
}

// widenedIn returns the tables and views that have other columns in a later binding, and have lost none.
func (v *viewBinding) widenedIn(later *viewBinding) []nameUse {
	return slices.DeleteFunc(differing(v.sources, later.sources), func(source nameUse) bool {
		isLost := func(f field) bool { return !strings.Contains(later.sources[source.at].means, quote(f.name)) }
		return slices.ContainsFunc(source.fields, isLost)
	})
}

// columnList writes fields as a select list.
func columnList(fields []field) string {
	var names []string
	for _, f := range withoutGenerated(fields) {
		names = append(names, quote(f.table, f.name))
	}
	return strings.Join(names, ", ")
}

// noteRow records columns that are compared or returned as a whole.
func (b *binder) noteRow(fields []field) {
	if b.notesNames() {
		b.viewNames.rows = append(b.viewNames.rows, columnList(fields))
	}
}

// noteNumbered records columns to which the view refers by their positions.
func (b *binder) noteNumbered(fields []field) {
	if b.notesNames() {
		b.viewNames.numbered = append(b.viewNames.numbered, columnList(fields))
	}
}

// aliased is relation.named for a subquery or a join, in which a new column may come before others.
func (b *binder) aliased(r relation, as *syntax.From) relation {
	if as.Columns != nil {
		b.noteNumbered(r.fields)
	}
	return r.named(as)
}

// noteStar records the columns of *, t.* or TABLE t.
func (b *binder) noteStar(e *syntax.Expr, fields []field) {
	list := columnList(fields)
	star := nameUse{at: e.At, end: max(e.End, e.At+1), means: list, pinned: list, fields: fields}
	if e.Path == nil && b.source[e.At] != '*' {
		star.end, star.pinned = e.At+len("TABLE"), "SELECT "+list+" FROM"
	}
	b.viewNames.stars[e.At] = star
}

// noteNatural records the columns by which a NATURAL join matches rows.
func (b *binder) noteNatural(f *syntax.From, names []string) {
	if !b.notesNames() {
		return
	}
	b.noteUse(&syntax.Expr{At: f.At}, strings.Join(slices.Sorted(slices.Values(names)), ", "), "")
	var columns []field
	for _, name := range names {
		columns = append(columns, field{name: name})
	}
	condition := " ON true "
	if columns != nil {
		condition = " USING (" + columnList(columns) + ")"
	}
	// The next join may begin at f.End, so the condition goes by a position inside the keyword.
	b.viewNames.naturals[f.At] = nameUse{at: f.At, end: f.At + len("NATURAL"), pinned: " "}
	b.viewNames.naturals[f.At+1] = nameUse{at: f.End, end: f.End, pinned: condition}
}

// noteSource records the columns of a table or view. Its pin is the last resort: a subquery that hides new columns.
func (b *binder) noteSource(f *syntax.From, r relation) {
	if !b.notesNames() || f.End == 0 {
		return
	}
	list := columnList(r.named(&syntax.From{}).fields)
	use := nameUse{at: f.At, end: f.End, means: list, fields: withoutGenerated(r.fields)}
	if head := "(SELECT " + list + " FROM "; !strings.HasSuffix(b.source[:f.At], head) {
		if use.pinned = head + b.source[f.At:f.End] + ")"; f.Alias == "" {
			use.pinned += " AS " + quote(f.Name)
		}
	}
	b.viewNames.sources[f.At] = use
}

// ColumnRename rewrites the fixed views that read a column, which keep the names of their own columns.
type ColumnRename struct {
	Table    *schema.Table
	From, To string
}

// InViews returns the changes of views that precede the renaming, and those that follow it. It leaves out a view that
// cannot follow, such as one that has the column in USING.
func (r ColumnRename) InViews(before, after *plan.Schema) (first, last []schema.Change) {
	now := *after
	for _, v := range innerFirst(before, viewsInBoth(before.Catalog, after.Catalog)) {
		if !v.isFixed(before.Catalog) {
			continue
		}
		was := v.bind(before, before.Catalog.SQLView(v.keyspace, v.name))
		if !was.works || was.sameAs(v.bind(&now, was.definition())) {
			continue
		}
		pinned := v.bind(before, was.pinned(r.pins(was)))
		renamed := v.bind(&now, r.rewrite(pinned))
		if !pinned.works || !renamed.works || renamed.result != was.result ||
			!slices.Equal(r.meanings(pinned), r.meanings(renamed)) {
			continue
		}
		change := ReplaceView(v.keyspace, v.name, renamed.definition())
		if next, _, err := now.Catalog.Apply(&change, now.Catalog.Epoch+1); err == nil {
			if now.Catalog, last = next, append(last, change); pinned.source != was.source {
				first = append(first, ReplaceView(v.keyspace, v.name, pinned.definition()))
			}
		}
	}
	return first, last
}

func (r ColumnRename) renames(f field) bool {
	return f.scan != nil && f.scan.Table.ID == r.Table.ID && f.name == r.From && f.Name == r.From
}

// pins spells out each use of the column, and qualifies the names that its new name could capture.
func (r ColumnRename) pins(v *viewBinding) []nameUse {
	pins := slices.Collect(maps.Values(v.naturals))
	for _, star := range v.stars {
		if slices.ContainsFunc(star.fields, r.renames) {
			pins = append(pins, star)
		}
	}
	for _, use := range v.uses {
		if strings.EqualFold(strings.Trim(v.source[use.at:max(use.at, use.end)], `()" `), r.To) {
			pins = append(pins, use)
		}
	}
	return pins
}

// rewrite returns a definition with the new name.
func (r ColumnRename) rewrite(v *viewBinding) string {
	var edits []nameUse
	for at, use := range v.uses {
		if !slices.ContainsFunc(use.fields, r.renames) {
			continue
		}
		if use.pinned = quote(use.fields[0].table, r.To); v.source[at] == '(' {
			use.pinned = "(" + use.pinned + ")"
		}
		if v.bare[at] {
			use.pinned += " AS " + quote(r.From)
		}
		edits = append(edits, use)
	}
	return v.pinned(edits)
}

// meanings lists what the names in a view mean after the renaming, in the order of the text.
func (r ColumnRename) meanings(v *viewBinding) (list []string) {
	for _, at := range slices.Sorted(maps.Keys(v.uses)) {
		use := v.uses[at]
		if slices.ContainsFunc(use.fields, r.renames) {
			use.means = strings.TrimSuffix(use.means, quote(r.From)) + quote(r.To)
		}
		list = append(list, use.means)
	}
	return list
}
