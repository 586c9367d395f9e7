package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// View holds the values that a read may return for each cell. A cell that is not in it has to be null.
type View map[Key]map[Cell][]int

// Row holds the cells of a row that are not null. A row that a query returned has no Marker: CQL does not show it.
type Row map[Cell]int

func (v View) allow(k Key, c Cell, values []int) {
	if slices.Equal(values, []int{Null}) {
		return
	}
	if v[k] == nil {
		v[k] = map[Cell][]int{}
	}
	v[k][c] = values
}

// Keys returns the keys of the rows that may exist, in order.
func (v View) Keys() []Key {
	return slices.SortedFunc(maps.Keys(v), func(a, b Key) int { return cmp.Or(a.P-b.P, a.C-b.C) })
}

// Row returns a row, or nil if it does not exist. exact is false when a read may return more than one answer.
func (v View) Row(k Key) (row Row, exact bool) {
	for c, values := range v[k] {
		if len(values) > 1 {
			return nil, false
		}
		if row == nil {
			row = Row{}
		}
		row[c] = values[0]
	}
	return row, true
}

// Exact reports whether a read of all rows has only one right answer.
func (v View) Exact() bool {
	for k := range v {
		if _, exact := v.Row(k); !exact {
			return false
		}
	}
	return true
}

// Differences describes where the rows that a query returned are not allowed.
func (v View) Differences(got map[Key]Row) []string {
	keys := maps.Clone(v)
	for k := range got {
		keys[k] = nil
	}
	var found []string
	for _, k := range keys.Keys() {
		row, returned := got[k]
		for _, text := range v.rowDifferences(k, row, returned) {
			found = append(found, fmt.Sprintf("row (%d, %d) %s", k.P, k.C, text))
		}
	}
	return found
}

func (v View) rowDifferences(k Key, row Row, returned bool) (found []string) {
	if returned && (v[k] == nil || len(row) == 0 && v[k][Cell{Column: Marker}] == nil) {
		return []string{fmt.Sprintf("exists with %v, and should not", row)}
	}
	for c, values := range v[k] {
		value, ok := row[c]
		if !ok {
			value = Null
		}
		switch {
		case slices.Contains(values, value), returned && c.Column == Marker:
		case !returned:
			return []string{"is missing"}
		default:
			found = append(found, fmt.Sprintf("has %v = %s, want %s", c, show(value), show(values...)))
		}
	}
	for c, value := range row {
		if v[k][c] == nil {
			found = append(found, fmt.Sprintf("has %v = %d, want null", c, value))
		}
	}
	slices.Sort(found)
	return found
}

func (c Cell) String() string {
	if c.Element == 0 {
		return c.Column
	}
	return fmt.Sprintf("%s[%d]", c.Column, c.Element)
}

func show(values ...int) string {
	var texts []string
	for _, v := range values {
		texts = append(texts, strings.Replace(fmt.Sprint(v), fmt.Sprint(Null), "null", 1))
	}
	return strings.Join(texts, " or ")
}
