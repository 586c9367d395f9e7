package exec

import "github.com/nodedb/nodedb/vnodes/storeapi"

// leads returns the ways to find the rows by an index. A global index goes before local ones, which ask all over the
// ring.
func (w *walk) leads() ([]storeapi.Lead, error) {
	global, err := w.sel.Where.GlobalLead(&w.r.env)
	if err != nil {
		return nil, err
	}
	if global == nil {
		return w.sel.Where.Leads(&w.r.env)
	}
	return []storeapi.Lead{{Match: global}}, nil
}

// isGlobal reports whether a read goes by a global index. Each token range would read the same replicas' entries, so
// nothing is gained by cutting it into parts.
func isGlobal(spec *storeapi.ReadSpec) bool { return spec.Match != nil && spec.Match.Global != nil }
