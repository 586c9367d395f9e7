package plan

import "github.com/nodedb/nodedb/vnodes/schema"

// Written holds the clustering values of a write as the statement gave them: for each restriction, by their encoding.
type Written struct {
	table  *schema.Table
	points []map[string][][]byte
	widths []int // columns of each restriction
}

// Written evaluates the clustering restrictions, which are all = or IN.
func (w *Where) Written(env *Env) (*Written, error) {
	out := &Written{table: w.Table}
	for i := range w.Clustering {
		r := &w.Clustering[i]
		points, err := r.Relations[0].points(env)
		if err != nil {
			return nil, err
		}
		byKey := make(map[string][][]byte, len(points))
		for _, values := range points {
			var key []byte
			for j, c := range r.Columns {
				if key, err = c.Type.AppendKey(key, values[j], c.Desc); err != nil {
					return nil, err
				}
			}
			byKey[string(key)] = values
		}
		out.points, out.widths = append(out.points, byKey), append(out.widths, len(r.Columns))
	}
	return out, nil
}

// Spelling returns the spelling (schema.Table.Spelling) of one of the rows that the restrictions name.
func (w *Written) Spelling(key []byte) ([]byte, error) {
	var written [][]byte
	rest := key
	for i, byKey := range w.points {
		from := rest
		for _, c := range w.table.Clustering[len(written):][:w.widths[i]] {
			var err error
			if _, rest, err = c.Type.DecodeKey(rest, c.Desc); err != nil {
				return nil, err
			}
		}
		values, ok := byKey[string(from[:len(from)-len(rest)])]
		if !ok { // a function such as now() has given another value this time
			all, err := w.table.SplitClustering(nil, key)
			if err != nil {
				return nil, err
			}
			values = all[len(written):][:w.widths[i]]
		}
		written = append(written, values...)
	}
	return w.table.Spelling(key, written)
}
