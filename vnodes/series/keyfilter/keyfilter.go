// Package keyfilter selects series by their tags: partitions whose whole key is a frozen<map<text, text>>. A replica
// applies a Filter to each key of a range, and reads no point of the series that fail. There is no index to maintain:
// the key is the same on all replicas, so filtered pages merge like any others. Start reading at Filter.
package keyfilter

import (
	"encoding/binary"
	"fmt"
	"iter"
	"regexp"
)

// Op is how a term compares. The numbers travel between nodes.
type Op uint8

// The comparisons. Regular expressions have RE2's syntax, and must match the whole value.
const (
	Equal Op = iota
	NotEqual
	Matches
	NotMatches
)

// Term is a condition on one tag. A tag that a series lacks has the empty value, as in PromQL.
type Term struct {
	Op          Op
	Name, Value string
}

// Filter passes the keys that meet all its terms. It is immutable. A nil filter passes all keys.
type Filter struct {
	terms    []Term // the comparisons of text come first, since they are cheaper
	patterns []*regexp.Regexp
}

// New returns the filter of some terms, or nil if there are none.
func New(terms ...Term) (*Filter, error) {
	if len(terms) == 0 {
		return nil, nil
	}
	f := &Filter{}
	var later []Term
	for _, t := range terms {
		switch t.Op {
		case Equal, NotEqual:
			f.terms = append(f.terms, t)
		case Matches, NotMatches:
			pattern, err := regexp.Compile("^(?s:" + t.Value + ")$")
			if err != nil {
				return nil, fmt.Errorf("the condition on tag %q: %w", t.Name, err)
			}
			later, f.patterns = append(later, t), append(f.patterns, pattern)
		default:
			return nil, fmt.Errorf("the condition on tag %q has the unknown operator %d", t.Name, t.Op)
		}
	}
	f.terms = append(f.terms, later...)
	return f, nil
}

// Terms returns the filter's terms. The caller must not change them.
func (f *Filter) Terms() []Term { return f.terms }

// Passes reports whether a partition key meets all terms.
func (f *Filter) Passes(key []byte) bool { return f == nil || f.passes(key) }

func (f *Filter) passes(key []byte) bool {
	plain := len(f.terms) - len(f.patterns)
	for i := range f.terms {
		t := &f.terms[i]
		value, _ := Find(key, t.Name)
		if i < plain {
			if (string(value) == t.Value) != (t.Op == Equal) {
				return false
			}
		} else if f.patterns[i-plain].Match(value) != (t.Op == Matches) {
			return false
		}
	}
	return true
}

// Find returns the value of a tag in a key, which it aliases.
func Find(key []byte, tag string) (value []byte, ok bool) {
	for name, value := range Tags(key) {
		if string(name) == tag {
			return value, true
		}
	}
	return nil, false
}

// Tags yields the names and values in a key, which alias it. It ends at the first tag that is cut short.
//
//	| count u32 BE | length u32 BE | name | length u32 BE | value | …
func Tags(key []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		rest := key[min(4, len(key)):]
		for {
			name, after, named := cut(rest)
			value, after, valued := cut(after)
			if !named || !valued || !yield(name, value) {
				return
			}
			rest = after
		}
	}
}

func cut(b []byte) (text, rest []byte, ok bool) {
	if len(b) < 4 {
		return nil, nil, false
	}
	n := uint64(binary.BigEndian.Uint32(b))
	if n > uint64(len(b)-4) {
		return nil, nil, false
	}
	return b[4 : 4+n], b[4+n:], true
}
