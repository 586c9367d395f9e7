package sql

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
)

// constructs bind the calls that need their arguments as syntax. One that returns nil leaves the call to the functions
// of its name. The map is filled by init functions only.
var constructs = map[string]func(k *block, e *syntax.Expr) *eval.Expr{}

// bareFunctions are called without parentheses, unless a column has the same name.
var bareFunctions = strings.Fields("current_date current_time current_timestamp localtime localtimestamp " +
	"current_user current_role session_user user current_catalog current_schema current_database")

// parameter is one of a function that accepts named arguments.
type parameter struct {
	name      string
	otherwise string // the default, as an untyped literal; "" if the argument is required
}

// parameters is filled by init functions only.
var parameters = map[string][]parameter{}

func init() {
	constructs["COLLATE"] = collate
	define(3, 3, func(b *binder, _ string, a []*eval.Expr) *eval.Expr {
		return b.function("OR", b.function("BETWEEN", a...), b.function("BETWEEN", a[0], a[2], a[1]))
	}, "BETWEEN SYMMETRIC")
}

// positional returns a call with its named arguments, and the defaults of those left out, in their places.
func positional(e *syntax.Expr) *syntax.Expr {
	list := parameters[e.Text]
	if e.Names == nil && len(e.Args) >= len(list) {
		return e
	}
	out, unnamed := *e, len(e.Args)-len(e.Names)
	out.Names, out.Args = nil, make([]*syntax.Expr, max(len(list), unnamed))
	copy(out.Args, e.Args[:unnamed])
	for n, name := range e.Names {
		i := slices.IndexFunc(list, func(p parameter) bool { return p.name == name })
		if i < 0 {
			eval.FailAs("42883", "function %s has no parameter named %s", e.Text, name)
		}
		if out.Args[i] != nil {
			eval.FailAs("42601", "the parameter %s of function %s is given more than once", name, e.Text)
		}
		out.Args[i] = e.Args[unnamed+n]
	}
	for i, p := range list {
		switch {
		case out.Args[i] != nil:
		case p.otherwise == "":
			eval.FailAs("42883", "function %s requires the argument %s", e.Text, p.name)
		default:
			out.Args[i] = &syntax.Expr{Kind: syntax.String, At: e.At, End: e.End, Text: p.otherwise}
		}
	}
	return &out
}

// construct binds what is not the plain call of a function, or returns nil.
func (k *block) construct(e *syntax.Expr) *eval.Expr {
	if bind := constructs[e.Text]; bind != nil && len(e.Path) == 0 {
		if x := bind(k, e); x != nil {
			return x
		}
	}
	if x := k.rowComparison(e); x != nil {
		return x
	}
	if x := k.conditional(e); x != nil {
		return x
	}
	_, isForm := forms[e.Text]
	switch k.at = e.At; {
	case e.Text == "IS NULL":
		return k.nullTest(e)
	case isSetFunction(e):
		return k.setCall(e)
	case isForm || eval.Overloads(e.Text) != nil:
	case syntax.IsOperator(e.Text):
		refuseLacking(e.Text)
		eval.FailAs("42883", "operator %s does not exist", e.Text)
	case e.Text == strings.ToUpper(e.Text) && !strings.HasPrefix(e.Text, "_"):
		eval.FailAs("0A000", "%s is not supported here", strings.TrimSpace(e.Operator+" "+e.Text))
	}
	return nil
}
