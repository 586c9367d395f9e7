package sql

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/postgres/sqlstate"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/types"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// This file binds the operators and functions of json and jsonb. A column of the type json holds jsonb, so the json_
// functions accept jsonb too.

func init() {
	define(2, 2, (*binder).jsonOperator, "->", "->>", "#>", "#>>", "#-", "?", "?|", "?&")
	defineJSONFunctions("json", eval.JSONText)
	defineJSONFunctions("jsonb", eval.JSONB)
	define(1, 2, (*binder).nestedToJSON, "row_to_json", "array_to_json")
	parameters["jsonb_set"] = []parameter{{"jsonb_in", ""}, {"path", ""}, {"replacement", ""}, {"create_if_missing", "true"}}
}

func defineJSONFunctions(prefix string, t *types.Type) {
	builds := func(name string, least, most int, build func(b *binder, args []*eval.Expr) *eval.Expr) {
		define(least, most, func(b *binder, _ string, args []*eval.Expr) *eval.Expr {
			for i := range args {
				isKey := name == prefix+"_build_object" && i%2 == 0
				if a := args[i]; a.Op == eval.OpParam && b.loose[a] && !isKey {
					b.JSONMarkers = append(b.JSONMarkers, a.Index)
				}
				args[i] = b.withNames(args[i])
			}
			return b.convert(build(b, args), t)
		}, name)
	}
	builds("to_"+prefix, 1, 1, func(b *binder, args []*eval.Expr) *eval.Expr {
		return eval.ToJSON(b.settleAll(args)[0])
	})
	builds(prefix+"_build_array", 0, many, func(b *binder, args []*eval.Expr) *eval.Expr {
		return eval.BuildJSON(false, b.settleAll(args)...)
	})
	builds(prefix+"_build_object", 0, many, func(b *binder, args []*eval.Expr) *eval.Expr {
		if len(args)%2 == 1 {
			eval.FailAs(sqlstate.InvalidParameterValue, "%s_build_object requires keys and values in pairs", prefix)
		}
		for i := 0; i < len(args); i += 2 {
			checkJSONKey(args[i])
		}
		return eval.BuildJSON(true, b.settleAll(args)...)
	})
	builds(prefix+"_object", 1, 2, func(b *binder, args []*eval.Expr) *eval.Expr {
		b.overload(prefix+"_object", [][]*types.Type{{eval.Texts}, {eval.Texts, eval.Texts}}, args)
		return eval.ObjectOfTexts(args...)
	})
	for suffix, operator := range map[string]string{"": "#>", "_text": "#>>"} {
		define(2, many, func(b *binder, name string, args []*eval.Expr) *eval.Expr {
			signature := append([]*types.Type{documentType(t, args[0])}, slices.Repeat([]*types.Type{text}, len(args)-1)...)
			b.overload(name, [][]*types.Type{signature}, args)
			return b.function(operator, args[0], b.function("ARRAY", args[1:]...))
		}, prefix+"_extract_path"+suffix)
	}
	defineJSONAggregate(prefix+"_agg", t, 1, eval.AggregateJSON)
	defineJSONAggregate(prefix+"_object_agg", t, 2, eval.AggregateJSONObject)
	defineJSONSet(prefix+"_array_elements", t, jsontree.Array, []string{"value"}, nil)
	defineJSONSet(prefix+"_array_elements_text", t, jsontree.Array, []string{"value"}, text)
	defineJSONSet(prefix+"_each", t, jsontree.Object, []string{"key", "value"}, nil)
	defineJSONSet(prefix+"_each_text", t, jsontree.Object, []string{"key", "value"}, text)
	defineJSONSet(prefix+"_object_keys", t, jsontree.Object, nil, text)
}

// documentType is the type in which a function that is declared for t takes its document.
func documentType(t *types.Type, document *eval.Expr) *types.Type {
	if document.Type.Kind == types.JSON {
		return eval.JSONB
	}
	if t.Equal(document.Type) { // it may be eval.JSONColumn
		return document.Type
	}
	return t
}

func (b *binder) settleAll(args []*eval.Expr) []*eval.Expr {
	for _, a := range args {
		b.settle(a)
	}
	return args
}

func checkJSONKey(key *eval.Expr) {
	if len(key.Type.Elems) > 0 || eval.IsJSON(key.Type) {
		eval.FailAs(sqlstate.InvalidParameterValue, "the key of a JSON object must be a scalar, but %s is of type %s", key,
			eval.TypeName(key.Type))
	}
}

