package plan

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/cql/udf"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// standIn gives a term that compiles to x, so that what is compiled already can be a call's argument.
func (c *compiler) standIn(at cql.Pos, x *Expr) cql.Expr {
	ref := &cql.Column{Ident: cql.Ident{Pos: at, Name: x.Name}}
	if c.standIns == nil {
		c.standIns = map[*cql.Column]*Expr{}
	}
	c.standIns[ref] = x
	return ref
}

// builtIn compiles a call of a built-in function with arguments that are compiled.
func (c *compiler) builtIn(name cql.Ident, args ...*Expr) (*Expr, error) {
	if functions[name.Name] == nil && factories[name.Name] == nil {
		return nil, refuse(dberr.UndefinedFunction, name,
			"Function %s(%s) doesn't exist", name.Name, strings.Join(typesOf(args), ", "))
	}
	call := &cql.Call{Pos: name.Pos, Name: cql.Name{Name: name.Name}}
	for _, a := range args {
		call.Args = append(call.Args, c.standIn(name.Pos, a))
	}
	return c.expr(call, nil, name.Name)
}

func typesOf(args []*Expr) (list []string) {
	for _, a := range args {
		list = append(list, a.Type.String())
	}
	return list
}

// usersOwn gives the functions and aggregates of users that a name means. Without a keyspace it means a built-in one first, then those beside the table.
func (c *compiler) usersOwn(n cql.Name) (k *schema.Keyspace, list []*schema.Function) {
	// Cassandra 5 has none of these functions, so users may have made their own.
	yields := slices.Contains([]string{"dateof", "unixtimestampof", "row_writetime", "row_ttl"}, n.Name)
	if c.table == nil || n.Keyspace == "" && !yields && (IsFunction(n.Name) || isAggregate(n.Name)) {
		return nil, nil
	}
	k, ok := c.schema.Keyspace(cmp.Or(n.Keyspace, c.table.Keyspace))
	if !ok {
		return nil, nil
	}
	return k, slices.DeleteFunc(slices.Clone(k.Functions), func(f *schema.Function) bool { return f.Name != n.Name })
}

// userCall compiles a call of the one of a user's functions or aggregates that fits.
func (c *compiler) userCall(e *cql.Call, k *schema.Keyspace, own []*schema.Function, want *types.Type) (x *Expr, err error) {
	e.Name.Keyspace = k.Name // as results show it
	list := make([]*Function, len(own))
	for i, f := range own {
		if list[i], err = callable(k, f); err != nil {
			return nil, at(e, "%v", err)
		}
		for _, t := range append([]*types.Type{list[i].Result}, list[i].Args...) {
			if err := c.chargeType(t); err != nil {
				return nil, err
			}
		}
	}
	if own[0].Aggregate { // all of a name are, or none
		if c.aggregates == nil || c.inside || !c.grouping {
			return nil, at(e, "Aggregate function %s is not allowed here", e.Name)
		}
		c.inside = true
		defer func() { c.inside = false }()
	}
	if x, err = c.resolve(e, list, want); err != nil {
		return nil, err
	}
	f := own[slices.Index(list, x.Func)]
	if c.calls(k, f); !f.Aggregate {
		return x, nil
	}
	a, result, err := c.folding(e.Pos, k, f, x.Args, len(*c.aggregates))
	*c.aggregates = append(*c.aggregates, a)
	return result, err
}

// calls notes that the statement runs a user's function.
func (c *compiler) calls(k *schema.Keyspace, f *schema.Function) {
	c.plan.Calls, c.plan.Needs = true, append(c.plan.Needs, Need{May: schema.MayExecute, On: f.Resource(k.Name)})
}

// folding compiles a user's aggregate, which is number index of its select list, and what gives its result.
func (c *compiler) folding(pos cql.Pos, k *schema.Keyspace, f *schema.Function, args []*Expr, index int) (a *Aggregate, result *Expr, err error) {
	a = &Aggregate{Kind: AggUser, Initial: f.Initial}
	if a.Type, err = k.Type(f.StateType); err != nil {
		return a, nil, at(pos, "%v", err)
	}
	result = &Expr{Op: OpAggregate, Type: a.Type, Index: index, Name: "state"}
	if a.Arg, err = c.partOf(pos, k, f.State, f.StateArgs(), append([]*Expr{result}, args...)...); err == nil && f.Final != "" {
		result, err = c.partOf(pos, k, f.Final, []string{f.StateType}, result)
	}
	return a, result, err
}

// partOf compiles the call of one of an aggregate's functions, which is the keyspace's own or else built in.
func (c *compiler) partOf(pos cql.Pos, k *schema.Keyspace, name string, signature []string, args ...*Expr) (*Expr, error) {
	own := k.Function(name, signature)
	if own == nil || own.Aggregate {
		return c.builtIn(cql.Ident{Pos: pos, Name: name}, args...)
	}
	c.calls(k, own)
	fn, err := callable(k, own)
	return &Expr{Op: OpCall, Type: fn.Result, Func: fn, Args: args, Name: name, at: pos}, err
}

// step gives a row to the state function of a user's aggregate. One that isn't called on null leaves the state as it is.
func (s *Accumulator) step(env *Env) (err error) {
	call := s.a.Arg
	args := [][]byte{s.state}
	for _, a := range call.Args[1:] {
		v, err := a.Eval(env)
		if err != nil {
			return err
		}
		if IsUnset(v) {
			return a.Errorf("Invalid unset value for argument of %s", call.Name)
		}
		args = append(args, v)
	}
	if call.Func.Nulls || !slices.ContainsFunc(args, func(v []byte) bool { return v == nil }) {
		s.state, err = call.Func.Call(env, call, args)
		s.state = bytes.Clone(s.state) // a built-in one may give a part of the row
	}
	return err
}

// callable gives a user's function as the compiler knows functions.
func callable(k *schema.Keyspace, f *schema.Function) (fn *Function, err error) {
	fn = &Function{Keyspace: k.Name, Name: f.Name, Nulls: f.CalledOnNull, Args: make([]*types.Type, len(f.Args))}
	for i, text := range f.Args {
		if fn.Args[i], err = k.Type(text); err != nil {
			return fn, err
		}
	}
	code := udf.Function{Name: k.Name + "." + f.Signature(), Args: f.ArgNames, Body: f.Body}
	fn.Call = func(env *Env, e *Expr, args [][]byte) ([]byte, error) {
		given := make([]json.RawMessage, len(args))
		for i, v := range args {
			var err error
			if given[i], err = env.toJSON(fn.Args[i], v); err != nil {
				return nil, err
			}
		}
		v, err := code.Call(env.Ended, given)
		if err == nil {
			v, err = env.FromJSON(fn.Result, v)
		}
		if err != nil {
			failed := wire.Errorf(wire.CodeFunctionFailure, "%sexecution of %s failed: %s", where(e.at), code.Name, Shorten(err.Error()))
			failed.Keyspace, failed.Function, failed.ArgTypes = k.Name, f.Name, f.Args
			return nil, withMathReason(failed, err)
		}
		return fn.Result.Canonical(v), nil
	}
	fn.Result, err = k.Type(f.Returns)
	return fn, err
}
