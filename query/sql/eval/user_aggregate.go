package eval

import "context"

// Reducer is a user-defined aggregate. Values and states are CQL bytes, and nil is NULL.
type Reducer interface {
	Initial() []byte
	Step(ctx context.Context, state []byte, args [][]byte) ([]byte, error)
	Combines() bool
	Combine(ctx context.Context, state, other []byte) ([]byte, error)
	Final(ctx context.Context, state []byte) ([]byte, error)
}

// UserFold is the call of a user-defined aggregate, or one of its two steps. Between the steps a state is a blob.
type UserFold struct {
	Reducer
	GivesState, TakesStates bool
}

// fold returns the aggregate function of a call.
func (c *Call) fold() *Fold {
	if c.User == nil {
		return folds[c.Name]
	}
	return &Fold{bytes: 64, begin: func(x *Run, _ *Call) AggregateState {
		return &userState{ctx: x.Ctx, fold: c.User, state: c.User.Initial()}
	}}
}

type userState struct {
	ctx   context.Context
	fold  *UserFold
	state []byte
	begun bool
}

func (s *userState) Add(args []*Vector, i int) int {
	before := len(s.state)
	switch {
	case !s.fold.TakesStates:
		values := make([][]byte, len(args))
		for k, v := range args {
			values[k] = v.Value(i)
		}
		s.state = Must(s.fold.Step(s.ctx, s.state, values))
	case s.begun:
		s.state = Must(s.fold.Combine(s.ctx, s.state, args[0].Value(i)))
	default: // it began with the initial state already
		s.state = args[0].Value(i)
	}
	if !s.begun {
		before, s.begun = 0, true
	}
	return len(s.state) - before
}

func (s *userState) Result(out *Vector, i int) {
	value := s.state
	if !s.fold.GivesState {
		value = Must(s.fold.Final(s.ctx, value))
	}
	out.Set(i, ValueOf(out.Type, value), 0)
}
