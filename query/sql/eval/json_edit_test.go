package eval

import (
	"testing"

	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

func TestEditsKeepSets(t *testing.T) {
	a, b := jsontree.NewString("a"), jsontree.NewString("b")
	set := func(elements ...jsontree.Node) jsontree.Node { return jsontree.NewSet(elements) }
	list := func(elements ...jsontree.Node) jsontree.Node { return jsontree.NewArray(elements) }
	concat := func(x, y jsontree.Node) jsontree.Node {
		return concatJSON(nil, []*Vector{{Type: JSONB, S: []string{x.Document()}}, {Type: JSONB, S: []string{y.Document()}}}, 0)
	}
	remove := pathEdit{mode: deleteAtPath, path: SplitArray("{0}")}
	for i, c := range [][2]jsontree.Node{
		{stripNulls(list(set(a, b), list(b, a))), list(set(a, b), list(b, a))},
		{remove.apply(set(a, b), 0), set(b)},
		{remove.apply(set(a), 0), list()},
		{concat(set(b), list(a, b)), set(a, b)},
		{concat(set(b), jsontree.NullNode), list(b, jsontree.NullNode)},
		{concat(list(b), set(a)), list(b, a)},
	} {
		if c[0] != c[1] {
			t.Errorf("edit %d gives %q, want %q", i, c[0], c[1])
		}
	}
}
