package sql

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/query/postgres/settings"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// anonymous is current_user where a client has no role and has named no user.
const anonymous = "anonymous"

func init() {
	defineConstant := func(value func(*binder) *eval.Expr, names ...string) {
		define(0, 0, func(b *binder, _ string, _ []*eval.Expr) *eval.Expr { return value(b) }, names...)
	}
	defineConstant(func(b *binder) *eval.Expr { return constant(eval.Name, cmp.Or(b.session().User, anonymous)) },
		"current_user", "session_user", "current_role")
	synonyms["user"] = "current_user"
	defineConstant(func(b *binder) *eval.Expr { return constant(eval.Name, b.session().Database) },
		"current_database", "current_catalog")
	defineConstant(func(b *binder) *eval.Expr { return constant(types.IntType, strconv.Itoa(int(b.session().PID))) },
		"pg_backend_pid")
	defineConstant(func(*binder) *eval.Expr { return constant(text, "PostgreSQL "+settings.ServerVersion+" (nodedb)") },
		"version")
	defineConstant((*binder).currentSchema, "current_schema")
	define(1, 1, (*binder).currentSchemas, "current_schemas")
	define(1, 2, (*binder).currentSetting, "current_setting")
}

func (b *binder) currentSchema() *eval.Expr {
	if path := b.searchPath(); len(path) > 0 {
		return constant(eval.Name, path[0])
	}
	return eval.Constant(eval.Name, nil)
}

func (b *binder) currentSchemas(name string, args []*eval.Expr) *eval.Expr {
	b.overload(name, [][]*types.Type{{boolean}}, args)
	array := func(names []string) *eval.Expr {
		value := types.AppendCount(nil, len(names))
		for _, name := range names {
			value = types.AppendElement(value, []byte(name))
		}
		return eval.Constant(types.NewArray(eval.Name), value)
	}
	path := b.searchPath()
	implicit := path
	if !slices.Contains(path, "pg_catalog") {
		implicit = append([]string{"pg_catalog"}, path...)
	}
	return b.function("CASE", args[0], array(implicit), array(path))
}

func (b *binder) currentSetting(name string, args []*eval.Expr) *eval.Expr {
	b.session() // so that replicas get all the settings
	f := eval.Overloads(name)[len(args)-1]
	b.overload(name, [][]*types.Type{f.Args}, args)
	return f.Call(args...)
}