// defineJSONAggregate defines an aggregate as a function of the result of array_agg.
func defineJSONAggregate(name string, t *types.Type, arguments int, finish func(*eval.Expr) *eval.Expr) {
	define(2, 2, func(b *binder, _ string, args []*eval.Expr) *eval.Expr {
		checkJSONKey(args[0])
		return eval.Pair(b.settle(args[0]), b.settle(args[1]))
	}, "JSON PAIR")
	define(arguments, arguments, nil, name) // for the list of functions: the construct comes first
	constructs[name] = func(k *block, e *syntax.Expr) *eval.Expr {
		takes(name, len(e.Args), arguments, arguments)
		collect := *e
		if collect.Text = "array_agg"; arguments == 2 {
			collect.Args = []*syntax.Expr{{Kind: syntax.Call, At: e.At, End: e.End, Text: "JSON PAIR", Args: e.Args}}
		}
		return k.convert(finish(k.withNames(k.call(&collect))), t)
	}
}

// defineJSONSet defines a function over the children of an array or object. If last is nil, the last column has the
// type of the document.
func defineJSONSet(name string, t *types.Type, kind jsontree.Kind, names []string, last *types.Type) {
	defineSet(name, func(b *binder, args []*eval.Expr) *eval.Generator {
		if len(args) != 1 || !b.fits(args[0], documentType(t, args[0])) {
			return nil
		}
		args[0] = b.convert(args[0], documentType(t, args[0]))
		columns := []*types.Type{text, last}[2-max(1, len(names)):]
		if last == nil {
			columns[len(columns)-1] = args[0].Type
		}
		return &eval.Generator{Args: args, Names: names, Types: columns, Each: eval.EachChild(name, kind, columns)}
	})
}

func (b *binder) nestedToJSON(name string, args []*eval.Expr) *eval.Expr {
	if t := args[0].Type; len(t.Elems) == 0 || eval.IsSequence(t) != (name == "array_to_json") {
		eval.FailAs(sqlstate.UndefinedFunction, "%s does not accept %s; use to_json", name, eval.TypeName(t))
	}
	args = append(args, constant(boolean, "false"))[:2]
	b.overload(name, [][]*types.Type{{nil, boolean}}, args)
	return eval.NestedToJSON(name, b.withNames(args[0]), args[1])
}

// jsonOperator applies one of eval.JSONOperators.
func (b *binder) jsonOperator(name string, args []*eval.Expr) *eval.Expr {
	if !b.loose[args[0]] && args[0].Type.Equal(text) {
		eval.FailAs(sqlstate.UndefinedFunction, "operator %s does not accept text; cast %s to jsonb", name, args[0])
	}
	if x := b.stepByParameter(name, args); x != nil {
		return x
	}
	if len(args) == 2 && eval.IsNumber(args[1].Type) {
		b.conversions.altering++ // as a text it would be a key
	}
	var signatures [][]*types.Type
	for _, f := range eval.JSONOperators[name] {
		signatures = append(signatures, f.Args)
	}
	x := eval.JSONOperators[name][b.overload(name, signatures, args)].Call(args...)
	if x.Type.Equal(eval.JSONText) { // a part of an eval.JSONColumn is one too
		x.Type = args[0].Type
	}
	return x
}

// overNested binds a name that other types use too if its arguments are JSON or arrays, and otherwise returns nil.
func (b *binder) overNested(name string, args []*eval.Expr) *eval.Expr {
	isTree := func(e *eval.Expr) bool { return e.Type.Kind == types.JSON }
	isStored := func(e *eval.Expr) bool { return isTree(e) || e.Type.IsJSONText() }
	switch rest, isText := strings.CutPrefix(name, "json_"); {
	case len(args) == 1 && isText && isTree(args[0]) && eval.Overloads(name) != nil:
		return b.function("jsonb_"+rest, args...)
	case len(args) == 1 && name == "json_strip_nulls" && args[0].Type.IsJSONText():
		return eval.Cast(b.function(name, eval.Cast(eval.Cast(args[0], text), eval.JSONText)), eval.JSONColumn)
	case len(args) != 2:
	case name == "-" && isStored(args[0]), (name == "@>" || name == "<@") && slices.ContainsFunc(args, isStored):
		return b.jsonOperator(name, args)
	case name != "||":
	case slices.ContainsFunc(args, isStored) && b.fits(args[0], eval.JSONB) && b.fits(args[1], eval.JSONB):
		return b.jsonOperator(name, args)
	default:
		return b.concatArrays(args)
	}
	return nil
}
