package pgcatalog

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/dbname"
	"github.com/nodedb/nodedb/vnodes/types"
)

var (
	quote = eval.QuoteIdent
	// identifier has a quoted or a plain name, and then a dot or nothing.
	identifier = regexp.MustCompile(`^\s*(?:"((?:[^"]|"")+)"|([\pL_][\pL\pN_$]*))\s*(\.?)`)
)

// parseIdent splits a qualified name. rest is what follows it; parts is nil if the text starts with no valid name.
func parseIdent(text string) (parts []string, rest string) {
	if len(text) > eval.MaxPattern {
		eval.FailAs("42622", "a name may have at most %d KiB", eval.MaxPattern>>10)
	}
	for {
		m := identifier.FindStringSubmatch(text)
		if m == nil {
			return nil, text
		}
		parts, text = append(parts, strings.ReplaceAll(m[1], `""`, `"`)+strings.ToLower(m[2])), text[len(m[0]):]
		if m[3] == "" {
			return parts, text
		}
	}
}

// schemasFor splits a name, and returns the schemas in which it is looked for.
func (r *reader) schemasFor(text string) (schemas []string, name string) {
	parts, rest := parseIdent(text)
	if len(parts) == 3 && parts[0] == r.Session.Database {
		parts = parts[1:]
	}
	switch {
	case rest == "" && len(parts) == 1:
		return append(r.path(), PGCatalog), parts[0]
	case rest == "" && len(parts) == 2 && parts[0] == dbname.Temporary:
		return []string{r.Session.Temporary}, parts[1]
	case rest == "" && len(parts) == 2:
		return parts[:1], parts[1]
	}
	return nil, ""
}

// path returns the schemas in which a relation is looked for.
func (r *reader) path() []string {
	return slices.Clip(append([]string{r.Session.Temporary}, r.Path...))
}

func (r *reader) find(schemas []string, name string) *relation {
	for _, in := range schemas {
		if rel := r.byName[[2]string{in, name}]; rel != nil {
			return rel
		}
	}
	return nil
}

// visible reports whether a relation's name alone finds it.
func (r *reader) visible(rel *relation) bool {
	first := r.find(r.path(), rel.name)
	return first == nil && rel.in.name == PGCatalog || first != nil && first.in == rel.in
}

func (rel *relation) qualified() string { return quote(rel.in.name) + "." + quote(rel.name) }

func (r *reader) shortName(rel *relation) string {
	if r.visible(rel) {
		return quote(rel.name)
	}
	return rel.qualified()
}

func (r *reader) functionName(f *function) string {
	return choose(r.inPath(f.in.name), "", quote(f.in.name)+".") + quote(f.Name)
}

// nameOf prints an OID as a value of regclass or one of its like.
func (r *reader) nameOf(t *types.Type, oid int64) string {
	switch object := r.byOID[oid].(type) {
	case *relation:
		if t.Equal(eval.RegClass) {
			return r.shortName(object)
		}
	case *namespace:
		if t.Equal(eval.RegNamespace) {
			return quote(object.name)
		}
	case *function:
		if t.Equal(eval.RegProc) {
			return r.functionName(object)
		} else if t.Equal(eval.RegProcedure) {
			return r.functionName(object) + "(" + r.arguments(object, false, ",") + ")"
		}
	}
	switch io := oid - firstIOFunction; {
	case oid == 0:
		return "-"
	case t.Equal(eval.RegType) && r.typeName(oid, -1) != "":
		return r.typeName(oid, -1)
	case t.Equal(eval.RegRole) && r.roleName(oid) != "":
		return quote(r.roleName(oid))
	case t.Equal(eval.RegProc) && io >= 0 && io < int64(len(ioFunctions)):
		return ioFunctions[io]
	}
	return strconv.FormatInt(oid, 10)
}

// lookup finds the OID of a name of regclass or one of its like. It returns 0 if there is none.
func (r *reader) lookup(t *types.Type, text string) int64 {
	if t.Equal(eval.RegType) {
		return r.lookupType(text)
	}
	if t.Equal(eval.RegProc) || t.Equal(eval.RegProcedure) {
		return r.lookupFunction(text)
	}
	switch schemas, name := r.schemasFor(text); {
	case t.Equal(eval.RegRole):
		return r.roleOID(name)
	case t.Equal(eval.RegNamespace):
		return r.namespaceOID(name)
	case r.find(schemas, name) != nil:
		return r.find(schemas, name).oid
	case len(name) > syntax.MaxName && r.Session.InDatabase: // the statement that created it has truncated the name
		if rel := r.find(schemas, syntax.Truncate(name, syntax.MaxName)); rel != nil {
			return rel.oid
		}
	}
	return 0
}

func (r *reader) namespaceOID(name string) int64 {
	if i := slices.IndexFunc(r.namespaces, func(n *namespace) bool { return n.name == name }); i >= 0 {
		return r.namespaces[i].oid
	}
	return 0
}

