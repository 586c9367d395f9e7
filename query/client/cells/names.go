package cells

import "github.com/nodedb/nodedb/vnodes/types"

// TimeName names what says in a file when the values of a column were written, µs since 1970: a number, or one for each element.
func TimeName(column string) string { return "writetime(" + column + ")" }

// EndName names what says when they end: seconds since 1970; 0 and null are never. A time to live would begin anew with each load.
func EndName(column string) string { return "expires(" + column + ")" }

// TimesType is the type of both for a column.
func (c *Column) TimesType() *types.Type {
	if c.many() {
		return manyTimes
	}
	return types.BigintType
}
