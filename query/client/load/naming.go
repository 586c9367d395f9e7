package load

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/vnodes/types"
)

// name decides what the new table calls each column of the file, and returns a note for the user, or "".
func (d *design) name(fields []string, snake bool) (note string) {
	names := make([]string, len(fields))
	for i, field := range fields {
		names[i] = formats.Snake(field)
	}
	names = formats.DistinctNames(names)
	d.renamed = map[string]string{}
	for i, field := range fields {
		if snake {
			d.renamed[field] = names[i]
		} else if types.QuoteName(field) != field && types.QuoteName(names[i]) == names[i] {
			return fmt.Sprintf("the column %.60s must be quoted in every statement; --names snake would name it %.60s",
				types.QuoteName(field), names[i])
		}
	}
	return ""
}

// stored returns the table's name for a column of the file. Only statements use it: sources keep the file's names.
func (d *design) stored(field string) string {
	if name, ok := d.renamed[field]; ok {
		return name
	}
	return field
}

// storedColumns returns the columns under the table's names. Without a design they have these already.
func (d *design) storedColumns(columns []column) []column {
	if d == nil {
		return columns
	}
	columns = slices.Clone(columns)
	for i := range columns {
		columns[i].name = d.stored(columns[i].name)
	}
	return columns
}

// setKey takes the columns of the primary key, by the file's names or the table's.
func (d *design) setKey(key, fields []string) error {
	for _, name := range key {
		i := slices.Index(fields, name)
		if i < 0 {
			i = slices.IndexFunc(fields, func(field string) bool { return d.stored(field) == name })
		}
		if i < 0 {
			return fmt.Errorf("%w: the primary key column %q is not in the file", ErrOptions, name)
		}
		d.key = append(d.key, fields[i])
	}
	return nil
}

// otherCandidates returns the columns outside the key that could be a key alone.
func (d *design) otherCandidates() (names []string) {
	for _, field := range d.candidates {
		if !slices.Contains(d.key, field) {
			names = append(names, d.stored(field))
		}
	}
	return names
}
