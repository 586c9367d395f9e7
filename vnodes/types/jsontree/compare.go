package jsontree

import (
	"cmp"
	"strings"
)

// Compare orders the roots of two documents as PostgreSQL does with the C collation: by kind, arrays and objects then by
// their length, and then by their content. As there, an empty array at the root sorts before all scalars.
func Compare(a, b Node) int {
	const emptyArray Node = "\x05\x00"
	switch {
	case a == b:
		return 0
	case a == emptyArray:
		return -1
	case b == emptyArray:
		return 1
	}
	return compare(a, b)
}

func compare(a, b Node) int {
	switch {
	case a.Kind() != b.Kind():
		return cmp.Compare(a.Kind(), b.Kind())
	case a.Kind() == Number:
		return a.number().compare(b.number())
	case a.Kind() < Array:
		return strings.Compare(a.Body(), b.Body())
	}
	order := cmp.Compare(a.Len(), b.Len())
	for left, right := a.Body(), b.Body(); order == 0 && left != ""; {
		a, left = cut(left)
		b, right = cut(right)
		order = compare(a, b)
	}
	return order
}

// AppendTextKey is Node.AppendKey for JSON text. One that has no document, as with \u0000, equals only the same text.
func AppendTextKey(dst []byte, text string) []byte {
	n, err := Parse(text)
	if err != nil {
		return append(append(append(dst, 0), text...), 0)
	}
	return n.AppendKey(append(dst, 1))
}

// AppendKey appends bytes that are equal exactly for the nodes that Compare calls equal. They are self-delimiting, have
// no order, and must not change: unique indexes store their hashes.
func (n Node) AppendKey(dst []byte) []byte {
	switch n.Kind() {
	case Number:
		return append(dst, n.number().reduced().node()...)
	case Array, Object:
		dst = append(dst, byte(n.Kind()))
		for rest := n.Body(); rest != ""; {
			n, rest = cut(rest)
			dst = n.AppendKey(dst)
		}
		return append(dst, 0)
	}
	return append(append(dst, byte(n.Kind())), n[1:]...)
}
