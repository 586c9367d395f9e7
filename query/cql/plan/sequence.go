package plan

import (
	"fmt"
	"math"
	"regexp"
	"strconv"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// SequencesTable is the table in which a keyspace keeps the next numbers of its serial and identity columns.
const SequencesTable = "nodedb_sequences"

// Sequence is the default of a serial or identity column. It is stored as the term nextval(), or as identity() for
// GENERATED ALWAYS. Either may have the first number as its argument.
type Sequence struct {
	Start  int64
	Always bool // SQL may not give the column a value
}

var sequenceTerm = regexp.MustCompile(`^(nextval|identity)\((-?\d*)\)$`)

// SequenceOf reports whether a column's default is a sequence.
func SequenceOf(col *schema.Column) (s Sequence, ok bool) {
	m := sequenceTerm.FindStringSubmatch(col.Default)
	if m == nil {
		return s, false
	}
	s = Sequence{Start: 1, Always: m[1] == "identity"}
	if m[2] == "" {
		return s, true
	}
	var err error
	s.Start, err = strconv.ParseInt(m[2], 10, 64)
	return s, err == nil
}

// Term returns the sequence as a default.
func (s Sequence) Term() string {
	name := "nextval"
	if s.Always {
		name = "identity"
	}
	if s.Start == 1 {
		return name + "()"
	}
	return fmt.Sprintf("%s(%d)", name, s.Start)
}

// DefaultIn is DefaultOf for a column of a table, which a sequence needs.
func DefaultIn(t *schema.Table, col *schema.Column) (*Expr, error) {
	if _, ok := SequenceOf(col); ok {
		return nextValue(t, col)
	}
	return DefaultOf(col)
}

// nextValue compiles a sequence. Without a table it can be checked, but not evaluated.
func nextValue(t *schema.Table, col *schema.Column) (*Expr, error) {
	width := map[types.Kind]int{types.Smallint: 2, types.Int: 4, types.Bigint: 8}[col.Type.Kind]
	if width == 0 {
		return nil, fmt.Errorf("identity column %s must be of type smallint, integer or bigint", col.Name)
	}
	most := int64(math.MaxInt64) >> (64 - 8*width)
	call := func(env *Env, _ *Expr, _ [][]byte) ([]byte, error) {
		if t == nil || env.Sources.Next == nil {
			return nil, wire.Errorf(wire.CodeInvalid, "%s can only be the default of a column, in an INSERT", col.Default)
		}
		n, err := env.Sources.Next(t, col)
		if err == nil && (n > most || n < -most-1) {
			err = wire.Errorf(wire.CodeInvalid, "the sequence of column %s has reached the limit of type %s",
				col.Name, col.Type).WithState("2200H")
		}
		return types.AppendInt64(nil, n)[8-width:], err
	}
	return &Expr{Op: OpCall, Type: col.Type, Name: col.Name, Func: &Function{Name: "nextval", Result: col.Type, Call: call}}, nil
}
