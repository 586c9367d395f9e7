package pgcatalog

// This file has the dependencies by which pg_dump orders its statements, and dbt follows CASCADE.

// The OIDs of the catalog's own tables.
const classOID, attrdefOID, namespaceOID, rewriteOID = 1259, 2604, 2615, 2618

func init() {
	fill("pg_rewrite", "oid ev_class rulename=_RETURN ev_type=1 ev_enabled=O is_instead=t", func(r *reader, emit emit) {
		for view := range r.ofKind("v") {
			if view.rule != 0 {
				emit(view.rule, view.oid)
			}
		}
	})
	fill("pg_depend", "classid objid refobjid refobjsubid deptype refclassid=1259", (*reader).dependencyRows)
}

func (r *reader) dependencyRows(emit emit) {
	for rel := range r.ofKind("rSv") {
		switch {
		case rel.rule != 0:
			emit(rewriteOID, rel.rule, rel.oid, 0, "i")
			for _, read := range r.view(rel).Reads {
				if n := r.byKeyspace[read[0]]; n != nil && r.byName[[2]string{n.name, read[1]}] != nil {
					emit(rewriteOID, rel.rule, r.byName[[2]string{n.name, read[1]}].oid, 0, "n")
				}
			}
		case rel.sequence != nil && rel.sequence.owner != nil:
			q := rel.sequence
			emit(classOID, rel.oid, q.owner.oid, q.owner.number(q.ownedBy), choose(q.identity, "i", "a"))
		case rel.table != nil:
			for _, c := range rel.table.Declared() {
				if q := r.sequenceOf[c]; q != nil && rel.defaults[c] != 0 {
					emit(attrdefOID, rel.defaults[c], q.oid, 0, "n")
				}
			}
		}
	}
}
