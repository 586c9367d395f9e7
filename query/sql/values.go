package sql

import (
	"slices"
	"strings"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file has the places where the reading of a value depends on dialect.PostgresInput, and the warnings of a
// statement whose values mean something else than in PostgreSQL.

// inputOf returns how a statement's literals are read. The expressions of a table mean the same in every session.
func (b *binder) inputOf() eval.Input {
	if b.inSchema {
		return eval.Input{Zone: b.zone()}
	}
	in := eval.Input{Zone: b.zone(), Strict: b.has(dialect.PostgresInput) && !b.cqlInput}
	if len(b.within) == 0 {
		in.Client = &b.Cautions
	}
	return in
}

// parseLiteral reads a string as a value. In stored texts 0x is hexadecimal, as it was when the oldest were written. A
// table's new expression avoids that form: see Formula.Literals.
func (b *binder) parseLiteral(e *eval.Expr, t *types.Type) *eval.Vector {
	in, s := b.inputOf(), e.Value.S[0]
	if holdsBytes(t) && (strings.Contains(s, "0x") || strings.Contains(s, "0X")) {
		in.Strict = in.Strict && len(b.within) == 0
		if l := b.literals[e]; l != nil {
			l.Type = t
		}
	}
	return in.Parse(t, s)
}

func holdsBytes(t *types.Type) bool {
	return t.Kind == types.Blob || t.IsArray() && t.Elems[0].Kind == types.Blob
}

// valueCast binds the casts to blob, and those from and to a database's inet. It returns nil for other casts.
func (b *binder) valueCast(x *eval.Expr, name string) *eval.Expr {
	switch {
	case name == "blob" && b.isLiteral(x): // how the parser gives 0x41 without quotes
		b.charge(len(x.Value.S[0]))
		return constant(types.BlobType, x.Value.S[0])
	case x.Type.IsAddress() && (name == "text" || name == "varchar"):
		return eval.AddressText(x)
	case name == "inet" && b.inputOf().Strict:
		return b.convert(x, types.AddressType)
	case name == "inet[]" && b.inputOf().Strict:
		return b.convert(x, types.NewArray(types.AddressType))
	}
	return nil
}

// Cautions are the warnings that every run of a statement gives.
type Cautions []string

// AlwaysWarns reports whether a warning is about the statement, and not about its values. plan.Warned calls it.
func (s *Statement) AlwaysWarns(text string) bool {
	return slices.Contains(s.Cautions, text) || isScanWarning(text)
}

// Caution adds a warning.
func (c *Cautions) Caution(warning string) { *c = plan.AddCaution(*c, warning) }
