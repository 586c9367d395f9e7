// Package jsontree is the stored form of the json type: a canonical binary tree with sorted keys and exact numbers.
// Its text, equality and order are those of PostgreSQL's jsonb. It imports nothing of nodedb. Start reading at Node.
package jsontree

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode/utf8"
)

// The format, version 1:
//
//	document  | F9 | node |                           F8 + the version; no UTF-8 text begins with such a byte
//	node      | kind | length uvarint | body |
//
//	body of
//	  1 null
//	  2 string   | UTF-8, without 00 |
//	  3 number   | exponent varint | "-", if negative | ASCII digits |      the value is digits × 10^exponent
//	  4 boolean  | 00 or 01 |
//	  5 array    | node … |
//	  6 object   | ( string node | node ) … |         by the length of the key, then its bytes; each key once
//
// Kinds 7 to 9 are variants of strings and arrays (extended.go). Releases before protocol version 15 refuse them.
//
// Invariants:
//  1. Documents with the same text have the same bytes. Lengths are minimal, and digits have no leading zeros (zero
//     has no digits and no sign). A whole number has its trailing zeros in the exponent.
//  2. A negative exponent is the number of digits that were written after the point. So 1.0 and 1 are equal, but have
//     different bytes: hash AppendKey, never the document.
const header = "\xF9"

// Limits of a document.
const (
	MaxDepth     = 128      // levels of arrays and objects
	MaxExponent  = 1000     // zeros that the exponent of a number may add when it is written out
	MaxTextBytes = 16 << 20 // of the document as text
)

// Errors of documents beyond a limit, and of bytes that are no document.
var (
	ErrDeep    = fmt.Errorf("a JSON document may have at most %d levels of arrays and objects", MaxDepth)
	ErrLarge   = fmt.Errorf("a JSON document may have at most %d MiB as text", MaxTextBytes>>20)
	ErrNumber  = fmt.Errorf("the exponent of a JSON number may be at most %d", MaxExponent)
	ErrZero    = errors.New(`the escape \u0000 cannot be converted to text`)
	errDamaged = errors.New("the bytes are not a JSON document in a format that this release reads")
)

// Kind is the kind of a node. Kinds are stored, and values of different kinds sort in this order.
type Kind byte

// The kinds. Only append to this list.
const (
	Null Kind = 1 + iota
	String
	Number
	Boolean
	Array
	Object
)

// String is the name that jsonb_typeof gives.
func (k Kind) String() string {
	return [...]string{"", "null", "string", "number", "boolean", "array", "object"}[k]
}

// Node is a JSON value in the stored format. Its methods require a valid node.
type Node string

// The nodes without variants.
const (
	NullNode  Node = "\x01\x00"
	FalseNode Node = "\x04\x01\x00"
	TrueNode  Node = "\x04\x01\x01"
)

// Member is a key of an object with its value.
type Member struct {
	Key   string
	Value Node
}

// IsDocument tells a stored document from JSON text.
func IsDocument(b []byte) bool { return len(b) > 0 && b[0] >= 0xF8 }

// Root returns the node of a valid document.
func Root(document string) Node { return Node(document[len(header):]) }

// Document returns the stored form of a node. Call CheckLimits first if the node was built from others.
func (n Node) Document() string { return header + string(n) }

// Kind returns the node's kind in JSON.
func (n Node) Kind() Kind {
	switch k := n.StoredKind(); k {
	case Binary, EscapedString:
		return String
	case Set:
		return Array
	default:
		return k
	}
}

// Body is the content of a string.
func (n Node) Body() string {
	at := 1
	for n[at] >= 0x80 {
		at++
	}
	return string(n[at+1:])
}

// cut splits the first node off a sequence. The node is "" if its length is damaged.
func cut(s string) (first Node, rest string) {
	length := 0
	for at := 1; at < min(len(s), 5); at++ {
		length |= int(s[at]&0x7F) << (7 * (at - 1))
		if s[at] >= 0x80 {
			continue
		}
		if end := at + 1 + length; end <= len(s) && (at == 1 || s[at] != 0) {
			return Node(s[:end]), s[end:]
		}
		break
	}
	return "", ""
}

