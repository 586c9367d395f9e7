package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/storeapi"
	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/vector/sketch"
)

// MaxNear bounds the LIMIT of ORDER BY … ANN OF.
const MaxNear = 1000

// Near orders rows by how similar their vectors are to another one.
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

const (
	similarityOption = "similarity_function"
	// exactRowsOption is the number of vectors on a node up to which searches are exact, or allRows.
	exactRowsOption  = "exact_rows"
	allRows          = "all"
	defaultExactRows = 100_000
	// recallEffort multiplies the work of an approximate search for 'optimize_for': 'recall'.
	recallEffort = 3
)

func similarityOf(x *schema.Index) string {
	return cmp.Or(strings.ToLower(x.Options[similarityOption]), "cosine")
}

// VectorOptions returns how storage keeps an approximate index for x; nil: it keeps none.
func VectorOptions(t *schema.Table, x *schema.Index) *storeapi.VectorOptions {
	col, ok := t.Column(x.Column)
	if !ok || !isVector(x, col) || col.Kind != schema.Regular || col.HiddenUpTo != nil || t.Options.Memory ||
		strings.EqualFold(x.Options[exactRowsOption], allRows) {
		return nil
	}
	o := &storeapi.VectorOptions{
		Measure: measures[similarityOf(x)], Dimensions: col.Type.Dim, ExactRows: defaultExactRows, Effort: 1,
	}
	if rows, err := strconv.ParseInt(x.Options[exactRowsOption], 10, 64); err == nil {
		o.ExactRows = rows
	}
	if strings.EqualFold(x.Options["optimize_for"], "recall") {
		o.Effort = recallEffort
	}
	return o
}

// isVector reports an index by which rows can be ordered, and which answers nothing else.
func isVector(x *schema.Index, col *schema.Column) bool {
	return x.Column == col.Name && x.Class() == schema.ClassSAI && col.Type.Kind == types.Vector
}

// Searchable reports whether a column has an index by which rows can be ordered. Its vectors are of floats.
func Searchable(t *schema.Table, col *schema.Column) bool {
	return slices.ContainsFunc(t.Indexes, func(x *schema.Index) bool { return isVector(x, col) })
}

// Finite reports whether a vector of floats is free of NaN and infinity.
func Finite(vector []byte) bool {
	for ; len(vector) >= 4; vector = vector[4:] {
		if !finite(types.Float32(vector)) {
			return false
		}
	}
	return true
}

func finite(f float32) bool { return math.Abs(float64(f)) <= math.MaxFloat32 }

// rank is the similarity that a row is ordered by. Where sums of float32 overflow or underflow, it is computed from
// float64: NaN or infinity would be the nearest to everything.
func (n *Near) rank(a, b []float32) float32 {
	if n.measure == sketch.Euclidean || moderate(dot(a, a)) && moderate(dot(b, b)) {
		return n.similar(a, b)
	}
	var ab, aa, bb float64
	for i := range a {
		x, y := float64(a[i]), float64(b[i])
		ab += x * y
		aa += x * x
		bb += y * y
	}
	if n.measure == sketch.Cosine {
		ab /= math.Sqrt(aa * bb)
	}
	return float32(max(-math.MaxFloat32, min((1+ab)/2, math.MaxFloat32)))
}

// moderate reports whether the squared length of a vector is far from the limits of float32.
func moderate(squares float32) bool { return squares > 1e-30 && squares < 1e30 }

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
			n.similar, n.measure = similarities[similarityOf(x)], measures[similarityOf(x)]
		}
	}
	if n.similar == nil {
		// Only CQL has this statement, and it has no DATABASE.SCHEMA.TABLE. So the name is the one in the query.
		advice := fmt.Sprintf("CREATE INDEX ON %s (%s) USING 'sai'", st.Table, types.QuoteName(n.column.Name))
		if err := s.Table.Supports(schema.FeatureLocalIndex); err != nil {
			advice = err.Error()
		} else if s.Table.Series != nil || s.Table.View != nil {
			advice = "a series table or a materialized view cannot have such an index"
		}
		return at(o.Column, "ANN ordering by vector requires the column to be indexed: %s", advice)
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
	if !Finite(v) {
		return nil, n.of.Errorf("The vector of ANN OF contains NaN or infinity; search with finite numbers")
	}
	of := floatsOf(v)
	if n.measure == sketch.Cosine && zeros(of) {
		return nil, n.of.Errorf("Cosine similarity is undefined for an all-zero vector; search with a non-zero vector")
	}
	return of, nil
}

// Nearest lets replicas skip what can't be among so many rows; nil: they can't tell.
func (n *Near) Nearest(of []float32, rows int) *storeapi.Nearest {
	if n.column.Kind != schema.Regular || n.column.HiddenUpTo != nil { // hidden vectors would outrank visible ones
		return nil
	}
	vector := make([]byte, 0, 4*len(of))
	for _, f := range of {
		vector = types.AppendFloat(vector, f)
	}
	return &storeapi.Nearest{Column: n.column.ID, Measure: n.measure, Vector: vector, Rows: rows}
}

// Key gives what the row in env is sorted by, the most similar first; nil: it has no vector that can be compared.
func (n *Near) Key(env *Env, of []float32) ([]byte, error) {
	stored := env.Row.Value(n.ordinal, n.column)
	have := floatsOf(stored)
	if len(have) != len(of) || !Finite(stored) || n.measure == sketch.Cosine && zeros(have) {
		return nil, nil
	}
	return types.FloatType.AppendKey(nil, types.AppendFloat(nil, n.rank(have, of)), true)
}
