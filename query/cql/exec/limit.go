package exec

import (
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/types"
)

// limits evaluates LIMIT, PER PARTITION LIMIT and the page size.
func (r *request) limits(o *output) (err error) {
	if o.left, err = r.limit(o.sel.Limit, "LIMIT", "limit"); err != nil {
		return err
	}
	if o.perLimit, err = r.limit(o.sel.PerPartition, "PER PARTITION LIMIT", "per partition limit"); err != nil {
		return err
	}
	if r.params.PageSize > 0 {
		o.wanted = r.params.PageSize
	}
	if o.sel.Grouped && o.sel.GroupBy == 0 {
		o.wanted = -1 // one row
	}
	if o.sel.Near != nil {
		if o.left > plan.MaxNear || o.left < 0 {
			return o.sel.Limit.Errorf("Use of ANN OF in an ORDER BY clause requires a LIMIT that is not greater than %d. LIMIT was %d", plan.MaxNear, o.left)
		}
		if o.toward, err = o.sel.Near.Of(&r.env); err != nil {
			return err
		}
	}
	if o.sel.Sort != nil && o.wanted >= 0 {
		o.unsortable = o.sel.Near == nil && (o.left < 0 || o.left > o.wanted)
		o.wanted = -1
	}
	return nil
}

func (r *request) limit(x *plan.Expr, name, noun string) (int, error) {
	if x == nil {
		return -1, nil
	}
	v, err := x.Eval(&r.env)
	switch {
	case err != nil:
		return 0, err
	case plan.IsUnset(v):
		return -1, nil
	case len(v) != 4:
		return 0, dberr.With(dberr.NullValue, x.Errorf("Invalid null value of %s", noun))
	}
	n := int(types.Int32(v))
	if n <= 0 {
		return 0, x.Errorf("%s must be strictly positive", name)
	}
	return n, nil
}
