package schema

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/types"
)

// MaxNestedTypes bounds the types inside all columns and user types of a cluster, with user types written out. Every
// node keeps them in memory in that form.
const MaxNestedTypes = 1 << 20

// CheckExtent refuses a type that is too large with its user types written out.
func CheckExtent(what string, e types.Extent) error {
	switch {
	case e.Parts > types.MaxParts:
		return invalid("%s would consist of more than %d types, counting each use of a user type with its fields; "+
			"nest fewer user types", what, types.MaxParts)
	case e.Depth > types.MaxExpandedDepth:
		return invalid("%s would be nested deeper than %d levels; nest fewer user types", what, types.MaxExpandedDepth)
	case e.Scalars > types.MaxScalars:
		return invalid("%s would have values of more than %d elements, which no write can hold; use smaller vectors",
			what, types.MaxScalars)
	}
	return nil
}

// ParseBounded is types.Parse for a client's text. It refuses a type that is too large before it is built.
func ParseBounded(text string, resolve func(keyspace, name string) (*types.Type, error)) (*types.Type, error) {
	var used types.Extent
	var tooLarge error
	t, err := types.Parse(text, func(keyspace, name string) (*types.Type, error) {
		udt, err := resolve(keyspace, name)
		if err != nil {
			return nil, err
		}
		used.Parts += udt.Extent().Parts
		tooLarge = CheckExtent("The type", used)
		return udt, tooLarge
	})
	if tooLarge != nil {
		return nil, tooLarge
	}
	if err != nil {
		return nil, err
	}
	return t, CheckExtent("The type", t.Extent())
}

// BoundedType is Type for a client's text.
func (k *Keyspace) BoundedType(text string) (*types.Type, error) {
	return ParseBounded(text, k.resolve)
}

// CheckExpansion refuses a change whose types would expand beyond the limits. The metadata log calls it for each
// state at which it proposes the change. Apply does not, because stored entries must apply as they always did. Other
// faults of the change are left to Apply.
func (c *Catalog) CheckExpansion(ch *Change) error {
	k := c.Keyspaces[ch.Keyspace]
	if k == nil {
		k = &Keyspace{Name: ch.Keyspace}
	}
	var texts []string
	for _, d := range ch.Columns {
		texts = append(texts, d.Type)
	}
	if f := &ch.More.Function; ch.Op == CreateFunction {
		texts = append(slices.Clone(f.Args), f.Returns, f.StateType)
	}
	added, nested, err := k.extentsOf(texts)
	if err != nil {
		return err
	}
	grown := ""
	switch ch.Op {
	case CreateType:
		whole := (&types.Type{Kind: types.UDT, Name: ch.Name}).ExtentWith(ch.Name, added)
		if err := CheckExtent("Type "+ch.Name, whole); err != nil {
			return err
		}
	case AlterType:
		grown = ch.Name
	}
	if len(added) == 0 || nested == 0 && grown == "" {
		return nil
	}
	return c.checkNested(k, grown, added, nested)
}

// extentsOf measures the types of a change, and counts the types inside them. It skips texts that don't parse.
func (k *Keyspace) extentsOf(texts []string) (list []types.Extent, nested int, err error) {
	for _, text := range texts {
		t, err := ParseBounded(text, func(keyspace, name string) (*types.Type, error) {
			if udt, err := k.resolve(keyspace, name); err == nil {
				return udt, nil
			}
			return &types.Type{Kind: types.UDT, Frozen: true}, nil
		})
		if refusal := (*Error)(nil); asError(err, &refusal) {
			return nil, 0, refusal
		}
		if err != nil {
			continue
		}
		e := t.Extent()
		list = append(list, e)
		if nested += e.Parts - 1; nested > MaxNestedTypes {
			return nil, 0, errNestedTypes()
		}
	}
	return list, nested, nil
}

// checkNested counts the nested types of the catalog as they would be if the user type grown of keyspace in had the
// added fields.
func (c *Catalog) checkNested(in *Keyspace, grown string, added []types.Extent, nested int) error {
	if grown == "" && c.sealed {
		if nested+c.summary.nestedTypes > MaxNestedTypes {
			return errNestedTypes()
		}
		return nil
	}
	for _, k := range c.Keyspaces {
		for what, t := range k.allTypes {
			e := t.Extent()
			if k == in && grown != "" {
				after := t.ExtentWith(grown, added)
				if err := CheckExtent(what, after); err != nil && after != e {
					return err
				}
				e = after
			}
			if nested += e.Parts - 1; nested > MaxNestedTypes {
				return errNestedTypes()
			}
		}
	}
	return nil
}

// allTypes yields the user types and the types of columns that have types inside them, each with its name for errors.
func (k *Keyspace) allTypes(yield func(string, *types.Type) bool) {
	for name, t := range k.Types {
		if !yield("Type "+name, t) {
			return
		}
	}
	for table := range k.Tables.All() {
		for _, col := range table.Columns {
			if len(col.Type.Elems) > 0 && !yield("The type of "+table.Name+"."+col.Name, col.Type) {
				return
			}
		}
	}
}

func errNestedTypes() error {
	return invalid("The schema would have more than %d nested types, counting each use of a user type with its fields; "+
		"use smaller user types, or drop tables", MaxNestedTypes)
}