func (r *reader) lookupFunction(text string) (oid int64) {
	text, list, hasArguments := strings.Cut(text, "(")
	var wanted []string
	for name := range strings.SplitSeq(strings.TrimSuffix(strings.TrimSpace(list), ")"), ",") {
		if t := typeNamed(name); t != nil {
			name = t.long
		}
		wanted = append(wanted, name)
	}
	schemas, name := r.schemasFor(text)
	for _, f := range r.functions {
		if f.Name != name || !slices.Contains(schemas, f.in.name) {
			continue
		}
		if !hasArguments && oid != 0 {
			eval.FailAs("42725", "more than one function named %q", name)
		}
		if !hasArguments || r.arguments(f, false, ",") == strings.Join(wanted, ",") {
			oid = f.oid
		}
	}
	if i := slices.Index(ioFunctions, name); i >= 0 && oid == 0 {
		return firstIOFunction + int64(i)
	}
	return oid
}

// missing has the SQLSTATE and the noun for a name that is not found.
var missing = map[string][2]string{
	"regclass": {"42P01", "relation"}, "regtype": {"42704", "type"}, "regrole": {"42704", "role"},
	"regnamespace": {"3F000", "schema"}, "regproc": {"42883", "function"}, "regprocedure": {"42883", "function"},
}

// parse reads a name or a number as a value of regclass or one of its like, or fails.
func (r *reader) parse(t *types.Type, text string) int64 {
	if n, err := strconv.ParseUint(text, 10, 32); err == nil || text == "-" {
		return int64(n)
	}
	oid := r.lookup(t, text)
	if oid == 0 {
		eval.FailAs(missing[t.Name][0], "%s %.200q does not exist", missing[t.Name][1], text)
	}
	return oid
}

// elementwise applies a conversion to a value, or to each element of an array.
func (c *Catalog) elementwise(name string, e *eval.Expr, to *types.Type, f func(*reader, *eval.Vector, int) any) *eval.Expr {
	return eval.RowFunction(name, to, 1, func(x *eval.Run, args []*eval.Vector, i int) any {
		r := c.reader(x)
		if !to.IsArray() {
			return f(r, args[0], i)
		}
		elements := args[0].ElementsAt(i)
		x.Charge(64 * len(elements.Null))
		out := eval.NewVector(to.Elems[0], len(elements.Null))
		for j, null := range elements.Null {
			if out.Null[j] = null; !null {
				out.Assign(j, f(r, elements, j))
			}
		}
		return eval.ArrayOf(out)
	}, e)
}

func scalarOf(t *types.Type) *types.Type {
	if t.IsArray() {
		return t.Elems[0]
	}
	return t
}

// FromName is the cast from text to regclass or one of its like, or between their arrays.
func (c *Catalog) FromName(e *eval.Expr, t *types.Type) *eval.Expr {
	to := scalarOf(t)
	return c.elementwise(to.Name, e, t, func(r *reader, v *eval.Vector, i int) any { return r.parse(to, v.S[i]) })
}

// PrintsOtherwise reports whether a type's text differs from that of its stored type, so that it needs ToText.
func PrintsOtherwise(t *types.Type) bool { return HasNames(t) || eval.IsOIDVector(t) }

// HasNames reports whether a type is regclass or one of its like, or an array or a record that contains one.
func HasNames(t *types.Type) bool { return eval.IsReg(t) || slices.ContainsFunc(t.Elems, HasNames) }

// ToText is the cast to text from a type that PrintsOtherwise. Of an array or a record, it casts only the names.
func (c *Catalog) ToText(e *eval.Expr) *eval.Expr {
	from := e.Type
	to := choose(eval.IsOIDVector(from), text, withTexts(from))
	return eval.RowFunction("name_of", to, 1, func(x *eval.Run, args []*eval.Vector, i int) any {
		value := args[0].Value(i)
		if x.Charge(8 * len(value)); !eval.IsOIDVector(from) {
			return string(c.reader(x).named(from, value))
		}
		var numbers []string
		for _, n := range args[0].ElementsAt(i).I {
			numbers = append(numbers, digits(n))
		}
		return strings.Join(numbers, " ")
	}, e)
}

// withTexts returns a type with text in the place of regclass and its like.
func withTexts(t *types.Type) *types.Type {
	if eval.IsReg(t) || !HasNames(t) {
		return choose(eval.IsReg(t), text, t)
	}
	return t.MapElems(withTexts)
}

// named converts a value to withTexts(t).
func (r *reader) named(t *types.Type, value []byte) (out []byte) {
	switch {
	case len(value) == 0 || !HasNames(t):
		return value
	case eval.IsReg(t):
		return []byte(r.nameOf(t, eval.ValueOf(t, value).I[0]))
	case t.IsCollection():
		out = append(out, value[:4]...) // the count
	}
	for it := t.Elements(value); it.Next(); {
		out = types.AppendElement(out, r.named(it.Type(), it.Value()))
	}
	return out
}

// ResultType returns the type in which the PostgreSQL port gets values: see eval.Labelled.
func ResultType(t *types.Type) *types.Type {
	if !eval.IsReg(scalarOf(t)) {
		return withTexts(t)
	}
	labelled := eval.Labelled[scalarOf(t).Name]
	return choose(t.IsArray(), types.NewArray(labelled), labelled)
}

// ToResult is the cast to ResultType.
func (c *Catalog) ToResult(e *eval.Expr) *eval.Expr {
	from := scalarOf(e.Type)
	if !eval.IsReg(from) {
		return choose(HasNames(from), c.ToText(e), e)
	}
	return c.elementwise("labelled", e, ResultType(e.Type), func(r *reader, v *eval.Vector, i int) any {
		return eval.JoinLabelled(v.I[i], r.nameOf(from, v.I[i]))
	})
}
