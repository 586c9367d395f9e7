package plan

import (
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/sketch"
	"github.com/nodedb/nodedb/vnodes/storage"
	"github.com/nodedb/nodedb/vnodes/types"
)

// MaxNear bounds the LIMIT of ORDER BY … ANN OF.
const MaxNear = 1000

// Near orders rows by how similar their vectors are to another one. It is exact.
type Near struct {
	of      *Expr
	column  *schema.Column
	ordinal int
	similar func(a, b []float32) float32
	measure sketch.Measure
}

// similarities are those that an index may have, by its option in small letters.
var similarities = map[string]func(a, b []float32) float32{"cosine": cosine, "euclidean": euclidean, "dot_product": dotProduct}

var measures = map[string]sketch.Measure{"cosine": sketch.Cosine, "euclidean": sketch.Euclidean, "dot_product": sketch.DotProduct}

const similarityOption = "similarity_function"

// isVector reports an index by which rows can be ordered, and which answers nothing else.
func isVector(x *schema.Index, col *schema.Column) bool {
	return x.Column == col.Name && x.Class() == schema.ClassSAI && col.Type.Kind == types.Vector
}

func (c *compiler) near(st *cql.Select, s *Select) (err error) {
	o := st.OrderBy[0]
	switch {
	case len(st.OrderBy) > 1 && o.ANN != nil && st.OrderBy[1].ANN != nil:
		return at(st.OrderBy[1].Column, "Cannot specify more than one ANN ordering")
	case len(st.OrderBy) > 1:
		return at(st.OrderBy[1].Column, "ANN ordering does not support any other ordering")
	case o.Desc:
		return at(o.Column, "Descending ANN ordering is not supported")
	case s.Grouped || s.Distinct:
		return at(o.Column, "Top-K queries can not be run with aggregation")
	case st.PerPartitionLimit != nil:
		return at(st.PerPartitionLimit, "Top-K queries do not support per-partition limits")
	case st.Limit == nil:
		return at(o.Column, "Top-K queries must have a limit specified, of %d at most", MaxNear)
	}
	n := &Near{}
	if n.column, err = c.column(o.Column); err != nil {
		return err
	}
	for _, x := range s.Table.Indexes {
		if isVector(x, n.column) {
			kind := strings.ToLower(x.Options[similarityOption])
			if kind == "" {
				kind = "cosine"
			}
			n.similar, n.measure = similarities[kind], measures[kind]
		}
	}
	if n.similar == nil {
		return at(o.Column, "ANN ordering by vector requires the column to be indexed: CREATE INDEX ON %s (%s) USING 'sai'", s.Table.Name, n.column.Name)
	}
	n.ordinal = c.ordinal[n.column]
	n.of, err = c.expr(o.ANN, n.column.Type, n.column.Name)
	s.Near, s.Sort, s.Where.OnRows = n, []int{}, true
	return err
}

// Of gives the vector that rows are compared with.
func (n *Near) Of(env *Env) ([]float32, error) {
	v, err := value(env, n.of, n.column)
	if err != nil {
		return nil, err
	}
	of := floatsOf(v)
	if n.measure == sketch.Cosine && zeros(of) {
		return nil, n.of.Errorf("A vector of zeros has no direction: cosine similarity can't compare it")
	}
	return of, nil
}

// Nearest lets replicas skip what can't be among so many rows; nil: they can't tell.
func (n *Near) Nearest(of []float32, rows int) *storage.Nearest {
	if n.column.Kind != schema.Regular {
		return nil
	}
	vector := make([]byte, 0, 4*len(of))
	for _, f := range of {
		vector = types.AppendFloat(vector, f)
	}
	return &storage.Nearest{Column: n.column.ID, Measure: n.measure, Vector: vector, Rows: rows}
}

// Key gives what the row in env is sorted by, the most similar first; nil: it has no vector that can be compared.
func (n *Near) Key(env *Env, of []float32) ([]byte, error) {
	have := floatsOf(env.Row.Value(n.ordinal, n.column))
	if len(have) != len(of) || n.measure == sketch.Cosine && zeros(have) {
		return nil, nil
	}
	return types.FloatType.AppendKey(nil, types.AppendFloat(nil, n.similar(have, of)), true)
}
