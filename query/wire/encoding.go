package wire

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/types"
)

// EncodingOf returns one kind for all kinds whose values are encoded alike. Prepared statement ids depend on it, so
// its results must not change.
func EncodingOf(k types.Kind) types.Kind {
	switch k {
	case types.Ascii:
		return types.Varchar
	case types.Timeuuid:
		return types.UUID
	case types.Set:
		return types.List
	}
	return k
}

// ReadsAlike reports whether a value that was encoded for one type means the same as a value of another. A user type
// may have gained fields, and its fields may have other names.
func ReadsAlike(was, now *types.Type) bool {
	elems := now.Elems
	if now.Kind == types.UDT {
		elems = elems[:min(len(elems), len(was.Elems))]
	}
	return EncodingOf(was.Kind) == EncodingOf(now.Kind) && was.IsMicros() == now.IsMicros() && was.Dim == now.Dim &&
		(was.Kind != types.Custom || was.Name == now.Name) && slices.EqualFunc(was.Elems, elems, ReadsAlike)
}

// ErrRetyped refuses values that were encoded for the former types of a statement's bind parameters.
var ErrRetyped = Errorf(CodeInvalid, "a schema change has changed the type of a bind parameter since the statement was "+
	"prepared, so it was not run: prepare it again, and bind values of the new types")

// BindsLike reports whether values that were encoded for an earlier preparation of the statement still fit.
func (p *Prepared) BindsLike(earlier *Prepared) bool {
	return slices.EqualFunc(earlier.Markers, p.Markers, func(was, now Column) bool { return ReadsAlike(was.Type, now.Type) })
}
