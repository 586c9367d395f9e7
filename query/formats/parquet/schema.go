package parquet

import (
	"fmt"

	"github.com/nodedb/nodedb/vnodes/types"
)

// MaxDepth bounds the levels of a schema. A list or a map takes two.
const MaxDepth = 2 * types.MaxDepth

// node is a column, or a part of a nested one, as rows are assembled: a scalar, a list, a map or a struct.
type node struct {
	name     string
	typ      *types.Type
	children []*node
	leaves   []*leaf // all below the node, in the file's order

	// An entry of a leaf has a definition level of at least floor. Below defined, the node is null. At defined, a list
	// or map is empty.
	floor, defined int
	repeats        int // the repetition level at which a list or map gets another element
}

// levels are the definition and repetition levels of a place in the schema.
type levels struct{ def, rep int }

// nest gives the first element its children, which follow it depth first. It returns the elements after them.
func nest(elements []*element, depth int) ([]*element, error) {
	if len(elements) == 0 {
		return nil, damaged("its schema is incomplete")
	}
	if depth > MaxDepth {
		return nil, fmt.Errorf("the Parquet schema is nested deeper than the limit of %d levels", MaxDepth)
	}
	e, rest := elements[0], elements[1:]
	if depth > 0 && (e.repetition < required || e.repetition > repeated) {
		return nil, damaged("the field %.60q has an unknown repetition", e.name)
	}
	for range e.count {
		after, err := nest(rest, depth+1)
		if err != nil {
			return nil, err
		}
		e.children = append(e.children, rest[0])
		rest = after
	}
	return rest, nil
}

// field builds the node of an element whose parent has the given levels.
func (r *Reader) field(e *element, at levels) (*node, error) {
	floor := at.def
	if e.repetition == repeated { // without an annotation: a list that can't be null
		item, err := r.value(e, levels{at.def + 1, at.rep + 1})
		if err != nil {
			return nil, err
		}
		return collection(e.name, at, item), nil
	}
	if e.repetition == optional {
		at.def++
	}
	n, err := r.value(e, at)
	if err != nil {
		return nil, err
	}
	n.floor = floor
	return n, nil
}

// value builds the node of an element whose own repetition is already counted in the levels.
func (r *Reader) value(e *element, at levels) (*node, error) {
	if len(e.children) == 0 {
		l, err := newLeaf(r, e, at)
		if err != nil {
			return nil, err
		}
		r.leaves = append(r.leaves, l)
		return &node{name: e.name, typ: l.typ, leaves: []*leaf{l}, floor: at.def, defined: at.def}, nil
	}
	inner, inside := e.children[0], levels{at.def + 1, at.rep + 1}
	wraps := len(e.children) == 1 && inner.repetition == repeated
	isMap := wraps && e.annotation.kind == logicalMap && (len(inner.children) == 1 || len(inner.children) == 2)
	isList := wraps && e.annotation.kind == logicalList
	if isList && isElement(inner, e.name) {
		item, err := r.value(inner, inside)
		if err != nil {
			return nil, err
		}
		return collection(e.name, at, item), nil
	}
	if isList || isMap {
		parts, err := r.fields(inner.children, inside)
		if err != nil {
			return nil, err
		}
		return collection(e.name, at, parts...), nil
	}
	parts, err := r.fields(e.children, at)
	if err != nil {
		return nil, err
	}
	n := parent(e.name, &types.Type{Kind: types.UDT, Frozen: true}, at, parts)
	for _, part := range parts {
		n.typ.Fields = append(n.typ.Fields, part.name)
	}
	return n, nil
}

// isElement reports whether the repeated field of a list is itself the element, as older writers had it.
func isElement(e *element, list string) bool {
	return len(e.children) != 1 || e.children[0].repetition == repeated || e.name == "array" || e.name == list+"_tuple"
}

func (r *Reader) fields(elements []*element, at levels) ([]*node, error) {
	nodes := make([]*node, len(elements))
	for i, e := range elements {
		var err error
		if nodes[i], err = r.field(e, at); err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

// collection builds a list of one part, or a map of two.
func collection(name string, at levels, parts ...*node) *node {
	kind := types.List
	if len(parts) == 2 {
		kind = types.Map
	}
	n := parent(name, &types.Type{Kind: kind, Frozen: true}, at, parts)
	n.repeats = at.rep + 1
	return n
}

func parent(name string, t *types.Type, at levels, parts []*node) *node {
	n := &node{name: name, typ: t, children: parts, floor: at.def, defined: at.def}
	for _, part := range parts {
		t.Elems = append(t.Elems, part.typ)
		n.leaves = append(n.leaves, part.leaves...)
	}
	return n
}
