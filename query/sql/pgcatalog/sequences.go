package pgcatalog

import (
	"strconv"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/sql/eval"
	"github.com/nodedb/nodedb/query/sql/syntax"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// sequence is what a relation of kind S has.
type sequence struct {
	schema.Sequence
	stored *schema.Table  // with column, what package exec knows it by
	column *schema.Column // nil for one of CREATE SEQUENCE

	owner    *relation // nil if it belongs to no column
	ownedBy  *schema.Column
	identity bool
}

// identityOf returns attidentity.
func identityOf(c *schema.Column) string {
	if c == nil {
		return ""
	}
	q, _ := plan.SequenceOf(c)
	return choose(q.Always, "a", choose(q.ByDefault, "d", ""))
}

// addSequenceOf adds the sequence of a serial or identity column.
func (o *objects) addSequenceOf(on *relation, c *schema.Column) {
	if declared, ok := plan.SequenceOf(c); ok {
		q := &sequence{stored: on.table, column: c, owner: on, ownedBy: c, identity: identityOf(c) != ""}
		q.Sequence = declared.Numbers(c)
		rel := o.add(&relation{name: plan.SequenceName(on.table, c), in: on.in, kind: "S", sequence: q})
		rel.oid, o.sequenceOf[c] = o.assign(rel, "sequence", string(on.table.ID[:]), strconv.Itoa(int(c.Ref()))), rel
	}
}

// drawnBy returns the sequence that gives a column its default, or nil. After LIKE, it may be another column's.
func (o *objects) drawnBy(t *schema.Table, c *schema.Column) *relation {
	keyspace, name := plan.NamedSequenceOf(t, c)
	k, named := o.of.Keyspace(keyspace)
	if !named {
		return o.sequenceOf[c]
	}
	stored, serial := plan.FindSequence(k, name)
	if serial != nil {
		return o.sequenceOf[serial]
	}
	return o.byTable[stored]
}

// findOwners links the sequences of a keyspace to their columns of OWNED BY.
func (o *objects) findOwners(k *schema.Keyspace) {
	for t := range k.Tables.All() {
		if !t.Options.IsSequence() {
			continue
		}
		q := o.byTable[t].sequence
		if on := k.Tables.Get(q.Table); on != nil {
			if c, ok := on.Column(q.Column); ok {
				q.owner, q.ownedBy = o.byTable[on], c
			}
		}
	}
}

// defaultOf returns the default of a column, or its generation expression.
func (r *reader) defaultOf(t *schema.Table, c *schema.Column) string {
	if e := t.Constraints.GenerationOf(c); e != nil {
		return "(" + syntax.WithoutComments(e.SQL(t)) + ")"
	}
	if q := r.drawnBy(t, c); q != nil {
		return choose(identityOf(c) != "", "", "nextval("+eval.QuoteLiteral(r.shortName(q))+"::regclass)")
	}
	return r.plainDefault(t, c)
}

func (rel *relation) asSequence() *sequence {
	if rel.sequence == nil {
		eval.FailAs("42809", "%q is not a sequence", rel.name)
	}
	return rel.sequence
}

func (r *reader) mayReadSequence(q *sequence) bool {
	on := plan.SequenceResource(r.Schema, q.stored, q.column)
	return r.mayRead(q.stored.Keyspace, q.stored.Name) || r.me().Holds(schema.MaySelect, on) ||
		r.Schema.HasPrivileges(on.Keyspace()) && r.me().Holds(schema.MayUse, on)
}

// lastValue is NULL before the first number, and for a role that may not read the sequence.
func (r *reader) lastValue(q *sequence) any {
	if !r.mayReadSequence(q) {
		return nil
	}
	last, called, err := r.host.SequencePosition(r.x.Ctx, q.stored, q.column)
	eval.Check(err)
	return choose[any](called, last, nil)
}

func init() {
	fill("pg_sequence", "seqrelid seqtypid seqstart seqincrement seqmax seqmin seqcycle seqcache=1", func(r *reader, emit emit) {
		for rel := range r.ofKind("S") {
			q := rel.sequence
			emit(rel.oid, typeNamed(q.Type).oid, q.Start, q.Increment, q.Max, q.Min, q.Cycle)
		}
	})
	fill("pg_sequences", "schemaname sequencename data_type start_value increment_by max_value min_value cycle last_value "+
		"cache_size=1 sequenceowner", func(r *reader, emit emit) {
		for rel := range r.ofKind("S") {
			q := rel.sequence
			emit(rel.in.name, rel.name, typeNamed(q.Type).oid, q.Start, q.Increment, q.Max, q.Min, q.Cycle,
				func() any { return r.lastValue(q) }, r.owner(rel))
		}
	})
	fill("sequences", "sequence_catalog sequence_schema sequence_name data_type numeric_precision start_value increment "+
		"maximum_value minimum_value cycle_option numeric_precision_radix=2 numeric_scale=0", func(r *reader, emit emit) {
		r.eachPermitted("S", func(rel *relation) {
			if q := rel.sequence; !q.identity {
				emit(r.Session.Database, rel.in.name, rel.name, q.Type, 8*typeNamed(q.Type).length, digits(q.Start), digits(q.Increment),
					digits(q.Max), digits(q.Min), yesNo(q.Cycle))
			}
		})
	})
	define("pg_sequence_last_value", 1, of(func(r *reader, rel *relation, _ arguments) any {
		if !r.mayReadSequence(rel.asSequence()) {
			eval.FailAs("42501", "permission denied for sequence %s", rel.name)
		}
		return r.lastValue(rel.sequence)
	}), bigint, eval.RegClass)
	define("pg_get_serial_sequence", 2, func(r *reader, a arguments) any {
		rel, _ := r.byOID[r.parse(eval.RegClass, a.text(0))].(*relation)
		if rel == nil || rel.table == nil {
			return nil
		}
		c, ok := rel.table.Column(a.text(1))
		if !ok {
			c, ok = rel.table.Column(syntax.Truncate(a.text(1), syntax.MaxName))
		}
		if !ok {
			eval.FailAs("42703", "column %.200q of relation %q does not exist", a.text(1), rel.name)
		}
		for q := range r.ofKind("S") {
			if q.sequence.ownedBy == c {
				return q.qualified()
			}
		}
		return nil
	}, text, text, text)
}

func digits(n int64) string { return strconv.FormatInt(n, 10) }
