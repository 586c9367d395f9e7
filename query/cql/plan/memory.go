package plan

import (
	"context"
	"errors"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// What planning is charged, in bytes. Nothing is released while a statement is planned, not even an attempt that was
// discarded, so the charges bound the time of planning too.
const (
	exprBytes      = 192  // an Expr
	statementBytes = 1024 // a statement's plan without its expressions
	columnBytes    = 40   // for each column of a statement's table
	sliceBytes     = 96   // a slice of one value in a list that grows
)

// largeCharge is a size whose work costs far more than a look at the context.
const largeCharge = 4 << 10

// MemoryError returns a failed charge as a client gets it.
func MemoryError(err error) error {
	if err == nil {
		return nil // kept apart, so that it is inlined into every charge
	}
	return refusalOf(err)
}

func refusalOf(err error) error {
	switch {
	case errors.Is(err, budget.ErrBusy):
		return wire.Errorf(wire.CodeOverloaded, "%v", err)
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded): // the statement is not at fault
		return wire.Errorf(wire.CodeServer, "%v", err)
	}
	return wire.Errorf(wire.CodeInvalid, "%v", err)
}

func (c *compiler) charge(bytes int) error { return MemoryError(c.schema.Memory.Charge(bytes)) }

// chargeType charges for a type that the plan describes to the client or copies.
func (c *compiler) chargeType(t *types.Type) error {
	if len(t.Elems) == 0 {
		return nil
	}
	return c.charge(t.Extent().Bytes())
}

// chargeSpec charges for the description of a column or bind parameter.
func (c *compiler) chargeSpec(s *ColumnSpec) error {
	if err := c.charge(exprBytes + 2*len(s.Name)); err != nil || s.Type == nil {
		return err
	}
	return c.chargeType(s.Type)
}

// chargeMasked charges for maskedValue of a type.
func (c *compiler) chargeMasked(t *types.Type) error {
	e := t.Extent()
	if err := schema.CheckExtent("The masked type", e); err != nil {
		return wire.Errorf(wire.CodeInvalid, "%v", err)
	}
	const scalarBytes = 20 // a uuid and its length
	return c.charge(2 * scalarBytes * e.Scalars)
}

// Charge reserves memory for values that are needed until the current row or mutation is done.
func (e *Env) Charge(bytes int) error {
	if bytes >= largeCharge && e.Context != nil && e.Context.Err() != nil {
		return e.Context.Err()
	}
	return MemoryError(e.Scratch.Charge(bytes))
}

// Retain reserves memory for values that are needed until the request ends.
func (e *Env) Retain(bytes int) error { return MemoryError(e.Retained.Charge(bytes)) }

// made charges for a value that was just computed, and is at most a few times as long as values charged before.
func (e *Env) made(v []byte, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return v, e.Charge(len(v))
}

// Canonical is Type.Canonical with a charge for the memory that it works in.
func (e *Env) Canonical(t *types.Type, v []byte) ([]byte, error) {
	mark := e.Scratch.Used()
	if err := e.Charge(t.CanonicalBytes(v)); err != nil {
		return nil, err
	}
	defer e.Scratch.ReleaseTo(mark)
	return t.Canonical(v), nil
}

// FromJSON is Type.FromJSON with a charge for the memory that it works in. A failed charge stays in e.Scratch.
func (e *Env) FromJSON(t *types.Type, text []byte) ([]byte, error) {
	mark := e.Scratch.Used()
	if err := e.Charge(types.ParseBytes(t, text)); err != nil {
		return nil, err
	}
	v, err := t.FromJSON(text)
	e.Scratch.ReleaseTo(mark)
	return e.made(v, err)
}

// toJSON is Type.AppendJSON with a charge.
func (e *Env) toJSON(t *types.Type, v []byte) ([]byte, error) {
	size := t.TextBytes(v)
	if err := e.Charge(size); err != nil {
		return nil, err
	}
	return t.AppendJSON(make([]byte, 0, size), v), nil
}
