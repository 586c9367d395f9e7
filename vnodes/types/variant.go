package types

import (
	"bytes"
	"slices"
	"strings"
)

// A column that SQL has declared may have values that its CQL type lacks, or may give them another meaning. Its type is
// then a variant of the CQL type.
//
// Invariants:
//  1. A variant is never stored or sent. It has the name and the encoding of its CQL type, and Equal ignores it.
//     DeclaredAs derives it from the column's SQL type.
//  2. Only validating and parsing require the variant. The CQL type prints and orders all of its values, because that
//     is the only type which a client learns from a result.
type variant uint8

const (
	plainCQL      variant = iota
	instantMicros         // see micros.go
	wallMicros
	nullElements // a list whose elements may be null
	jsonText
	mixedSigns
	mappedAddresses
)

// ExactPrefix begins the SQL type of a column that has one of the exact types. Without it, the same names have the
// values of CQL's json, duration and inet, as they do outside databases and in the columns of earlier releases.
const ExactPrefix = "pg_catalog."

// The exact types keep values as PostgreSQL does.
var (
	JSONTextType = &Type{Kind: Varchar, variant: jsonText}     // valid JSON, as it was written
	IntervalType = &Type{Kind: Duration, variant: mixedSigns}  // its fields may differ in sign
	AddressType  = &Type{Kind: Inet, variant: mappedAddresses} // ::ffff:10.0.0.1 is not 10.0.0.1
)

// ExactType returns the exact type with one of PostgreSQL's names, or nil.
func ExactType(name string) *Type {
	switch name {
	case "json":
		return JSONTextType
	case "interval":
		return IntervalType
	case "inet":
		return AddressType
	}
	return nil
}

// IsJSONText reports whether t is JSONTextType.
func (t *Type) IsJSONText() bool { return t.variant == jsonText }

// IsInterval reports whether t is IntervalType.
func (t *Type) IsInterval() bool { return t.variant == mixedSigns }

// IsAddress reports whether t is AddressType.
func (t *Type) IsAddress() bool { return t.variant == mappedAddresses }

// HasExact reports whether t is or contains an exact type.
func (t *Type) HasExact() bool {
	return t.IsJSONText() || t.IsInterval() || t.IsAddress() || slices.ContainsFunc(t.Elems, (*Type).HasExact)
}

// NewStoredArray makes the type of a column that is declared as an array: a frozen list whose elements may be null.
func NewStoredArray(elem *Type) *Type {
	return &Type{Kind: List, Frozen: true, Elems: []*Type{elem}, variant: nullElements}
}

// IsStoredArray reports whether NewStoredArray made the type.
func (t *Type) IsStoredArray() bool { return t.variant == nullElements }

// WithElement returns a list type with another type of elements.
func (t *Type) WithElement(elem *Type) *Type {
	if elem == t.Elems[0] {
		return t
	}
	list := *t
	list.Elems = []*Type{elem}
	return &list
}

// AllowsNulls reports whether the elements or fields of a value may be null.
func (t *Type) AllowsNulls() bool {
	return t.Kind == Tuple || t.Kind == UDT || t.IsArray() || t.IsStoredArray()
}

// DeclaredAs returns the variant of a column's stored type that its SQL type implies. sqlType is spelled as by
// PostgreSQL's format_type. The result is t itself if nothing changes.
func (t *Type) DeclaredAs(sqlType string) *Type {
	sqlType, isArray := strings.CutSuffix(sqlType, "[]")
	switch name, isExact := strings.CutPrefix(sqlType, ExactPrefix); {
	case t.Kind == List && isArray && !t.IsStoredArray():
		return NewStoredArray(t.Elems[0].DeclaredAs(sqlType))
	case t.Kind == List:
		return t.WithElement(t.Elems[0].DeclaredAs(sqlType))
	case isExact && t.Equal(ExactType(name)):
		return ExactType(name)
	case t.Kind != Bigint || !strings.HasPrefix(sqlType, "timestamp"):
		return t
	case strings.Contains(sqlType, "without"):
		return WallMicrosType
	}
	return MicrosType
}

// appendOnOneLine appends JSON text with spaces for its line breaks, which can't be inside its strings.
func appendOnOneLine(dst, text []byte) []byte {
	for i := bytes.IndexAny(text, "\r\n"); i >= 0; i = bytes.IndexAny(text, "\r\n") {
		dst, text = append(append(dst, text[:i]...), ' '), text[i+1:]
	}
	return append(dst, text...)
}
