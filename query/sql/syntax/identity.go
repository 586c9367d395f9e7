package syntax

import "strconv"

// Identity is the numbering of a serial or identity column.
type Identity struct {
	Start  int64
	Always bool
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
	const onlyStart = "an identity column counts up by 1 without cycling: only START WITH can be chosen"
	for !p.accept(")") {
		switch {
		case p.accept("start"):
			p.accept("with")
			id.Start = p.integer()
		case p.accept("cache"):
			p.integer() // each node chooses how many numbers it reserves
		case p.accept("sequence", "name"):
			p.tableName()
		case p.accept("increment"):
			if p.accept("by"); p.integer() != 1 {
				p.refuse(onlyStart)
			}
		case p.accept("no", "minvalue"), p.accept("no", "maxvalue"), p.accept("no", "cycle"):
		default:
			p.refuse(onlyStart)
		}
	}
	return id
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
