package plan

import (
	"cmp"
	"slices"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// typeIn resolves a type as written in a keyspace.
func (c *compiler) typeIn(keyspace string, n *cql.TypeName) (*types.Type, error) {
	k, ok := c.schema.Keyspace(keyspace)
	if !ok {
		return nil, refuse(dberr.UndefinedKeyspace, n, "Keyspace '%s' doesn't exist", keyspace)
	}
	t, err := k.BoundedType(n.String())
	if err == nil {
		err = c.chargeType(t)
	}
	if err != nil {
		return nil, at(n, "%v", err)
	}
	return t, nil
}

// parameters gives a null of each type of a function's signature.
func (c *compiler) parameters(keyspace string, list ...*cql.TypeName) (nulls []*Expr, err error) {
	for _, n := range list {
		t, err := c.typeIn(keyspace, n)
		if err != nil {
			return nil, err
		}
		if t.HasJSON() {
			return nil, at(n, "User-defined functions cannot take or return json; use text, and CAST(column AS text)")
		}
		if n.Name == "frozen" && t.Kind != types.Tuple {
			return nil, at(n, "Argument '%s' cannot be frozen; remove frozen<> modifier from '%[1]s'", n)
		}
		nulls = append(nulls, &Expr{Op: OpConst, Type: t, Name: t.String()})
	}
	return nulls, nil
}

func (c *compiler) createFunction(ch *Change, st *cql.CreateFunction) error {
	ch.Op, ch.IfExists = schema.CreateFunction, st.IfNotExists
	if err := c.named(ch, st.Name); err != nil {
		return err
	}
	if st.Replace && st.IfNotExists {
		return at(st, "Cannot use both 'OR REPLACE' and 'IF NOT EXISTS' directives")
	}
	all, err := c.parameters(ch.Keyspace, append([]*cql.TypeName{cmp.Or(st.Returns, st.StateType)}, st.Args...)...)
	if err != nil {
		return err
	}
	k, _ := c.schema.Keyspace(ch.Keyspace)
	f := &ch.More.Function
	*f = schema.Function{Name: ch.Name, Args: typesOf(all[1:]), Returns: all[0].Type.String(), Aggregate: st.Aggregate}
	need := Need{May: schema.MayCreate, On: schema.FunctionsResource(k.Name)}
	if st.Replace && k.Function(f.Name, f.Args) != nil {
		ch.More.Replace, need = true, Need{May: schema.MayAlter, On: f.Resource(k.Name)}
	}
	if c.plan.Needs = append(c.plan.Needs, need); st.Aggregate {
		return c.createAggregate(k, f, st, all[0].Type, all[1:])
	}
	f.CalledOnNull, f.Language, f.Body = st.CalledOnNull, st.Language.Name, st.Body
	for _, id := range st.ArgNames {
		if slices.Contains(f.ArgNames, id.Name) {
			return at(id, "Duplicate argument names for given function %s: %s", f.Name, id.Name)
		}
		f.ArgNames = append(f.ArgNames, id.Name)
	}
	if f.Language != "javascript" {
		return at(st.Language, "Language %s is not supported: use LANGUAGE javascript, "+
			"with a body such as 'return a + b;'", f.Language)
	}
	ch.note("BODY", st.BodyAt)
	return nil
}

func (c *compiler) createAggregate(k *schema.Keyspace, f *schema.Function, st *cql.CreateFunction, state *types.Type, args []*Expr) (err error) {
	f.State, f.Final, f.StateType = st.State.Name, st.Final.Name, state.String()
	if st.Initial != nil {
		f.InitialText = st.Initial.String()
		if f.Initial, err = c.fixed(st.Initial, state, "INITCOND"); err != nil {
			return err
		}
	}
	a, result, err := c.folding(st.State.Pos, k, f, args, 0)
	switch {
	case err != nil:
		return err
	case !thawed(a.Arg.Type).Equal(thawed(state)):
		return at(st.State, "State function %s return type must be the same as the first argument type - check STYPE, argument and return types", f.State)
	case f.Initial == nil && !a.Arg.Func.Nulls:
		return at(st.State, "Cannot create aggregate '%s' without INITCOND because state function %s does not accept 'null' arguments", f.Name, a.Arg.Func)
	}
	if f.Returns, f.Combine = result.Type.String(), st.Combine.Name; f.Combine == "" {
		return nil
	}
	combine, err := c.combining(st.Combine.Pos, k, f, state)
	if err == nil && !thawed(combine.Type).Equal(thawed(state)) {
		return at(st.Combine, "Combine function %s must return the state type %s, but returns %s", f.Combine, state, combine.Type)
	}
	return err
}

// signed finds the functions and aggregates of a name, and of some types unless these are nil.
func (c *compiler) signed(n cql.Name, args []*cql.TypeName) ([]*schema.Function, error) {
	if c.in(n) == "" {
		return nil, refuse(dberr.UndefinedTable, n, noKeyspace)
	}
	k, ok := c.schema.Keyspace(c.in(n))
	if !ok {
		return nil, nil
	}
	given, err := c.parameters(k.Name, args...)
	return slices.DeleteFunc(slices.Clone(k.Functions), func(f *schema.Function) bool {
		return f.Name != n.Name || args != nil && !slices.Equal(f.Args, typesOf(given))
	}), err
}

// dropFunction gives a *Change, or *Nothing.
func (c *compiler) dropFunction(st *cql.DropFunction) (any, error) {
	found, err := c.signed(st.Name, st.Args)
	f := schema.Function{Name: st.Name.Name, Aggregate: st.Aggregate}
	switch absent := len(found) == 0 || found[0].Aggregate != st.Aggregate; {
	case err != nil:
		return nil, err
	case absent && st.IfExists:
		return &Nothing{}, nil
	case absent:
		name := f.Name
		for _, a := range st.Args {
			f.Args = append(f.Args, a.String())
		}
		if st.Args != nil {
			name = f.Signature()
		}
		keyspace := cmp.Or(st.Name.Keyspace, c.schema.SchemaName(c.keyspace))
		return nil, f.Undefined(at(st.Name, "%s '%s.%s' doesn't exist", f.Kind(), keyspace, name))
	case len(found) > 1:
		return nil, at(st.Name, "'%s %s' matches multiple function definitions; specify the argument types, as in %s", st.Kind(), f.Name, found[0].Signature())
	}
	f.Args = found[0].Args
	c.plan.Needs = []Need{{May: schema.MayDrop, On: f.Resource(c.in(st.Name))}}
	ch := &Change{Change: schema.Change{Op: schema.DropFunction, IfExists: st.IfExists, More: schema.More{Function: f}}}
	return ch, c.named(ch, st.Name)
}
