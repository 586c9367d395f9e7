package pgcatalog

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has the dependencies by which pg_dump orders its statements, and dbt follows CASCADE.

// The OIDs of the catalog's own tables.
const (
	classOID, attrdefOID, namespaceOID, rewriteOID = 1259, 2604, 2615, 2618
	typeOID, constraintOID, extensionOID           = 1247, 2606, 3079
)

func init() {
	fill("pg_rewrite", "oid ev_class rulename=_RETURN ev_qual=<> ev_type=1 ev_enabled=O is_instead=t", func(r *reader, emit emit) {
		for view := range r.ofKind("v") {
			if view.rule != 0 {
				emit(view.rule, view.oid)
			}
		}
	})
	fill("pg_depend", "classid objid objsubid refclassid refobjid refobjsubid deptype", func(r *reader, emit emit) {
		dependencies{r, emit}.all()
	})
}

// dependencies makes the rows of pg_depend. Their kinds are n (normal), a (automatic) and i (internal).
type dependencies struct {
	*reader
	emit emit
}

func (d dependencies) add(catalog, oid, onCatalog, on int64, kind string) {
	d.emit(catalog, oid, 0, onCatalog, on, 0, kind)
}

// onColumns adds a dependency on each of some columns. A nil column stands for the whole table.
func (d dependencies) onColumns(catalog, oid int64, on *relation, kind string, columns ...*schema.Column) {
	numbers := on.numbers(columns)
	slices.Sort(numbers)
	for _, n := range slices.Compact(numbers) {
		d.emit(catalog, oid, 0, classOID, on.oid, n, kind)
	}
}

func (d dependencies) all() {
	for _, rel := range d.relations {
		if rel.kind == "i" {
			d.ofIndex(rel)
		} else if rel.system == nil {
			d.ofRelation(rel)
		}
	}
	for _, c := range d.constraints {
		d.onColumns(constraintOID, c.oid, c.on, "a", c.columns...)
		switch {
		case c.index != nil:
			d.add(classOID, c.index.oid, constraintOID, c.oid, "i")
		case c.link == nil:
			d.onColumns(constraintOID, c.oid, c.on, "n", c.columns...)
		case d.referenced(c.link) != nil:
			x := d.referenced(c.link)
			d.add(constraintOID, c.oid, classOID, x.oid, "n")
			d.onColumns(constraintOID, c.oid, x.on, "n", c.link.To...)
		}
	}
	for _, t := range d.userTypes {
		switch {
		case t.element != nil:
			d.add(typeOID, t.oid, typeOID, t.element.oid, "i")
		case t.of != nil:
			d.add(typeOID, t.oid, classOID, t.of.oid, "i")
		default:
			d.add(typeOID, t.oid, namespaceOID, t.in.oid, "n")
		}
	}
	for _, x := range d.extensions {
		d.add(extensionOID, x.oid, namespaceOID, x.in.oid, "n")
	}
}

func (d dependencies) ofIndex(x *relation) {
	if x.index == nil || x.index.IsConstraint() { // it depends on its constraint
		return
	}
	t, columns := x.on.table, x.indexed()
	if plain := slices.DeleteFunc(x.indexed(), func(c *schema.Column) bool { return c == nil }); len(plain) > 0 {
		columns = plain
	}
	for _, term := range x.shape.Terms {
		columns = append(columns, t.ColumnsAt(term.Value.Columns)...)
	}
	if x.shape.Where != nil {
		columns = append(columns, t.ColumnsAt(x.shape.Where.Columns)...)
	}
	d.onColumns(classOID, x.oid, x.on, "a", columns...)
}

func (d dependencies) ofRelation(rel *relation) {
	d.add(classOID, rel.oid, namespaceOID, rel.in.oid, "n")
	if q := rel.sequence; q != nil && q.owner != nil {
		d.onColumns(classOID, rel.oid, q.owner, choose(q.identity, "i", "a"), q.ownedBy)
	}
	if rel.rule != 0 {
		d.add(rewriteOID, rel.rule, classOID, rel.oid, "i")
		for _, read := range d.view(rel).Reads {
			if n := d.byKeyspace[read[0]]; n != nil && d.byName[[2]string{n.name, read[1]}] != nil {
				d.add(rewriteOID, rel.rule, classOID, d.byName[[2]string{n.name, read[1]}].oid, "n")
			}
		}
	}
	for i, a := range d.attributes(rel) {
		if a.of.oid >= firstOID {
			d.emit(classOID, rel.oid, i+1, typeOID, a.of.oid, 0, "n")
		}
		if oid := rel.defaults[a.column]; oid != 0 {
			d.ofDefault(oid, rel, a)
		}
	}
}

func (d dependencies) ofDefault(oid int64, rel *relation, a attribute) {
	generation := rel.table.Constraints.GenerationOf(a.column)
	d.onColumns(attrdefOID, oid, rel, choose(generation != nil, "i", "a"), a.column)
	switch q := d.drawnBy(rel.table, a.column); {
	case generation != nil:
		d.onColumns(attrdefOID, oid, rel, "n", rel.table.ColumnsAt(generation.Columns)...)
	case q != nil:
		d.add(attrdefOID, oid, classOID, q.oid, "n")
	case a.of.oid >= firstOID:
		d.add(attrdefOID, oid, typeOID, a.of.oid, "n")
	}
}
