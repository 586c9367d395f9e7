package exec

import "github.com/nodedb/nodedb/vnodes/schema"

// storeAndChange makes a schema change. If that ends a table's missing values, it first writes them to the rows. Those
// writes change no value, so they are no part of a SQL transaction, and stay if the change fails.
func (r *request) storeAndChange(ch *schema.Change) (schema.Target, string, error) {
	catalog := r.x.Catalog()
	t, ok := catalog.Table(ch.Keyspace, ch.Name)
	if ok = ok && t.Missing().EndedBy(ch); ok {
		t, ok = r.x.cluster.Catalog().TableByStorage(t.Storage) // This one has the columns that a draft drops.
	}
	if !ok || !t.Missing().Any() {
		return r.x.changeSchema(r.ctx, ch)
	}
	if _, _, err := catalog.Apply(new(ch.WithStored(t, 0)), catalog.Epoch+1); err != nil {
		return schema.Target{}, "", err
	}
	if r.x.draft != nil {
		if err := r.x.draft.LockFor(r.ctx, ch); err != nil {
			return schema.Target{}, "", err
		}
		t = r.x.draft.Holding(t)
	}
	if err := r.x.Constraints(r.ctx, nil).StoreMissing(t, r.x.cluster.AdmitPast); err != nil {
		return schema.Target{}, "", transactionError(err, splitAdvice)
	}
	return r.x.changeSchema(r.ctx, new(ch.WithStored(t, r.x.cluster.Timestamp())))
}
