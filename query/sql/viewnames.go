package sql

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// A view is stored as text, so a column that is added, dropped or renamed could give a name in it another meaning.
// Before such a change, each view is bound under the old schema and the new one. A name that would change its meaning
// is pinned: the view is rewritten, for example from owner to t.owner. If that is not possible, the change is refused.

// Pins keep the views' meanings from one schema to the next.
type Pins struct {
	Changes  []schema.Change // they also keep the meanings under the first schema, so they can be applied before the change
	Schema   *plan.Schema    // the next schema with the changes
	Warnings []string

	unpinned []viewName // the fixed views whose columns change all the same
}

// PinViews compares two schemas. A view that reads something which the next schema lacks fails there.
func PinViews(before, after *plan.Schema) (Pins, error) {
	from, to := *before, *after
	pins, views := Pins{Schema: &to}, innerFirst(before, viewsInBoth(before.Catalog, after.Catalog))
	for done := -1; done < len(pins.Changes); { // a view that is pinned may make the views that read it work again
		done, pins.unpinned = len(pins.Changes), nil
		for _, v := range views {
			if err := pins.add(v, &from); err != nil {
				return Pins{}, err
			}
		}
	}
	return pins, nil
}

// add pins a view in both schemas, if it requires that.
func (p *Pins) add(v viewName, before *plan.Schema) (err error) {
	definition, fixed := "", v.isFixed(before.Catalog)
	if fixed {
		if definition = v.pinColumns(before, p.Schema); definition == "" {
			p.unpinned = append(p.unpinned, v)
		}
	}
	if definition == "" {
		definition, err = v.pin(before, p.Schema)
	} else if failed := cmp.Or(before.Memory.Check(), p.Schema.Memory.Check()); failed != nil {
		err = plan.MemoryError(failed)
	}
	if err != nil || definition == before.Catalog.SQLView(v.keyspace, v.name) {
		return err
	}
	ch := ReplaceView(v.keyspace, v.name, definition)
	for _, s := range []*plan.Schema{before, p.Schema} {
		if s.Catalog, _, err = s.Catalog.Apply(&ch, s.Catalog.Epoch+1); err != nil {
			return v.errRebinds(before)
		}
	}
	if p.Changes = append(p.Changes, ch); !fixed {
		p.Warnings = append(p.Warnings, fmt.Sprintf("The query of view %s was rewritten with qualified names, "+
			"so that it reads the same columns as before", before.Catalog.NameOf(v.keyspace, v.name)))
	}
	return nil
}

// PinViewsBefore is PinViews for a change that is about to be applied.
func PinViewsBefore(ch *schema.Change, s *plan.Schema) (Pins, error) {
	altersColumns := ch.Op == schema.AlterTable && len(ch.Columns)+len(ch.Dropped)+len(ch.Renamed) > 0
	if !altersColumns && (ch.Op != schema.CreateSQLView || !ch.More.Replace) {
		return Pins{}, nil
	}
	after := *s
	if after.Catalog, _, _ = s.Catalog.Apply(ch, s.Catalog.Epoch+1); after.Catalog == nil {
		return Pins{}, nil // the metadata log reports what is wrong with the change
	}
	pins, err := PinViews(s, &after)
	if len(ch.Columns) > 0 && len(pins.unpinned) > 0 {
		return Pins{}, pins.unpinned[0].errRebinds(s)
	}
	return pins, err
}

type viewName struct{ keyspace, name string }

// viewsInBoth lists the views that have the same definition in two catalogs.
func viewsInBoth(a, b *schema.Catalog) (views []viewName) {
	for _, keyspace := range slices.Sorted(maps.Keys(a.Keyspaces)) {
		for _, name := range slices.Sorted(maps.Keys(a.Keyspaces[keyspace].SQLViews)) {
			if a.SQLView(keyspace, name) == b.SQLView(keyspace, name) {
				views = append(views, viewName{keyspace, name})
			}
		}
	}
	return views
}

func (v viewName) errRebinds(s *plan.Schema) error {
	return wire.Errorf(wire.CodeInvalid, "this change would make view %s read other columns: "+
		"name its tables and columns with CREATE OR REPLACE VIEW, or drop the view first",
		s.Catalog.NameOf(v.keyspace, v.name)).WithState("2BP01")
}

// maxPinRounds bounds how often one view is rewritten. Binding stops at an ambiguous name, so each takes a round.
const maxPinRounds = 256

// pin returns the definition that the view needs.
func (v viewName) pin(before, after *plan.Schema) (string, error) {
	original := before.Catalog.SQLView(v.keyspace, v.name)
	definition, silent := original, false // silent: without pins, the view would work and mean something else
	for round := range maxPinRounds {
		was, is := v.bind(before, definition), v.bind(after, definition)
		if err := cmp.Or(before.Memory.Check(), after.Memory.Check()); err != nil {
			return "", plan.MemoryError(err)
		}
		if !was.works {
			break
		}
		changed := was.changedIn(is)
		if is.works && changed == nil {
			return definition, nil
		}
		silent = silent || round == 0 && is.works
		next := was.pinned(changed)
		if next == definition && is.works {
			next = was.pinned(slices.Collect(maps.Values(was.stars)))
		}
		if next == definition && silent && !is.works {
			return definition, nil // it reads a column that is dropped
		}
		if next == definition {
			break
		}
		definition = next
	}
	if silent {
		return "", v.errRebinds(before)
	}
	return original, nil
}

