package jsontree

import (
	"encoding/base64"
	"slices"
	"strings"
)

// DynamoDB's items have values that JSON lacks. Each is stored as a string or an array under a kind of its own. Node.Kind
// reports String or Array for them, so text, order and SQL's operators need no special case. Node.StoredKind tells them
// apart.
const (
	Binary        Kind = 7 // its body is base64
	Set           Kind = 8 // of strings, of binary values or of numbers; not empty, ascending, each element once
	EscapedString Kind = 9 // text with zero bytes; its body has \0 for each of them, and \\ for each backslash
)

var (
	escapeZeros   = strings.NewReplacer(`\`, `\\`, "\x00", `\0`)
	unescapeZeros = strings.NewReplacer(`\\`, `\`, `\0`, "\x00")
)

// StoredKind is Kind, except that it may also return Binary, Set or EscapedString.
func (n Node) StoredKind() Kind { return Kind(n[0]) }

// NewText makes a string of any UTF-8 text.
func NewText(s string) Node {
	if strings.IndexByte(s, 0) < 0 {
		return NewString(s)
	}
	return Node(appendNode(nil, EscapedString, escapeZeros.Replace(s)))
}

// NewBinary makes a binary value.
func NewBinary(b []byte) Node {
	return Node(appendNode(nil, Binary, base64.StdEncoding.EncodeToString(b)))
}

// Content returns what NewText or NewBinary was given.
func (n Node) Content() string {
	switch n.StoredKind() {
	case Binary:
		b, _ := base64.StdEncoding.DecodeString(n.Body()) // the node is valid
		return string(b)
	case EscapedString:
		return unescapeZeros.Replace(n.Body())
	}
	return n.Body()
}

// NewSet makes a set. It sorts elements in place, and keeps one of those that are equal.
// REQUIRES: there is an element, and all are strings, all binary values, or all numbers.
func NewSet(elements []Node) Node {
	slices.SortFunc(elements, compareElements)
	array := NewArray(slices.CompactFunc(elements, func(a, b Node) bool { return compareElements(a, b) == 0 }))
	return Node(rune(Set)) + array[1:]
}

func compareElements(a, b Node) int {
	if order := compare(a, b); order != 0 {
		return order
	}
	return int(a.StoredKind()) - int(b.StoredKind())
}

// Decimal returns the value of a number as digits × 10^exponent. The digits have no zeros at either end; zero has none.
func (n Node) Decimal() (negative bool, digits string, exponent int) {
	d := n.number().reduced()
	return d.negative, d.digits, d.exponent
}

// Reduced returns a number without the zeros at the end of its fraction.
func (n Node) Reduced() Node { return n.number().reduced().node() }

// validExtension checks what is special about the kinds above. REQUIRES: n is valid as a string or an array.
func (n Node) validExtension() bool {
	switch n.StoredKind() {
	case Binary:
		return NewBinary([]byte(n.Content())) == n
	case EscapedString:
		return NewText(n.Content()) == n
	case Set:
		var last Node
		for _, e := range n.Children() {
			if e.Kind() != String && e.Kind() != Number {
				return false
			}
			alike := last == "" || last.Kind() == e.Kind() && (last.StoredKind() == Binary) == (e.StoredKind() == Binary)
			if !alike || last != "" && compareElements(last, e) >= 0 {
				return false
			}
			last = e
		}
		return last != ""
	}
	return true
}
