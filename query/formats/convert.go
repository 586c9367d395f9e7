package formats

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/nodedb/nodedb/query/formats/parquet"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Studied reports whether values of a Parquet type are read like text for a column: strings for anything but text, and
// numbers for dates. Only those need a Study.
func Studied(from, to *types.Type) bool {
	return from.IsText() && !to.IsText() || isNumber(from) && isMoment(to)
}

func isMoment(t *types.Type) bool {
	return t.Kind == types.Date || t.Kind == types.Timestamp || t == parquet.Instant
}

// Convert makes a value of the reading's type from a value of a Parquet column. The result shares no memory with v.
// lost says that the result holds less than v does.
func (r *Reading) Convert(from *types.Type, v []byte) (stored []byte, lost bool, err error) {
	if v == nil {
		return nil, false, nil
	}
	if Studied(from, r.Type) {
		text, reading := TypedText(from, v), *r
		if !from.IsText() {
			reading.Decimal = '.'
		}
		stored, err = reading.Parse(text, true)
		return stored, err == nil && stored != nil && r.Rounded(text, stored), err
	}
	var c conversion
	if stored, err = c.append(make([]byte, 0, len(v)), r.Type, from, v); err != nil {
		return nil, false, err
	}
	return stored, c.lost, r.Type.Validate(stored)
}

// conversion converts one value and the values inside it.
type conversion struct{ lost bool }

func (c *conversion) append(dst []byte, to, from *types.Type, v []byte) ([]byte, error) {
	isList := to.Kind == types.List || to.Kind == types.Set
	switch {
	case len(from.Elems) == 0:
		return c.appendScalar(dst, to, from, v)
	case to.IsText():
		if !validTexts(from, v) {
			return nil, errors.New("the value contains text that is not UTF-8")
		}
		return AppendTypedJSON(dst, from, v), nil
	case from.Kind == types.List && isList, from.Kind == types.Map && to.Kind == types.Map:
		return c.appendCollection(dst, to, from, v)
	case from.Kind == types.List && to.Kind == types.Vector:
		return c.appendVector(dst, to, from, v)
	case from.Kind != types.Map && to.Kind == types.Tuple:
		return c.appendTuple(dst, to, from, v)
	case from.Kind == types.UDT && to.Kind == types.UDT:
		return c.appendUserType(dst, to, from, v)
	}
	text := AppendTypedJSON(nil, from, v) // a struct for a map, or a map for a user type
	stored, err := to.FromJSON(text)
	c.lost = c.lost || err == nil && (&Reading{Type: to}).Rounded(string(text), stored)
	return append(dst, stored...), err
}

func validTexts(t *types.Type, v []byte) bool {
	if len(t.Elems) == 0 {
		return !t.IsText() || utf8.Valid(v)
	}
	for it := t.Elements(v); it.Next(); {
		if !validTexts(it.Type(), it.Value()) {
			return false
		}
	}
	return true
}

// appendElement appends a value inside another, with its length.
func (c *conversion) appendElement(dst []byte, to, from *types.Type, v []byte) ([]byte, error) {
	if v == nil {
		return types.AppendElement(dst, nil), nil
	}
	dst, mark := types.BeginElement(dst)
	dst, err := c.append(dst, to, from, v)
	if err != nil {
		return nil, err
	}
	if len(dst) > MaxRowBytes {
		return nil, fmt.Errorf("the value is over the limit of %d MiB as %s", MaxRowBytes>>20, to)
	}
	types.EndElement(dst, mark)
	return dst, nil
}

func (c *conversion) appendCollection(dst []byte, to, from *types.Type, v []byte) (_ []byte, err error) {
	start := len(dst)
	dst = types.AppendCount(dst, types.Count(v))
	for it := from.Elements(v); it.Next(); {
		if it.Value() == nil && !to.AllowsNulls() {
			return nil, errNullElement
		}
		if dst, err = c.appendElement(dst, to.Elems[it.Index()%len(to.Elems)], it.Type(), it.Value()); err != nil {
			return nil, err
		}
	}
	if to.Kind == types.List {
		return dst, nil
	}
	if err := to.Validate(dst[start:]); err != nil {
		return nil, err
	}
	sorted := to.Canonical(dst[start:])
	c.lost = c.lost || types.Count(sorted) != types.Count(v) // a key was repeated
	return append(dst[:start], sorted...), nil
}

