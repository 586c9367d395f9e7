package eval

import "github.com/nodedb/nodedb/vnodes/types"

// The functions in this file are for packages outside query/sql, which may not pass errors by panic.

// ArrayLiteralElements returns the texts of the elements of an array literal, with nil for NULL.
func ArrayLiteralElements(literal string) (elements [][]byte, err error) {
	defer Catch(&err)
	texts := SplitArray(literal)
	for j := range texts.Null {
		elements = append(elements, texts.Value(j))
	}
	return elements, nil
}

// ArrayValue is ArrayFrom, but returns its error.
func ArrayValue(t *types.Type, elements [][]byte) (value []byte, err error) {
	defer Catch(&err)
	return []byte(ArrayFrom(t, elements)), nil
}

// ValueText returns the text of a value that is not NULL.
func ValueText(t *types.Type, value []byte) (text []byte, err error) {
	defer Catch(&err)
	return []byte(ValueOf(t, value).Text(0)), nil
}

// RecordFields is FieldsOf, but returns its error.
func RecordFields(v *Vector, i int) (fields []*Vector, err error) {
	defer Catch(&err)
	return FieldsOf(v, i), nil
}

// EncodeRecordText is RecordText, but returns its error or that of encodeField.
func EncodeRecordText(v *Vector, i int, encodeField func(*Vector) ([]byte, error)) (text []byte, err error) {
	defer Catch(&err)
	return []byte(RecordText(v, i, func(field *Vector) string { return string(Must(encodeField(field))) })), nil
}
