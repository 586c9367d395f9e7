package sql

import (
	"slices"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Overridable are the built-in functions that give way to a user's function of their name, since users have defined
// functions with these names before there were built-in ones.
var Overridable = wordSet("first last rate increase locf interpolate digest hmac " + gapfillName + " " + sharedNames)

// sharedNames may mean a user's function in one stored view, and the built-in one in another. So the built-in function
// gets the calls that the user's function does not accept.
const sharedNames = "host has_sequence_privilege json_to_record jsonb_to_record json_to_recordset jsonb_to_recordset " +
	"json_populate_record jsonb_populate_record json_populate_recordset jsonb_populate_recordset"

var isSharedName = wordSet(sharedNames)

// userAggregates returns the user-defined aggregates that a call can mean.
func (k *block) userAggregates(e *syntax.Expr) (*schema.Keyspace, []*schema.Function) {
	if keyspace, found := k.userFunctions(e); found != nil && found[0].Aggregate { // all of a name are, or none
		k.plan.Qualified = k.plan.Qualified && len(e.Path) > 0
		return keyspace, found
	}
	return nil, nil
}

// overridden binds a call of a user's function that has an overridable name, or returns nil.
func (k *block) overridden(e *syntax.Expr) *eval.Expr {
	if !Overridable[e.Text] {
		return nil
	}
	switch _, found := k.userFunctions(e); {
	case found == nil:
		return nil
	case found[0].Aggregate:
		return k.userAggregate(e)
	case isSharedName[e.Text]:
		var x *eval.Expr
		if k.inSchema || eval.Fails(func() { x = k.selector(e) }) {
			return nil
		}
		return x
	}
	return k.selector(e)
}

// userFunctions returns the user-defined functions that a call can mean. Without a keyspace a built-in function comes
// first, then the keyspaces of the tables in scope, then that of the session.
func (k *block) userFunctions(e *syntax.Expr) (*schema.Keyspace, []*schema.Function) {
	keyspaces := e.Path
	if len(keyspaces) == 0 {
		_, isForm := forms[e.Text]
		_, isWindow := eval.WindowArgs[e.Text]
		if !Overridable[e.Text] && (isForm || isWindow || synonyms[e.Text] != "" || eval.FoldOf(e.Text) != nil ||
			eval.Overloads(e.Text) != nil || plan.IsFunction(e.Text)) {
			return nil, nil
		}
		for s := k.scope; s != nil; s = s.outer {
			for _, f := range s.fields {
				if f.scan != nil && !slices.Contains(keyspaces, f.scan.Table.Keyspace) {
					keyspaces = append(keyspaces, f.scan.Table.Keyspace)
				}
			}
		}
		keyspaces = append(keyspaces, k.plan.Session)
	} else if len(keyspaces) > 1 {
		return nil, nil
	}
	for _, name := range keyspaces {
		keyspace := k.schema.Catalog.Keyspaces[name]
		if keyspace == nil {
			continue
		}
		var found []*schema.Function
		for _, f := range keyspace.Functions {
			if f.Name == e.Text {
				found = append(found, f)
			}
		}
		if found != nil {
			return keyspace, found
		}
	}
	return nil, nil
}

func (k *block) isUserAggregate(e *syntax.Expr) bool {
	_, found := k.userAggregates(e)
	return found != nil
}

// userAggregate returns the result of a user-defined aggregate.
func (k *block) userAggregate(e *syntax.Expr) *eval.Expr {
	if e.Over != nil {
		k.at = e.At
		eval.FailAs(sqlstate.FeatureNotSupported, "the user-defined aggregate %s does not accept OVER", e.Text)
	}
	return k.aggregate(e.Text, e)
}

// CallsUserAggregate reports whether a user-defined aggregate runs on each page.
func (r *Reduction) CallsUserAggregate() bool {
	return r.Group != nil && slices.ContainsFunc(r.Group.Calls, func(c *eval.Call) bool { return c.User != nil })
}

// userFold binds the call of a user-defined aggregate.
func (k *block) userFold(e *syntax.Expr, keyspace *schema.Keyspace, found []*schema.Function) *eval.Call {
	c := &eval.Call{Args: k.exprs(e.Args), Distinct: e.Distinct}
	if e.Filter != nil {
		c.Filter = k.as(e.Filter, boolean)
	}
	if k.at = e.At; e.Order != nil {
		eval.FailAs(sqlstate.FeatureNotSupported, "the user-defined aggregate %s does not accept ORDER BY", e.Text)
	}
	var signatures [][]*types.Type
	for _, f := range found {
		var args []*types.Type
		for _, text := range f.Args {
			t := eval.Must(keyspace.Type(text))
			k.charge(t.Extent().Bytes())
			args = append(args, t)
		}
		signatures = append(signatures, args)
	}
	f := found[k.overload(e.Text, signatures, c.Args)]
	u := eval.Must(plan.CompileAggregate(k.schema, keyspace, f))
	k.charge(len(u.Definition))
	k.plan.Needs, k.Functions = append(k.plan.Needs, u.Needs...), append(k.Functions, u.Definition)
	c.Name, c.User = keyspace.Name+"."+f.Signature(), &eval.UserFold{Reducer: u}
	c.As = k.column(k.title(e), u.Result)
	return c
}

// splitUser adds a user-defined aggregate to both steps, and returns the final step's column.
func (s *steps) splitUser(c *eval.Call) *eval.Expr {
	part := &eval.Call{Name: c.Name, Args: c.Args, Filter: c.Filter, As: s.column("state of "+c.As.Name, types.BlobType)}
	whole := &eval.Call{Name: c.Name, Args: []*eval.Expr{part.As}, As: s.column(c.As.Name, c.As.Type)}
	part.User = &eval.UserFold{Reducer: c.User.Reducer, GivesState: true}
	whole.User = &eval.UserFold{Reducer: c.User.Reducer, TakesStates: true}
	s.first.Calls, s.final.Calls = append(s.first.Calls, part), append(s.final.Calls, whole)
	return whole.As
}