func (c *conversion) appendVector(dst []byte, to, from *types.Type, v []byte) ([]byte, error) {
	if types.Count(v) != to.Dim {
		return nil, fmt.Errorf("the value has %d elements, but the vector type has %d", types.Count(v), to.Dim)
	}
	list := types.NewList(to.Elems[0], true)
	elements, err := c.appendCollection(nil, list, from, v)
	if err != nil {
		return nil, err
	}
	if to.Elems[0].Kind != types.Float {
		stored, err := to.ParseText(string(list.AppendText(nil, elements)))
		return append(dst, stored...), err
	}
	for it := list.Elements(elements); it.Next(); {
		dst = append(dst, it.Value()...)
	}
	return dst, nil
}

func (c *conversion) appendTuple(dst []byte, to, from *types.Type, v []byte) (_ []byte, err error) {
	for it := from.Elements(v); it.Next(); {
		if it.Index() == len(to.Elems) {
			return nil, fmt.Errorf("the value has more than the %d fields of the tuple", len(to.Elems))
		}
		if dst, err = c.appendElement(dst, to.Elems[it.Index()], it.Type(), it.Value()); err != nil {
			return nil, err
		}
	}
	return dst, nil
}

// appendUserType matches the fields by their names.
func (c *conversion) appendUserType(dst []byte, to, from *types.Type, v []byte) (_ []byte, err error) {
	values, kinds := make([][]byte, len(to.Fields)), make([]*types.Type, len(to.Fields))
	var names *Names
	if !slices.Equal(to.Fields, from.Fields) {
		names = NewNames(to.Fields)
	}
	for it := from.Elements(v); it.Next(); {
		if it.Value() == nil {
			continue
		}
		i, ok := it.Index(), true
		if names != nil {
			i, ok = names.Find(from.Fields[i])
		}
		if !ok || values[i] != nil {
			return nil, fmt.Errorf("the type %s has no field for %q", to.Name, clip(from.Fields[it.Index()]))
		}
		values[i], kinds[i] = it.Value(), it.Type()
	}
	for i, value := range values {
		if dst, err = c.appendElement(dst, to.Elems[i], kinds[i], value); err != nil {
			return nil, err
		}
	}
	return dst, nil
}

func (c *conversion) appendScalar(dst []byte, to, from *types.Type, v []byte) ([]byte, error) {
	switch {
	case isMoment(from) && isMoment(to):
		return c.appendMoment(dst, to, momentOf(from, v))
	case from.Kind == types.Blob:
		return appendBytes(dst, to, v), nil
	case from.Kind == to.Kind && from != parquet.Instant:
		return append(dst, v...), nil
	}
	text := TypedText(from, v)
	if isNumber(from) && isInteger(to) {
		text = wholeText(from, v, text)
	}
	r := Reading{Type: to}
	stored, err := storedType(to).ParseText(text)
	c.lost = c.lost || err == nil && r.Rounded(text, stored)
	return append(dst, stored...), err
}

// appendBytes reads bytes without an annotation. Older writers stored strings so.
func appendBytes(dst []byte, to *types.Type, v []byte) []byte {
	if to.Kind != types.Blob && to.Kind != types.Custom && !to.IsText() {
		if stored, err := storedType(to).ParseText(string(v)); err == nil {
			return append(dst, stored...)
		}
	}
	return append(dst, v...)
}

// wholeText returns all digits of a number that has no fraction, or else its text.
func wholeText(from *types.Type, v []byte, text string) string {
	if f, _, ok := floatOf(from, v); ok && f == math.Trunc(f) {
		return strconv.FormatFloat(f, 'f', 0, 64)
	}
	if whole, ok := Whole(text); ok {
		return whole
	}
	return text
}

