package plan

import (
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// GeneratedAlways is the SQLSTATE of a value for a column that is GENERATED ALWAYS.
const GeneratedAlways = "428C9"

// CheckGiven refuses a strict write's own value for a column that is GENERATED ALWAYS. The error has no place.
func (w *Write) CheckGiven(col *schema.Column) *wire.Error {
	if !w.Strict() {
		return nil
	}
	advice := "leave it out"
	if s, _ := SequenceOf(col); s.Always {
		advice += ", or give an INSERT its own value with USING UPSERT or SQL's OVERRIDING SYSTEM VALUE"
	} else if w.Table.Constraints.GenerationOf(col) == nil {
		return nil
	}
	return wire.Errorf(wire.CodeInvalid, "Column %s of %s is GENERATED ALWAYS, so it cannot be written: %s",
		col.Name, w.Table.FullName(), advice).WithState(GeneratedAlways)
}

// checkGiven is CheckGiven for a column that a client's statement names.
func (c *compiler) checkGiven(w *Write, col *schema.Column, id cql.Ident) error {
	if !c.schema.Written {
		return nil
	}
	refusal := w.CheckGiven(col)
	if refusal == nil {
		return nil
	}
	refusal.Message = where(id.Pos) + refusal.Message
	return refusal
}