// Children yields the members of an object, or the elements of an array with empty keys. A scalar has none.
func (n Node) Children() iter.Seq2[string, Node] {
	return func(yield func(string, Node) bool) {
		if n.Kind() < Array {
			return
		}
		for rest := n.Body(); rest != ""; {
			var key string
			var child Node
			if child, rest = cut(rest); n.Kind() == Object {
				key = child.Body()
				child, rest = cut(rest)
			}
			if !yield(key, child) {
				return
			}
		}
	}
}

// Members returns the Children as a list.
func (n Node) Members() (list []Member) {
	for key, child := range n.Children() {
		list = append(list, Member{Key: key, Value: child})
	}
	return list
}

// Len counts the children.
func (n Node) Len() (count int) {
	for range n.Children() {
		count++
	}
	return count
}

func appendHead(dst []byte, k Kind, length int) []byte {
	return binary.AppendUvarint(append(dst, byte(k)), uint64(length))
}

func appendNode(dst []byte, k Kind, body string) []byte {
	return append(appendHead(dst, k, len(body)), body...)
}

// NewString makes a string of UTF-8 text without zero bytes.
func NewString(s string) Node { return Node(appendNode(nil, String, s)) }

// NewArray makes an array.
func NewArray(elements []Node) Node {
	length := 0
	for _, e := range elements {
		length += len(e)
	}
	dst := appendHead(make([]byte, 0, length+5), Array, length)
	for _, e := range elements {
		dst = append(dst, e...)
	}
	return Node(dst)
}

// NewObject makes an object. It sorts members in place. The last value of a repeated key is kept.
func NewObject(members []Member) Node {
	slices.SortStableFunc(members, func(a, b Member) int { return CompareKeys(a.Key, b.Key) })
	var body []byte
	for i, m := range members {
		if i+1 == len(members) || members[i+1].Key != m.Key {
			body = append(appendNode(body, String, m.Key), m.Value...)
		}
	}
	return Node(appendHead(nil, Object, len(body))) + Node(body)
}

// CompareKeys is the order of an object's members.
func CompareKeys(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b)) }

// Validate checks that bytes are a canonical document within the limits.
func Validate(document string) error {
	body, ok := strings.CutPrefix(document, header)
	root, rest := cut(body)
	if !ok || root == "" || rest != "" {
		return errDamaged
	}
	if err := root.validate(0); err != nil {
		return err
	}
	return root.CheckLimits()
}

func (n Node) validate(depth int) error {
	var ok bool
	switch body := n.Body(); n.Kind() {
	case Null:
		ok = n == NullNode
	case Boolean:
		ok = n == FalseNode || n == TrueNode
	case String:
		ok = utf8.ValidString(body) && !strings.Contains(body, "\x00")
	case Number:
		d, read := readNumber(body)
		ok = read && strings.Trim(d.digits, "0123456789") == "" && d.inRange() && d.node() == n
	case Array, Object:
		if err := n.validateChildren(depth); err != nil {
			return err
		}
		ok = true
	}
	if !ok || !n.validExtension() {
		return errDamaged
	}
	return nil
}

func (n Node) validateChildren(depth int) error {
	if depth == MaxDepth {
		return ErrDeep
	}
	var child, lastKey Node
	count := 0
	for rest := n.Body(); rest != ""; count++ {
		if child, rest = cut(rest); child == "" {
			return errDamaged
		}
		if n.Kind() == Object && count%2 == 0 {
			if child.StoredKind() != String || count > 0 && CompareKeys(lastKey.Body(), child.Body()) >= 0 {
				return errDamaged
			}
			lastKey = child
		}
		if err := child.validate(depth + 1); err != nil {
			return err
		}
	}
	if n.Kind() == Object && count%2 == 1 {
		return errDamaged
	}
	return nil
}

// CheckLimits refuses a node that is too deep or too large to be a document.
func (n Node) CheckLimits() error {
	if n.depth() > MaxDepth {
		return ErrDeep
	}
	if n.TextBytes() > MaxTextBytes {
		return ErrLarge
	}
	return nil
}

func (n Node) depth() (levels int) {
	if n.Kind() < Array {
		return 0
	}
	for _, child := range n.Children() {
		levels = max(levels, child.depth())
	}
	return levels + 1
}
