// Package attribute has DynamoDB's attribute values: their types, sizes and limits, and their typed JSON such as
// {"N": "1.5"}. A value is a node of the json type's stored form, so an item is stored as it is. The package is pure.
// Start reading at Value.
package attribute

import (
	"fmt"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types/jsontree"
)

// Value is an attribute's value, or a whole item. The empty Value is one that is missing.
type Value = jsontree.Node

// Limits, as DynamoDB has them.
const (
	MaxItemBytes = 400 << 10
	MaxNameBytes = 65535
	MaxDepth     = 32 // levels of maps and lists in an attribute
)

// Error is a refusal under one of DynamoDB's error names.
type Error struct{ Name, Message string }

// Error implements error.
func (e *Error) Error() string { return e.Message }

// The names of the errors of this package.
const (
	Validation    = "ValidationException"
	Serialization = "SerializationException"
)

// Invalid returns a ValidationException.
func Invalid(format string, args ...any) error {
	return &Error{Validation, fmt.Sprintf(format, args...)}
}

func malformed(format string, args ...any) error {
	return &Error{Serialization, fmt.Sprintf(format, args...)}
}

// Types are the names of all types.
var Types = []string{"S", "N", "B", "BOOL", "NULL", "L", "M", "SS", "NS", "BS"}

// TypeOf returns the name of a value's type, or "" if the value is missing.
func TypeOf(v Value) string {
	if v == "" {
		return ""
	}
	switch v.StoredKind() {
	case jsontree.String, jsontree.EscapedString:
		return "S"
	case jsontree.Number:
		return "N"
	case jsontree.Binary:
		return "B"
	case jsontree.Boolean:
		return "BOOL"
	case jsontree.Array:
		return "L"
	case jsontree.Object:
		return "M"
	case jsontree.Set:
		return TypeOf(Element(v, 0)) + "S"
	}
	return "NULL"
}

// IsSet reports whether a value is a set of any type.
func IsSet(v Value) bool { return v != "" && v.StoredKind() == jsontree.Set }

// IsOrdered reports whether a value is a string, a number or a binary value. Only those have an order, and can be keys.
func IsOrdered(v Value) bool {
	return v != "" && (v.Kind() == jsontree.String || v.Kind() == jsontree.Number)
}

// Member returns the value of a name in a map or an item. It is missing if v is no map.
func Member(v Value, name string) Value {
	if TypeOf(v) == "M" {
		for key, child := range v.Children() {
			if key == name {
				return child
			}
		}
	}
	return ""
}

// Element returns an element of a list or a set.
func Element(v Value, index int) Value {
	for _, child := range v.Children() {
		if index--; index < 0 {
			return child
		}
	}
	return ""
}

// Elements lists the elements of a list or a set.
func Elements(v Value) (list []Value) {
	for _, child := range v.Children() {
		list = append(list, child)
	}
	return list
}

// AsItem returns the item that any JSON document stands for. One that is no object becomes the attribute item.
func AsItem(document Value) Value {
	if document.Kind() == jsontree.Object {
		return document
	}
	return jsontree.NewObject([]jsontree.Member{{Key: "item", Value: document}})
}

// WithKey returns an item, which may be missing, with the attributes of a key in place of its own.
func WithKey(item, key Value) Value {
	if item == "" {
		return key
	}
	return jsontree.NewObject(append(item.Members(), key.Members()...))
}

// Equal reports whether two values exist, and have the same type and content.
func Equal(a, b Value) bool {
	switch {
	case a == "" || b == "" || a.StoredKind() != b.StoredKind():
		return false
	case a == b:
		return true
	case a.Kind() == jsontree.Number: // SQL may have written 1.0
		return jsontree.Compare(a, b) == 0
	case a.Kind() < jsontree.Array:
		return false
	}
	left, right := a.Members(), b.Members()
	for i := 0; i < len(left) && len(left) == len(right); i++ {
		if left[i].Key != right[i].Key || !Equal(left[i].Value, right[i].Value) {
			return false
		}
	}
	return len(left) == len(right)
}

// Compare orders two values. It reports false unless both have the same type, and that type has an order.
func Compare(a, b Value) (order int, ok bool) {
	switch {
	case !IsOrdered(a) || TypeOf(a) != TypeOf(b):
		return 0, false
	case a.Kind() == jsontree.Number:
		return jsontree.Compare(a, b), true
	}
	return strings.Compare(a.Content(), b.Content()), true
}

// Size returns the bytes that DynamoDB counts for a value.
func Size(v Value) (size int) {
	switch v.StoredKind() {
	case jsontree.String, jsontree.EscapedString:
		return len(v.Content())
	case jsontree.Binary:
		return len(strings.TrimRight(v.Body(), "=")) * 3 / 4
	case jsontree.Number:
		negative, digits, _ := v.Decimal()
		if negative {
			size++
		}
		return size + 1 + (len(digits)+1)/2
	case jsontree.Set:
		return ItemSize(v)
	case jsontree.Array, jsontree.Object:
		return 3 + v.Len() + ItemSize(v)
	}
	return 1
}

// ItemSize returns the bytes that DynamoDB counts for an item: those of its names and values. A missing item has none.
func ItemSize(item Value) (size int) {
	if item == "" {
		return 0
	}
	for name, v := range item.Children() {
		size += len(name) + Size(v)
	}
	return size
}

// CheckItem refuses an item that is too large or too deep to be written.
func CheckItem(item Value) error {
	if size := ItemSize(item); size > MaxItemBytes {
		return Invalid("Item size has exceeded the maximum allowed size: it has %d bytes, and the limit is %d", size, MaxItemBytes)
	}
	if depth(item) > MaxDepth+1 {
		return errDeep
	}
	return nil
}

var errDeep = Invalid("Nesting Levels have exceeded supported limits: maps and lists may be nested %d deep", MaxDepth)

func depth(v Value) (levels int) {
	if v.Kind() < jsontree.Array || IsSet(v) {
		return 0
	}
	for _, child := range v.Children() {
		levels = max(levels, depth(child))
	}
	return levels + 1
}

// CheckName refuses what cannot be the name of an attribute.
func CheckName(name string) error {
	switch {
	case name == "":
		return Invalid("One or more parameter values were invalid: Empty attribute name")
	case len(name) > MaxNameBytes:
		return Invalid("An attribute name has %d bytes, and the limit is %d", len(name), MaxNameBytes)
	case strings.IndexByte(name, 0) >= 0:
		return Invalid("The attribute name %.100q contains the character U+0000, which nodedb allows only in values", name)
	}
	return nil
}
