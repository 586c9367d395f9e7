package syntax

// This file reads the statements about comments and extensions.

// comment reads COMMENT ON. For an object that cannot have a comment, it leaves Names empty.
func (p *parser) comment(d *DDL) {
	p.expect("on")
	p.accept("materialized")
	d.Object = p.oneOf("table", "column", "view", "index", "sequence", "type", "constraint", "schema", "database")
	switch d.Object {
	case "":
		d.Object = p.label()
		p.skipRest()
		return
	case "column":
		table := p.tableName()
		if d.Names = []*From{table}; table.Keyspace == "" {
			p.expected("table.column")
		}
		d.Column = p.lastOf(table)
	case "constraint":
		d.Column = p.name()
		p.expect("on")
		d.Names = []*From{p.tableName()}
	case "schema":
		d.Names = []*From{p.schemaName()}
	case "database":
		d.Names = []*From{{At: p.token.at, Database: p.name()}}
	default:
		d.Names = []*From{p.tableName()}
	}
	if p.expect("is"); !p.accept("null") {
		d.Comment = p.stringConstant()
	}
}

// extensionStatement reads CREATE and DROP EXTENSION.
func (p *parser) extensionStatement(d *DDL) {
	d.If = p.accept("if", "exists") || p.accept("if", "not", "exists")
	name := func() *From { return &From{At: p.token.at, Name: p.name()} }
	if d.Kind == "DROP EXTENSION" {
		d.Names, d.Cascade = list(p, name), p.cascade()
		return
	}
	for d.Names = []*From{name()}; ; {
		switch p.oneOf("with", "schema", "version", "cascade") {
		case "":
			return
		case "schema":
			if in := p.name(); in != "pg_catalog" { // which is no keyspace, and so cannot list it
				d.Names[0].Keyspace = in
			}
		case "version":
			p.parameterValue()
		}
	}
}
