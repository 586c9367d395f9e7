package expression

import (
	"maps"
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/query/formats/attribute"
	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// Step leads to a member of a map, or to an element of a list if it has no name.
type Step struct {
	Name  string
	Index int
}

// Path leads from an item to one of its values. Its first step has a name.
type Path []Step

// String returns the path as an expression writes it.
func (p Path) String() string {
	text := p[0].Name
	for _, s := range p[1:] {
		if s.Name != "" {
			text += "." + s.Name
		} else {
			text += "[" + strconv.Itoa(s.Index) + "]"
		}
	}
	return text
}

// In returns the value that the path leads to.
func (p Path) In(v Value) Value {
	for _, s := range p {
		switch {
		case s.Name != "":
			v = attribute.Member(v, s.Name)
		case attribute.TypeOf(v) == "L":
			v = attribute.Element(v, s.Index)
		default:
			return ""
		}
	}
	return v
}

// Paths is a set of paths of which none leads through the end of another. It is a tree, whose leaves are those ends.
type Paths struct {
	members  map[string]*Paths
	elements map[int]*Paths
	first    Path    // the first path that led here, for errors
	action   *action // of a leaf in an update
}

func (t *Paths) isLeaf() bool { return t.members == nil && t.elements == nil }

// add adds a path and returns its leaf.
func (t *Paths) add(path Path) (*Paths, error) {
	clash := func(how string) error {
		return attribute.Invalid("Two document paths %s with each other; must remove or rewrite one of these paths; "+
			"path one: [%.200s], path two: [%.200s]", how, t.first, path)
	}
	fresh := true
	for _, s := range path {
		switch {
		case !fresh && t.isLeaf():
			return nil, clash("overlap")
		case s.Name != "" && t.elements != nil, s.Name == "" && t.members != nil:
			return nil, clash("conflict")
		case s.Name != "":
			t, fresh = childOf(&t.members, s.Name, path)
		default:
			t, fresh = childOf(&t.elements, s.Index, path)
		}
	}
	if !fresh {
		return nil, clash("overlap")
	}
	return t, nil
}

func childOf[K comparable](children *map[K]*Paths, key K, path Path) (child *Paths, fresh bool) {
	if child = (*children)[key]; child != nil {
		return child, false
	}
	if *children == nil {
		*children = map[K]*Paths{}
	}
	(*children)[key] = &Paths{first: path}
	return (*children)[key], true
}

// Attributes returns the names at which the paths begin, in order.
func (t *Paths) Attributes() []string { return slices.Sorted(maps.Keys(t.members)) }

// Projection parses a ProjectionExpression.
func (s *Scope) Projection(text *string) *Paths {
	return parse(s, "ProjectionExpression", text, func(p *parser) *Paths {
		paths := new(Paths)
		for more := true; more; more = p.take(",") {
			_, err := paths.add(p.path())
			p.check(err)
		}
		return paths
	})
}

// Named returns the paths of whole attributes. A name may be repeated.
func Named(names ...string) *Paths {
	paths := new(Paths)
	for _, name := range names {
		childOf(&paths.members, name, Path{{Name: name}})
	}
	return paths
}

// Project returns the parts of an item that the paths lead to. Nil paths keep all. A missing item stays missing.
func (t *Paths) Project(item Value) Value {
	if t == nil || item == "" {
		return item
	}
	if projected := t.project(item); projected != "" {
		return projected
	}
	return jsontree.NewObject(nil)
}

func (t *Paths) project(v Value) Value {
	var members []jsontree.Member
	var elements []Value
	switch typeName := attribute.TypeOf(v); {
	case t == nil:
		return ""
	case t.isLeaf() && t.first != nil:
		return v
	case typeName == "M" && t.members != nil:
		for name, child := range v.Children() {
			if part := t.members[name].project(child); part != "" {
				members = append(members, jsontree.Member{Key: name, Value: part})
			}
		}
	case typeName == "L" && t.elements != nil:
		for i, child := range attribute.Elements(v) {
			if part := t.elements[i].project(child); part != "" {
				elements = append(elements, part)
			}
		}
	}
	switch {
	case members != nil:
		return jsontree.NewObject(members)
	case elements != nil:
		return jsontree.NewArray(elements)
	}
	return ""
}
