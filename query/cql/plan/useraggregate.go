package plan

import (
	"context"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// UserAggregate is a user-defined aggregate, compiled for a caller that keeps the states itself. Values are CQL bytes,
// and nil is null. Immutable.
type UserAggregate struct {
	Args       []*types.Type
	Result     *types.Type
	Needs      []Need // to call it
	Definition string // differs if the aggregate or one of its functions does

	initial              []byte
	step, combine, final *Expr // over Env.Aggregates
}

// CompileAggregate compiles an aggregate of a keyspace.
func CompileAggregate(s *Schema, k *schema.Keyspace, f *schema.Function) (*UserAggregate, error) {
	c := &compiler{schema: s, keyspace: k.Name, plan: &Plan{}}
	c.calls(k, f)
	u := &UserAggregate{initial: f.Initial, Definition: f.Create(k)}
	for _, part := range k.Parts(f) {
		u.Definition += part.Create(k)
	}
	var args []*Expr
	for i, text := range f.Args {
		t, err := k.Type(text)
		if err != nil {
			return nil, err
		}
		u.Args, args = append(u.Args, t), append(args, &Expr{Op: OpAggregate, Type: t, Index: 1 + i, Name: "value"})
	}
	a, result, err := c.folding(cql.Pos{}, k, f, args, 0)
	if err == nil && f.Combine != "" {
		u.combine, err = c.combining(cql.Pos{}, k, f, a.Type)
	}
	if err != nil {
		return nil, err
	}
	u.step, u.final, u.Result, u.Needs = a.Arg, result, result.Type, c.plan.Needs
	return u, nil
}

// combining compiles the call of an aggregate's combine function.
func (c *compiler) combining(pos cql.Pos, k *schema.Keyspace, f *schema.Function, state *types.Type) (*Expr, error) {
	return c.partOf(pos, k, f.Combine, f.CombineArgs(),
		&Expr{Op: OpAggregate, Type: state, Name: "state"}, &Expr{Op: OpAggregate, Type: state, Index: 1, Name: "state"})
}

// Initial returns the state without any row.
func (u *UserAggregate) Initial() []byte { return u.initial }

// Combines reports whether the aggregate has a combine function.
func (u *UserAggregate) Combines() bool { return u.combine != nil }

func envFor(ctx context.Context, values ...[]byte) *Env {
	return &Env{Aggregates: values, Ended: ctx.Done(), Context: ctx}
}

// Step returns the state after one more row.
func (u *UserAggregate) Step(ctx context.Context, state []byte, args [][]byte) ([]byte, error) {
	s := Accumulator{a: &Aggregate{Arg: u.step}, state: state}
	err := s.step(envFor(ctx, append([][]byte{state}, args...)...))
	return s.state, err
}

// Combine returns the state of the rows of two states. If the function is not called on null, a null state is left out.
func (u *UserAggregate) Combine(ctx context.Context, state, other []byte) ([]byte, error) {
	if state == nil && !u.combine.Func.Nulls {
		return other, nil
	}
	s := Accumulator{a: &Aggregate{Arg: u.combine}, state: state}
	err := s.step(envFor(ctx, state, other))
	return s.state, err
}

// Final returns the result of a state.
func (u *UserAggregate) Final(ctx context.Context, state []byte) ([]byte, error) {
	return u.final.Eval(envFor(ctx, state))
}