// viewBinding is what the names in a view mean under one schema. Positions are those in source.
type viewBinding struct {
	source  string
	start   int // of the definition
	works   bool
	columns int               // of all tables that the view reads
	uses    map[int]nameUse   // by position; the view's own column list has negative ones
	titles  map[[2]int]string // of the items of select lists that are named by their text
	bare    map[int]bool      // the items of select lists that are only a name

	stars, naturals, sources map[int]nameUse // by position

	views          []string // the definitions of all that were bound
	result         string   // the view's own columns
	rows, numbered []string // see noteRow and noteNumbered
}

func (v *viewBinding) definition() string { return v.source[v.start:] }

// nameUse is a part of a view whose meaning depends on the schema.
type nameUse struct {
	at, end int
	means   string
	origin  string  // the column that an alias stands for
	pinned  string  // a text for this part that has no other meaning; "": there is none
	fields  []field // the columns of a name or a *
}

func (v viewName) bind(s *plan.Schema, definition string) *viewBinding {
	defer s.Memory.ReleaseTo(s.Memory.Used())
	b := newBinder("", s, v.keyspace)
	names := &viewBinding{source: viewSource(v.name, definition), uses: map[int]nameUse{}, titles: map[[2]int]string{}}
	names.start, b.viewNames = len(names.source)-len(definition), names
	names.stars, names.naturals, names.sources = map[int]nameUse{}, map[int]nameUse{}, map[int]nameUse{}
	names.bare = map[int]bool{}
	r, err := b.stored(&schema.Keyspace{Name: v.keyspace, SQLViews: map[string]string{v.name: definition}}, v.name)
	names.works, names.result, names.views = err == nil, columnList(r.fields), b.Views
	for _, scan := range b.Scans {
		names.columns += len(scan.Table.Columns)
	}
	return names
}

// changedIn returns the uses that have another meaning in a later binding of the same text.
func (v *viewBinding) changedIn(later *viewBinding) (changed []nameUse) {
	shifts := later.works && v.columns != later.columns // a list of aliases goes by position
	for at, was := range v.uses {
		if is, ok := later.uses[at]; ok && (is.means != was.means || shifts && is.origin != was.origin) {
			changed = append(changed, was)
		}
	}
	return changed
}

// pinned returns the definition with some uses pinned. Result columns keep their names.
func (v *viewBinding) pinned(uses []nameUse) string {
	edits := slices.DeleteFunc(slices.Clone(uses), func(u nameUse) bool { return u.pinned == "" })
	for item, title := range v.titles {
		if slices.ContainsFunc(uses, func(u nameUse) bool { return u.pinned != "" && item[0] <= u.at && u.at < item[1] }) {
			edits = append(edits, nameUse{at: item[1], end: item[1], pinned: " AS " + quote(title) + " "})
		}
	}
	return strings.TrimSpace(edited(v.source, edits)[v.start:])
}

// edited replaces some parts of a text with their pins.
func edited(source string, edits []nameUse) string {
	slices.SortFunc(edits, func(a, b nameUse) int { return cmp.Or(a.at-b.at, a.end-b.end) })
	var out strings.Builder
	done := 0
	for _, e := range edits {
		if e.at >= done { // a part may be inside another
			out.WriteString(source[done:e.at] + e.pinned)
			done = e.end
		}
	}
	return out.String() + source[done:]
}

// notesNames reports whether the binder is in the text of the view that is being examined.
func (b *binder) notesNames() bool { return b.viewNames != nil && len(b.within) == 1 }

// noColumn is noted for a name before it is looked up. It stays if the name is ambiguous or unknown.
const noColumn = "no column"

// noteUse records what an expression means, and the text that pins it.
func (b *binder) noteUse(e *syntax.Expr, means, pinned string) {
	if b.notesNames() {
		b.viewNames.uses[e.At] = nameUse{at: e.At, end: e.End, means: means, pinned: pinned}
	}
}

// find is scope.find for a name in the statement.
func (k *block) find(e *syntax.Expr) (*field, []string) {
	k.noteUse(e, noColumn, "")
	f, members := k.scope.find(e.Path)
	if f == nil || !k.notesNames() {
		return f, members
	}
	path, depth := e.Path[:len(e.Path)-len(members)], 0
	for s := k.scope; lookup(s.fields, path...) == nil; s = s.outer {
		depth++
	}
	use := nameUse{at: e.At, end: e.End, means: fmt.Sprint(depth, quote(f.table, f.name)), origin: f.Name}
	if len(members) == 0 {
		use.fields = []field{*f}
	}
	if len(path) == 1 && f.table != "" {
		written := k.textOf(e)
		name := strings.TrimLeft(written, "( \t\r\n")
		use.pinned = written[:len(written)-len(name)] + quote(f.table) + "." + name
	}
	k.viewNames.uses[e.At] = use
	return f, members
}

// noteItem records an item of a select list with its result columns.
func (b *binder) noteItem(item syntax.Item, fields []field) {
	switch {
	case !b.notesNames() || item.Alias != "" || item.At < b.viewNames.start:
	case item.Kind == syntax.Name:
		b.viewNames.bare[item.At] = true
	case item.Kind != syntax.Star:
		b.viewNames.titles[[2]int{item.At, item.End}] = fields[0].name
	case item.Args == nil:
		b.noteStar(item.Expr, fields)
	}
}

// noteAliased records the columns that the view's own column list names.
func (b *binder) noteAliased(fields []field) {
	for i := 0; b.notesNames() && i < len(fields); i++ {
		b.viewNames.uses[-1-i] = nameUse{origin: fields[i].name}
	}
}
