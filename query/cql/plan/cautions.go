package plan

import (
	"fmt"
	"slices"

	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file warns a client whose CQL may not do what the SQL definition of its table suggests.

// MaxCautions bounds these warnings in one request.
const MaxCautions = 16

// AddCaution appends a warning, unless it is empty, repeated or beyond MaxCautions.
func AddCaution(list []string, warning string) []string {
	if warning == "" || len(list) >= MaxCautions || slices.Contains(list, warning) {
		return list
	}
	return append(list, warning)
}

// Warning is a text for the client of a plan.
type Warning struct {
	Kind WarningKind
	Text string
}

// WarningKind says when the client gets a warning.
type WarningKind byte

const (
	WarnAlone  WarningKind = iota // unless the statement is in a batch
	WarnAlways                    // in a batch too
)

// Warn adds a warning.
func (p *Plan) Warn(kind WarningKind, text string) {
	if had := p.AppendWarnings(nil, kind); kind == WarnAlone || len(AddCaution(had, text)) > len(had) {
		p.Warnings = append(p.Warnings, Warning{kind, text})
	}
}

// AppendWarnings appends the warnings of a kind. All but WarnAlone go through AddCaution.
func (p *Plan) AppendWarnings(list []string, kind WarningKind) []string {
	for _, w := range p.Warnings {
		if w.Kind == kind && kind == WarnAlone {
			list = append(list, w.Text)
		} else if w.Kind == kind {
			list = AddCaution(list, w.Text)
		}
	}
	return list
}

// Writes returns the statement's writes in CQL.
func (p *Plan) Writes() []*Write {
	switch body := p.Body.(type) {
	case *Write:
		return []*Write{body}
	case *Batch:
		return body.Writes
	case *Transaction:
		return body.Writes
	}
	return nil
}

// reviewWrites adds the warnings and the checks that only a client's writes need.
func (p *Plan) reviewWrites() {
	p.ReviewServed(p.Writes())
	for _, w := range p.Writes() {
		t := w.Table
		w.refuseEmptyValues()
		if w.Updates && w.If == nil && !t.Transactional() && slices.ContainsFunc(RequiredColumns(t), w.omits) {
			p.Warn(WarnAlways, fmt.Sprintf("Table %s is not transactional, so this UPDATE may create a row with nulls in its "+
				"NOT NULL columns. To prevent that, write IF EXISTS instead of USING UPSERT", t.FullName()))
		}
		if w.If == nil && !t.Transactional() && w.mayEndRequiredValue() {
			p.Warn(WarnAlways, fmt.Sprintf("Table %s is not transactional, so this TTL or timestamp may remove the value of "+
				"a NOT NULL column and leave its row. To prevent that, INSERT all columns, or DELETE without a "+
				"timestamp", t.FullName()))
		}
	}
}

// mayEndRequiredValue reports a write after which other values of a row may outlive a required one.
func (w *Write) mayEndRequiredValue() bool {
	required := RequiredColumns(w.Table)
	switch {
	case required == nil:
		return false
	case !w.Inserts && !w.Updates:
		return w.Timestamp != nil && len(w.Cells)+len(w.Statics) == 0 && len(w.Table.Regulars) > 1
	case !w.maySetTTL():
		return false
	case w.JSON != nil:
		return w.DefaultUnset
	case w.Inserts:
		return slices.ContainsFunc(w.Table.Regulars, w.omits)
	}
	return slices.ContainsFunc(required, func(c *schema.Column) bool { return !w.omits(c) })
}

// refuseEmptyValues extends NOT NULL to CQL's empty numbers and times, such as "" in JSON. SQL reads those as null.
func (w *Write) refuseEmptyValues() {
	if !dialect.NotNullRows.On(w.Table) {
		return
	}
	passes := func(v []byte) bool { return v == nil || len(v) > 0 }
	for _, c := range w.Table.Columns {
		isValue := c.Type.IsText() || kindOf(c.Type, types.Blob, types.Custom) || len(c.Type.Elems) > 0
		if c.NotNull() && !isValue && (c.Kind >= schema.Static || w.Table.Transactional()) {
			w.Checks = append(w.Checks, Check{Column: c, Text: "NOT NULL, because it is empty", Passes: passes})
		}
	}
}

func (w *Write) omits(c *schema.Column) bool {
	return !slices.ContainsFunc(w.Cells, func(cell Cell) bool { return cell.Column == c })
}

// RequiredColumns returns the regular columns in which a writer must keep a value for as long as the row exists.
func RequiredColumns(t *schema.Table) (list []*schema.Column) {
	if !dialect.NotNullRows.On(t) {
		return nil
	}
	for _, c := range t.Regulars {
		if c.NotNull() && t.Constraints.GenerationOf(c) == nil {
			list = append(list, c)
		}
	}
	return list
}
