package sql

import (
	"regexp"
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
	return eval.Input{Zone: b.zone(), Strict: b.has(dialect.PostgresInput) && !b.cqlInput, Client: &b.Cautions}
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
	case name == "timetz":
		b.Cautions.Caution("A timetz is a time without time zone here, so its offset is dropped; use timestamptz")
	case name == "inet" && b.inputOf().Strict:
		return b.convert(x, types.AddressType)
	case name == "inet[]" && b.inputOf().Strict:
		return b.convert(x, types.NewArray(types.AddressType))
	}
	return nil
}

// Cautions are the warnings about a statement's values.
type Cautions struct {
	always []string
	finer  []*eval.Expr // bind parameters in microseconds that a column of milliseconds must equal
}

const finerThanColumn = "A timestamp with microseconds never equals a column that keeps milliseconds, not even in " +
	"the row that it was written to. Cut it with date_trunc('milliseconds', …), or use a table of a database"

// AlwaysWarns reports whether a warning is about the statement, and not about its values. plan.Warned calls it.
func (s *Statement) AlwaysWarns(text string) bool {
	return slices.Contains(s.Cautions.always, text) || isScanWarning(text)
}

// Caution adds a warning for every run.
func (c *Cautions) Caution(warning string) { c.always = plan.AddCaution(c.always, warning) }

// noteEquality notes a timestamp in microseconds, or an array of them, that is tested for equality with a column of
// milliseconds.
func (c *Cautions) noteEquality(e *eval.Expr) {
	for e.Op == eval.OpCast && scalarOf(e.Args[0].Type).Kind == types.Timestamp {
		e = e.Args[0]
	}
	if e.Op == eval.OpCast && e.Args[0].Op == eval.OpValue && e.Args[0].Type.Equal(eval.Texts) { // see timeLiteral
		if microsecondsText.Match(e.Args[0].Value.Value(0)) {
			c.Caution(finerThanColumn)
		}
		return
	}
	switch {
	case eval.InMillis(scalarOf(e.Type)):
	case e.Op == eval.OpParam:
		c.finer = append(c.finer, e)
	case e.Op == eval.OpValue && hasMicroseconds(e.Type, e.Value.Value(0)):
		c.Caution(finerThanColumn)
	}
}

var microsecondsText = regexp.MustCompile(`:\d\d\.\d{3}0{0,2}[1-9]`)

func scalarOf(t *types.Type) *types.Type {
	if t.Kind == types.List {
		return t.Elems[0]
	}
	return t
}

func hasMicroseconds(t *types.Type, value []byte) bool {
	if t.Kind != types.List || value == nil {
		us := types.Int64(value)
		return us%1000 != 0 && !types.IsInfinite(us)
	}
	for it := t.Elements(value); it.Next(); {
		if hasMicroseconds(t.Elems[0], it.Value()) {
			return true
		}
	}
	return false
}

// For returns the warnings of a run with some bind parameters.
func (c *Cautions) For(values [][]byte) []string {
	if slices.ContainsFunc(c.finer, func(e *eval.Expr) bool { return hasMicroseconds(e.Type, values[e.Index]) }) {
		return plan.AddCaution(slices.Clip(c.always), finerThanColumn)
	}
	return c.always
}
