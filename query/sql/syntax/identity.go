package syntax

import (
	"strconv"
	"strings"
)

// Identity is the numbering of a serial or identity column.
type Identity struct {
	Start          int64
	Always, Serial bool
	Sequence       string // its name; "": none is given
	Options        SequenceOptions
}

// SequenceOptions are those of CREATE SEQUENCE and ALTER SEQUENCE. What is not given is nil or empty.
type SequenceOptions struct {
	Type                       string
	Start, Increment, Min, Max *int64
	NoMin, NoMax               bool
	Cycle                      *bool
	Restart                    bool
	RestartAt                  *int64
	Owner                      *From  // OWNED BY: the table; its Name is "" for NONE
	Column                     string // of Owner
	Name                       string // SEQUENCE NAME
}

// serialTypes are the integer types of the serial ones.
var serialTypes = map[string]string{
	"smallserial": "int2", "serial2": "int2", "serial": "int4", "serial4": "int4", "bigserial": "int8", "serial8": "int8",
}

// identity reads what follows GENERATED.
func (p *parser) identity() *Identity {
	id := &Identity{Start: 1, Always: p.accept("always")}
	if !id.Always {
		p.expect("by", "default")
	}
	if p.expect("as", "identity"); !p.accept("(") {
		return id
	}
	o := &id.Options
	p.sequenceOptions(o)
	if p.expect(")"); o.Start != nil {
		id.Start = *o.Start
	}
	id.Sequence = o.Name
	return id
}

// CountsUp reports whether the options are those of a serial column.
func (o *SequenceOptions) CountsUp() bool {
	isOne := func(n *int64) bool { return n == nil || *n == 1 }
	return isOne(o.Increment) && isOne(o.Min) && o.Max == nil && (o.Cycle == nil || !*o.Cycle)
}

var identityOptions = strings.Fields("generated start increment minvalue maxvalue no cycle cache")

// alterIdentity reads the options of ALTER COLUMN for an identity column.
func (p *parser) alterIdentity(a *Action) {
	for a.Verb = AlterSequence; p.is("restart") || p.accept("set"); p.sequenceOptions(&a.Sequence) {
		if p.accept("generated") {
			a.Identity = &Identity{Always: p.phrase("always", "by default") == "always"}
		}
	}
}

func (p *parser) sequenceOptions(o *SequenceOptions) {
	for {
		switch {
		case p.accept("as"):
			o.Type = p.typeName().Name
		case p.accept("start", "with"), p.accept("start"):
			o.Start = new(p.integer())
		case p.accept("restart"):
			if o.Restart = true; p.accept("with") || p.token.kind == number || p.is("-") {
				o.RestartAt = new(p.integer())
			}
		case p.accept("increment", "by"), p.accept("increment"):
			o.Increment = new(p.integer())
		case p.accept("minvalue"):
			o.Min = new(p.integer())
		case p.accept("maxvalue"):
			o.Max = new(p.integer())
		case p.accept("no", "minvalue"):
			o.NoMin = true
		case p.accept("no", "maxvalue"):
			o.NoMax = true
		case p.accept("cycle"):
			o.Cycle = new(true)
		case p.accept("no", "cycle"):
			o.Cycle = new(false)
		case p.accept("cache"):
			p.integer() // each node chooses how many numbers it reserves
		case p.accept("logged"), p.accept("unlogged"), p.accept("set", "logged"), p.accept("set", "unlogged"):
		case p.accept("sequence", "name"):
			o.Name = p.tableName().Name
		case p.accept("owned", "by", "none"):
			o.Owner = &From{}
		case p.accept("owned", "by"):
			o.Owner = p.tableName()
			o.Column = p.lastOf(o.Owner)
		default:
			return
		}
	}
}

// sequenceStatement reads CREATE SEQUENCE and ALTER SEQUENCE.
func (p *parser) sequenceStatement(d *DDL) {
	if d.Kind == "CREATE SEQUENCE" {
		d.If, d.Names, d.Sequence = p.accept("if", "not", "exists"), []*From{p.tableName()}, &SequenceOptions{}
		p.sequenceOptions(d.Sequence)
		return
	}
	d.If, d.Names = p.accept("if", "exists"), []*From{p.tableName()}
	a := Action{At: p.token.at, Verb: AlterSequence}
	if !p.renameOrOwner(&a) {
		p.sequenceOptions(&a.Sequence)
	}
	d.Actions = []Action{a}
}

func (p *parser) integer() int64 {
	sign := ""
	if p.accept("-") {
		sign = "-"
	}
	n, err := strconv.ParseInt(sign+p.token.text, 10, 64)
	if err != nil {
		p.expected("an integer")
	}
	p.next()
	return n
}
