package kinds

import "errors"

func saveAndTruncate(r *round, tables []*table) error {
	save(tables)
	return forEach(tables, func(tb *table) error {
		clear(tb.records)
		return r.on(tb, func() error { return errors.Join(r.admin.cql(tb.format("TRUNCATE {table}")), tb.add(r.admin)) })
	})
}

func undrop(r *round, tables []*table) error {
	return run(withNames(tables, "undrop", "--merge", r.source.host()))
}
