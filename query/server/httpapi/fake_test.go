package httpapi

import (
	"context"
	"crypto/md5"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/exec"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

// fake is an Engine whose statements are functions by text. Prepared ones get what their markers are.
type fake struct {
	sync.Mutex
	markers map[string][]query.ColumnSpec
	run     map[string]func(s *query.Session, p *query.Params) (*query.Result, error)
	batch   func(kind query.BatchKind, sts []query.BatchStatement, p *query.Params) (*query.Result, error)
	prepare int // calls
}

func (f *fake) RunBuilt(context.Context, *query.Session, cql.Statement, *query.Params) (*query.Result, error) {
	return &query.Result{Kind: query.ResultVoid}, nil
}

func (f *fake) Query(_ context.Context, s *query.Session, cql string, p *query.Params) (*query.Result, error) {
	run := f.run[cql]
	if run == nil {
		return nil, wire.Errorf(wire.CodeSyntax, "line 1:1: no such statement: %s", cql)
	}
	return run(s, p)
}

func (f *fake) Prepare(_ context.Context, _ *query.Session, cql, _ string) (*query.Prepared, error) {
	f.Lock()
	defer f.Unlock()
	f.prepare++
	markers, ok := f.markers[cql]
	if !ok {
		return nil, wire.Errorf(wire.CodeSyntax, "line 1:1: no such statement: %s", cql)
	}
	return &query.Prepared{ID: md5.Sum([]byte(cql)), Markers: markers}, nil
}

func (f *fake) Execute(ctx context.Context, s *query.Session, id [16]byte, p *query.Params) (*query.Result, error) {
	for cql := range f.markers {
		if md5.Sum([]byte(cql)) == id {
			return f.Query(ctx, s, cql, p)
		}
	}
	return nil, wire.Errorf(wire.CodeUnprepared, "unknown id")
}

func (f *fake) Type(ctx context.Context, _ *budget.Meter, s *query.Session, cql string, _ query.JSONValues) (query.Typed, error) {
	prepared, err := f.Prepare(ctx, s, cql, "")
	if err != nil {
		return query.Typed{}, err
	}
	run := func(ctx context.Context, p *query.Params) (*query.Result, error) { return f.Query(ctx, s, cql, p) }
	return query.Typed{Markers: prepared.Markers, Run: run}, nil
}

func (f *fake) Batch(_ context.Context, _ *query.Session, kind query.BatchKind, sts []query.BatchStatement, p *query.Params) (*query.Result, error) {
	return f.batch(kind, sts, p)
}

func (f *fake) Allow(context.Context, *query.Session, string) error { return nil }

func (f *fake) AllowLoad(*query.Session, string, string, bool) error { return nil }

// Again says that all that isn't a SELECT writes the same cells again.
func (f *fake) Again(_ context.Context, _ query.Language, cql, _ string) (exec.Again, error) {
	if strings.HasPrefix(cql, "SELECT") {
		return exec.AgainReads, nil
	}
	return exec.AgainSame, nil
}

// column makes a spec of a name and a CQL type.
func column(t testing.TB, name, cqlType string) query.ColumnSpec {
	t.Helper()
	typ, err := types.Parse(cqlType, func(_, name string) (*types.Type, error) {
		if name != "point" {
			return nil, fmt.Errorf("no type %s", name)
		}
		return &types.Type{Kind: types.UDT, Keyspace: "ks", Name: "point", Fields: []string{"x", "y"}, Elems: []*types.Type{types.IntType, types.VarcharType}}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return query.ColumnSpec{Keyspace: "ks", Table: "t", Name: name, Type: typ}
}

// result makes rows of JSON values.
func result(t testing.TB, columns []query.ColumnSpec, rows ...[]string) *query.Result {
	t.Helper()
	r := &query.Result{Kind: query.ResultRows, Columns: columns, RowCount: len(rows)}
	for _, row := range rows {
		for i, raw := range row {
			v, err := columns[i].Type.FromJSON(json.RawMessage(raw))
			if err != nil {
				t.Fatal(err)
			}
			r.Rows = appendValue(r.Rows, v)
		}
	}
	return r
}

func appendValue(dst, v []byte) []byte {
	if v == nil {
		return binary.BigEndian.AppendUint32(dst, 0xffffffff)
	}
	return append(binary.BigEndian.AppendUint32(dst, uint32(len(v))), v...)
}

func (*fake) Abandon([]byte) {}
