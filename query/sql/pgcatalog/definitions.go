package pgcatalog

import (
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// The texts of pg_get_viewdef and its like.

func columnList(columns []*schema.Column) string {
	var names []string
	for _, c := range columns {
		names = append(names, quote(c.Name))
	}
	return strings.Join(names, ", ")
}

func (r *reader) view(rel *relation) View { return r.Binder.View(r.x, rel.in.keyspace, rel.name) }

// viewDefinition returns NULL for a relation that is no view.
func (r *reader) viewDefinition(rel *relation) any {
	switch {
	case rel.kind == "m":
		t := rel.table
		return fmt.Sprintf(" SELECT %s\n   FROM %s\n  WHERE %s;", columnList(t.Declared()),
			r.shortName(r.byName[[2]string{rel.in.name, t.Base.Name}]), t.View.WhereText(t.Base))
	case rel.kind == "v" && rel.system == nil:
		return " " + r.view(rel).Query + ";"
	}
	return nil
}

func (r *reader) arguments(f *function, named bool, separator string) string {
	var list []string
	for i, name := range f.Args {
		argument := r.typeOfCQL(f, name).long
		if named && i < len(f.ArgNames) {
			argument = quote(f.ArgNames[i]) + " " + argument
		}
		list = append(list, argument)
	}
	return strings.Join(list, separator)
}

// prettySize is pg_size_pretty. Below 10240 of a unit, it stays in that unit.
func prettySize(bytes int64) string {
	const limit = 10 << 10
	if -limit < bytes && bytes < limit {
		return fmt.Sprintf("%d bytes", bytes)
	}
	halves, unit := bytes/512, 0
	units := []string{"kB", "MB", "GB", "TB", "PB"}
	for ; unit < len(units)-1 && max(halves, -halves) >= 2*limit-1; unit++ {
		halves /= 1024
	}
	return fmt.Sprintf("%d %s", (halves+choose[int64](halves < 0, -1, 1))/2, units[unit])
}
