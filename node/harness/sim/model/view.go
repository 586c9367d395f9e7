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

// Differences describes where the rows that a query returned are not allowed. The rows are without their static cell:
// statics has, for each partition, the value that each row showed.
func (v View) Differences(got map[Key]Row, statics map[int][]int) []string {
	keys := maps.Clone(v)
	for k := range got {
		keys[k], keys[Key{k.P, Static}] = nil, nil
	}
	var found []string
	for _, k := range keys.Keys() {
		row, returned := got[k]
		if k.C == Static {
			found = append(found, v.staticDifferences(k, row, returned, statics[k.P])...)
			continue
		}
		for _, text := range v.rowDifferences(k, row, returned) {
			found = append(found, fmt.Sprintf("row (%d, %d) %s", k.P, k.C, text))
		}
	}
	return found
}

// staticDifferences judges a partition's static cell. It is returned as a row of its own only where there is no other.
func (v View) staticDifferences(k Key, row Row, returned bool, shown []int) (found []string) {
	if returned && (len(row) > 0 || len(shown) > 1 || shown[0] == Null) {
		found = append(found, fmt.Sprintf("partition %d has a row without a clustering key, and should not", k.P))
	}
	allowed := v[k][Cell{Column: StaticColumn}]
	if allowed == nil {
		allowed = []int{Null}
	}
	if len(shown) == 0 {
		shown = []int{Null}
	}
	for _, value := range slices.Compact(shown) {
		if !slices.Contains(allowed, value) {
			found = append(found, fmt.Sprintf("partition %d has %s = %s, want %s", k.P, StaticColumn, show(value), show(allowed...)))
		}
	}
	return found
}

// Size returns how many rows a read of a partition may return.
func (v View) Size(p int) (least, most int) {
	for k := range v {
		if k.P != p || k.C == Static {
			continue
		}
		most++
		if v.exists(k) {
			least++
		}
	}
	if v[Key{p, Static}] != nil {
		most = max(most, 1)
	}
	if v.exists(Key{p, Static}) {
		least = max(least, 1)
	}
	return least, most
}

// exists reports whether a row has a cell that can't be null.
func (v View) exists(k Key) bool {
	for _, values := range v[k] {
		if !slices.Contains(values, Null) {
			return true
		}
	}
	return false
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

// DifferencesOfCopy describes where a copy, which has one value for each cell, is not allowed.
func (v View) DifferencesOfCopy(other View) (found []string) {
	keys := maps.Clone(v)
	maps.Copy(keys, other)
	for _, k := range keys.Keys() {
		cells := map[Cell][]int{}
		maps.Copy(cells, v[k])
		maps.Copy(cells, other[k])
		for c := range cells {
			got, allowed := append(slices.Clone(other[k][c]), Null)[0], v[k][c]
			if allowed == nil {
				allowed = []int{Null}
			}
			if !slices.Contains(allowed, got) {
				found = append(found, fmt.Sprintf("row (%d, %d) has %v = %s, want %s", k.P, k.C, c, show(got), show(allowed...)))
			}
		}
	}
	slices.Sort(found)
	return found
}
