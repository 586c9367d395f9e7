package sql

import (
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/fault"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/series/keyfilter"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxTagBytes bounds the values of one condition on a tag that are sent to the replicas. A longer condition is applied
// to the rows alone.
var maxTagBytes = sizes.Vary("sql.maxTagBytes", 64<<10, 8)

func init() { constructs["->>"] = (*block).tagByArrow }

// tagByArrow binds tags->>'name', as users of jsonb write it, as tags['name']. For anything but a map of texts it returns nil.
func (k *block) tagByArrow(e *syntax.Expr) *eval.Expr {
	if len(e.Args) != 2 || e.Args[0].Kind != syntax.Name {
		return nil
	}
	if t := k.expr(e.Args[0]).Type; t.Kind != types.Map || !t.Elems[0].IsText() || !t.Elems[1].IsText() {
		return nil
	}
	element := *e
	element.Text = "[]"
	return k.subscript(&element)
}

// tagOf returns the name in tags['name'], or "" if a selector is anything else. A masked tag is not the stored one.
func (k *block) tagOf(e *syntax.Expr, scan *Scan) string {
	tags := plan.TagsOf(scan.Table)
	if tags == nil || tags.Mask != nil || e.Kind != syntax.Call || e.Text != "[]" ||
		e.Args[0].Kind != syntax.Name || e.Args[1].Kind != syntax.String {
		return ""
	}
	if column, ok := k.asCQL(e.Args[0], &scan); !ok || (Selector{CQL: column}).ColumnName() != tags.Name {
		return ""
	}
	return e.Args[1].Text
}

// KeyFilter returns a filter that passes all series with a row that meets the scan's conditions, or nil if all series
// have to be read. The conditions are applied to the rows all the same.
func (s *Scan) KeyFilter(x *eval.Run) *keyfilter.Filter {
	if s.Table.Series == nil || !fault.TagFilter.Allowed() {
		return nil
	}
	var terms []keyfilter.Term
	for _, e := range s.Where {
		name, list := s.tagCondition(x, e)
		if name == "" {
			continue
		}
		if term, ok := tagTerm(name, list); ok {
			terms = append(terms, term)
		}
	}
	return eval.Must(keyfilter.New(terms...))
}

// tagCondition returns the tag that a condition compares, and the values of which it has to equal one.
func (s *Scan) tagCondition(x *eval.Run, e *eval.Expr) (name string, list []*eval.Vector) {
	tag := func(e *eval.Expr) bool {
		i := slices.IndexFunc(s.Selectors, func(sel Selector) bool { return sel.Expr == e.Relabelled() })
		if i >= 0 {
			name = s.Selectors[i].Tag
		}
		return name != ""
	}
	switch {
	case (e.Op == "=" || e.Op == eval.OpIn) && e.Args[1].Fixed() && tag(e.Args[0]):
		for _, a := range e.Args[1:] {
			list = append(list, x.Scalar(a))
		}
	case e.Op == "=" && e.Args[0].Fixed() && tag(e.Args[1]):
		list = append(list, x.Scalar(e.Args[0]))
	case e.Op == eval.OpInArray && tag(e.Args[0]), e.Op == "CONTAINS" && e.Args[0].Fixed() && tag(e.Args[1]):
		array := e.Args[slices.IndexFunc(e.Args, (*eval.Expr).Fixed)]
		list = append(list, eval.Elements(x.Scalar(array)))
	}
	return name, list
}

func tagTerm(name string, list []*eval.Vector) (keyfilter.Term, bool) {
	var values []string
	size := 0
	for _, v := range list {
		for i := range v.Null {
			if size += len(v.Value(i)) + 1; size > maxTagBytes {
				return keyfilter.Term{}, false
			}
			values = append(values, string(v.Value(i))) // NULL equals nothing, so it may stand for any value
		}
	}
	if len(values) == 1 {
		return keyfilter.Term{Op: keyfilter.Equal, Name: name, Value: values[0]}, true
	}
	for i := range values {
		values[i] = regexp.QuoteMeta(values[i])
	}
	return keyfilter.Term{Op: keyfilter.Matches, Name: name, Value: strings.Join(values, "|")}, true
}
