package schema

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Limits of users' functions.
const (
	MaxFunctions = 1000     // of a keyspace, with its aggregates
	MaxBody      = 64 << 10 // bytes
)

// Function is a user's function or aggregate. Types are CQL, as types.Type prints them. Immutable.
type Function struct {
	Name    string
	Args    []string
	Returns string

	// Of a function.
	ArgNames       []string
	CalledOnNull   bool
	Language, Body string

	// Of an aggregate. Its functions are those of its keyspace, or else built in.
	Aggregate    bool
	State, Final string // Final "": none
	StateType    string
	InitialText  string // INITCOND as CQL; "": none
	Initial      []byte
	Combine      string `msgpack:",omitempty"` // merges two states; "": none. It requires protocol version 13
}

// Signature tells it from others of its name: plus(int, int).
func (f *Function) Signature() string {
	return types.QuoteName(f.Name) + "(" + strings.Join(f.Args, ", ") + ")"
}

// Kind is "Function" or "Aggregate".
func (f *Function) Kind() string {
	if f.Aggregate {
		return "Aggregate"
	}
	return "Function"
}

// Undefined gives its reason to a new error that says that f does not exist. A missing aggregate has none.
func (f *Function) Undefined(err error) error {
	if f.Aggregate {
		return err
	}
	return dberr.With(dberr.UndefinedFunction, err)
}

// StateArgs are the types that an aggregate's state function takes.
func (f *Function) StateArgs() []string { return append([]string{f.StateType}, f.Args...) }

// CombineArgs are the types that an aggregate's combine function takes.
func (f *Function) CombineArgs() []string { return []string{f.StateType, f.StateType} }

// Parts returns the user-defined functions that an aggregate calls.
func (k *Keyspace) Parts(a *Function) []*Function {
	all := []*Function{
		k.Function(a.State, a.StateArgs()), k.Function(a.Combine, a.CombineArgs()), k.Function(a.Final, []string{a.StateType}),
	}
	return slices.DeleteFunc(all, func(f *Function) bool { return f == nil })
}

// Resource is what permissions for it are granted on.
func (f *Function) Resource(keyspace string) Resource {
	return append(Resource{"functions/" + keyspace + "/" + f.Signature()}, FunctionsResource(keyspace)...)
}

// Create is its CREATE statement, as DESCRIBE prints it.
func (f *Function) Create(k *Keyspace) string {
	keyspace := types.QuoteName(k.Name)
	if f.Aggregate {
		text := fmt.Sprintf("CREATE AGGREGATE %s.%s\n    SFUNC %s\n    STYPE %s", keyspace, f.Signature(), types.QuoteName(f.State), f.StateType)
		if f.Combine != "" {
			text += "\n    COMBINEFUNC " + types.QuoteName(f.Combine)
		}
		if f.Final != "" {
			text += "\n    FINALFUNC " + types.QuoteName(f.Final)
		}
		if f.InitialText != "" {
			text += "\n    INITCOND " + f.InitialCondition(k)
		}
		return text + ";"
	}
	args := make([]string, len(f.Args))
	for i := range args {
		args[i] = types.QuoteName(f.ArgNames[i]) + " " + f.Args[i]
	}
	body := "$$" + f.Body + "$$"
	if strings.Contains(f.Body+"$", "$$") {
		body = types.QuoteString(f.Body)
	}
	return fmt.Sprintf("CREATE FUNCTION %s.%s(%s)\n    %s\n    RETURNS %s\n    LANGUAGE %s\n    AS %s;", keyspace, types.QuoteName(f.Name), strings.Join(args, ", "), f.onNull(), f.Returns, f.Language, body)
}

func (f *Function) onNull() string {
	if f.CalledOnNull {
		return "CALLED ON NULL INPUT"
	}
	return "RETURNS NULL ON NULL INPUT"
}

// Function finds a function or aggregate by its signature; nil: there is none.
func (k *Keyspace) Function(name string, args []string) *Function {
	for _, f := range k.Functions {
		if f.Name == name && slices.Equal(f.Args, args) {
			return f
		}
	}
	return nil
}

// Type reads a type, which may be one of the keyspace's own.
func (k *Keyspace) Type(text string) (*types.Type, error) { return types.Parse(text, k.resolve) }

// functionUsing finds a function that takes or gives a user type, or nil.
func (k *Keyspace) functionUsing(udt string) *Function {
	for _, f := range k.Functions {
		for _, text := range append(f.StateArgs(), f.Returns) {
			if t, err := k.Type(text); err == nil && references(t, udt) {
				return f
			}
		}
	}
	return nil
}

func (e *edit) createFunction() (Target, error) {
	k, err := e.keyspace()
	if err != nil {
		return Target{}, err
	}
	f := e.ch.More.Function
	switch old := k.Function(f.Name, f.Args); {
	case slices.ContainsFunc(k.Functions, func(o *Function) bool { return o.Name == f.Name && o.Aggregate != f.Aggregate }):
		return Target{}, invalid("A function and an aggregate cannot share the name '%s'", f.Name)
	case len(f.Body) > MaxBody:
		return Target{}, invalid("The body of '%s' has %d bytes, the limit is %d", f.Name, len(f.Body), MaxBody)
	case old == nil && len(k.Functions) >= MaxFunctions:
		return Target{}, invalid("Keyspace '%s' has %d functions and aggregates already, which is the limit", k.FullName(), MaxFunctions)
	case old == nil:
		return e.putFunction(k, "CREATED", nil, &f), checkName(f.Kind(), f.Name, MaxTableName)
	case e.ch.IfExists:
		return Target{}, nil
	case !e.ch.More.Replace:
		return Target{}, invalid("%s '%s' already exists", f.Kind(), f.Name)
	case old.CalledOnNull != f.CalledOnNull:
		return Target{}, invalid("Function '%s' must have %s directive", f.Name, old.onNull())
	case old.Returns != f.Returns:
		return Target{}, invalid("Cannot replace function '%s', the new return type %s is not compatible with the return type %s of existing function", f.Name, f.Returns, old.Returns)
	default:
		return e.putFunction(k, "UPDATED", old, &f), nil
	}
}

func (e *edit) dropFunction() (Target, error) {
	named := &e.ch.More.Function
	k, err := e.keyspace()
	if err != nil {
		return Target{}, err
	}
	f := k.Function(named.Name, named.Args)
	switch {
	case f == nil && e.ch.IfExists:
		return Target{}, nil
	case f == nil:
		return Target{}, named.Undefined(
			missing("%s '%s.%s' doesn't exist", named.Kind(), k.FullName(), named.Signature()))
	}
	for _, a := range k.Functions {
		if a.Aggregate && !f.Aggregate && slices.Contains(k.Parts(a), f) {
			return Target{}, invalid("Function '%s.%s' is still referenced by aggregate %s.%s",
				k.FullName(), f.Signature(), k.FullName(), a.Name)
		}
	}
	return e.putFunction(k, "DROPPED", f, nil), nil
}

// putFunction replaces one function by another; either may be nil.
func (e *edit) putFunction(k *Keyspace, kind string, old, f *Function) Target {
	list := slices.DeleteFunc(slices.Clone(k.Functions), func(o *Function) bool { return o == old })
	if f != nil {
		list = append(list, f)
		slices.SortFunc(list, func(a, b *Function) int { return strings.Compare(a.Signature(), b.Signature()) })
	}
	e.own(k).Functions = list
	f = cmp.Or(f, old)
	target := e.target(kind, strings.ToUpper(f.Kind()))
	target.Args = strings.Join(f.Args, "\n")
	return target
}
