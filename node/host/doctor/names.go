package doctor

import (
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// nameTables sets the FullSubject of the findings about a table or a column. Their subjects have its stored name.
func (d *Diagnosis) nameTables(c *schema.Catalog) {
	for i := range d.Findings {
		f := &d.Findings[i]
		stored := strings.TrimPrefix(f.Subject, "Table ")
		keyspace, name, _ := strings.Cut(stored, ".")
		t, ok := c.Table(keyspace, name)
		if column := strings.LastIndexByte(name, '.'); !ok && column >= 0 {
			t, ok = c.Table(keyspace, name[:column])
		}
		if !ok {
			continue
		}
		if full := strings.Replace(f.Subject, t.Keyspace+"."+t.Name, t.FullName(), 1); full != f.Subject {
			f.FullSubject = full
		}
	}
}
