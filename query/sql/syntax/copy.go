package syntax

import "strings"

// Copy is COPY … FROM STDIN or COPY … TO STDOUT.
type Copy struct {
	Table   *From // with its columns; nil if the statement has a Query
	In      bool
	File    bool // it names a file or program of the server
	Options []CopyOption
}

// CopyOption is an option under its name in the parenthesized syntax.
type CopyOption struct {
	Name    string
	Value   *string
	Columns []string // nil for *, and for an option without columns
	All     bool     // *
}

func (p *parser) copy() (c *Copy, q *Query) {
	c, p.mayBeCQL = &Copy{}, true
	if p.expect("copy"); p.accept("binary") {
		c.Options = append(c.Options, CopyOption{Name: "format", Value: new("binary")})
	}
	if p.is("(") {
		q = p.subquery()
		p.expect("to")
	} else {
		if c.Table = p.tableName(); p.is("(") {
			c.Table.Columns = p.names()
		}
		if c.In = p.accept("from"); !c.In {
			p.expect("to")
		}
	}
	if c.File = p.accept("program") || p.token.kind == text; c.File {
		p.copyString()
	} else if p.oneOf("stdin", "stdout") == "" {
		p.expected("STDIN or STDOUT")
	}
	if c.Options = append(c.Options, p.copyOptions()...); p.is("where") {
		p.unsupported("COPY … WHERE is not supported; delete the unwanted rows afterwards")
	}
	return c, q
}

func (p *parser) copyOptions() (options []CopyOption) {
	if p.accept("using", "delimiters") || p.accept("delimiters") {
		options = append(options, CopyOption{Name: "delimiter", Value: p.copyString()})
	}
	if p.accept("with"); p.is("(") {
		return append(options, enclosed(p, p.copyOption)...)
	}
	for {
		switch name := p.oneOf("binary", "csv", "header", "freeze", "delimiter", "null", "quote", "escape", "encoding", "force"); name {
		case "":
			return options
		case "binary", "csv":
			options = append(options, CopyOption{Name: "format", Value: &name})
		case "header", "freeze":
			options = append(options, CopyOption{Name: name})
		case "force":
			options = append(options, p.copyForce())
		default:
			p.accept("as")
			options = append(options, CopyOption{Name: name, Value: p.copyString()})
		}
	}
}

func (p *parser) copyForce() (o CopyOption) {
	switch {
	case p.accept("quote"):
		o.Name = "force_quote"
	case p.accept("not", "null"):
		o.Name = "force_not_null"
	default:
		p.expect("null")
		o.Name = "force_null"
	}
	if o.All = p.accept("*"); !o.All {
		o.Columns = list(p, p.name)
	}
	return o
}

func (p *parser) copyString() *string {
	if p.token.kind != text {
		p.expected("a string in single quotes")
	}
	return new(p.next())
}

func (p *parser) copyOption() CopyOption {
	if p.token.kind != word && p.token.kind != quoted {
		p.expected("a COPY option")
	}
	o := CopyOption{Name: strings.ToLower(p.next())}
	switch {
	case p.is(","), p.is(")"), p.token.kind == end:
	case p.accept("*"):
		o.All = true
	case p.is("("):
		o.Columns = p.names()
	default:
		o.Value = new(p.next())
	}
	return o
}