func floatOf(t *types.Type, v []byte) (f float64, bits int, ok bool) {
	switch t.Kind {
	case types.Float:
		f, bits = float64(types.Float32(v)), 32
	case types.Double:
		f, bits = types.Float64(v), 64
	}
	return f, bits, bits > 0 && !math.IsNaN(f) && !math.IsInf(f, 0)
}

func momentOf(t *types.Type, v []byte) time.Time {
	switch t.Kind {
	case types.Date:
		return types.DateTime(types.Uint32(v))
	case types.Timestamp:
		return types.DecodeTimestamp(v)
	}
	return parquet.DecodeInstant(v)
}

func (c *conversion) appendMoment(dst []byte, to *types.Type, t time.Time) ([]byte, error) {
	if to == Microseconds {
		c.lost = c.lost || t.Nanosecond()%1e3 != 0
		return appendMicroseconds(dst, t)
	}
	if to.Kind == types.Timestamp {
		c.lost = c.lost || t.Nanosecond()%1e6 != 0
		return types.AppendTimestamp(dst, t), nil
	}
	day := types.DateOfTime(t)
	if !types.DateTime(day).Equal(t) {
		return nil, errClock
	}
	return types.AppendUint32(dst, day), nil
}

// TypedText writes a value of a Parquet column with all that it holds. A nested value is JSON.
func TypedText(t *types.Type, v []byte) string {
	if f, bits, ok := floatOf(t, v); ok {
		if size := math.Abs(f); size < 1e21 && size >= 1e-6 {
			return strconv.FormatFloat(f, 'f', -1, bits)
		}
		return strconv.FormatFloat(f, 'g', -1, bits)
	}
	switch {
	case len(t.Elems) > 0:
		return string(AppendTypedJSON(nil, t, v))
	case t.IsText():
		return string(v)
	case t.Kind == types.Boolean:
		return strconv.FormatBool(types.Bool(v))
	case t.Kind == types.Timestamp, t == parquet.Instant:
		return momentOf(t, v).Format("2006-01-02T15:04:05.999999999Z")
	}
	return string(t.AppendText(nil, v))
}

// AppendTypedJSON appends a value of a Parquet column as JSON. A map whose keys are nested is a list of pairs: as
// names, such keys would double in length at each level.
func AppendTypedJSON(dst []byte, t *types.Type, v []byte) []byte {
	switch {
	case v == nil:
		return append(dst, "null"...)
	case t.IsText():
		return types.AppendJSONString(dst, v)
	case len(t.Elems) > 0:
		return appendNestedJSON(dst, t, v)
	}
	_, _, finite := floatOf(t, v)
	if finite || isInteger(t) || t.Kind == types.Decimal || t.Kind == types.Boolean {
		return append(dst, TypedText(t, v)...)
	}
	return types.AppendJSONString(dst, []byte(TypedText(t, v)))
}

func appendNestedJSON(dst []byte, t *types.Type, v []byte) []byte {
	pairs := t.Kind == types.Map && len(t.Elems[0].Elems) > 0
	brackets := "{}"
	if t.Kind == types.List || pairs {
		brackets = "[]"
	}
	dst = append(dst, brackets[0])
	for it := t.Elements(v); it.Next(); {
		if it.Index() > 0 {
			dst = append(dst, ',')
		}
		switch {
		case t.Kind == types.UDT:
			dst = append(types.AppendJSONString(dst, []byte(t.Fields[it.Index()])), ':')
		case pairs:
			dst = append(AppendTypedJSON(append(dst, '['), it.Type(), it.Value()), ',')
			it.Next()
		case t.Kind == types.Map:
			key := "null"
			if it.Value() != nil {
				key = TypedText(it.Type(), it.Value())
			}
			dst = append(types.AppendJSONString(dst, []byte(key)), ':')
			it.Next()
		}
		dst = AppendTypedJSON(dst, it.Type(), it.Value())
		if pairs {
			dst = append(dst, ']')
		}
	}
	return append(dst, brackets[1])
}
