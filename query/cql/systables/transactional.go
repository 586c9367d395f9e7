package systables

import "github.com/nodedb/nodedb/vnodes/schema"

func transactionalRows(e *emitter) error {
	return e.eachTable(func(t *schema.Table) error {
		if !t.Transactional() {
			return nil
		}
		var ready, building []string
		for _, x := range t.Indexes.Unique() {
			if x.Unique.Stage == schema.UniqueReady {
				ready = append(ready, x.Name)
			} else {
				building = append(building, x.Name)
			}
		}
		return e.row(fields{
			"keyspace_name": text(t.Keyspace), "table_name": text(t.Name), "migrating": boolean(t.MigratingSince != 0),
			"transactional_mode": text(t.Options.Option(schema.OptionTransactionalMode)),
			"unique_indexes":     textSet(ready), "building": textSet(building),
		})
	})
}
