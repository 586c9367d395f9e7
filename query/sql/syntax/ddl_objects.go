package syntax

import (
	"slices"
	"strings"
)

// This file reads the statements about enums and databases.

// renameOrOwner reads RENAME TO or OWNER TO, if one comes next.
func (p *parser) renameOrOwner(a *Action) bool {
	switch p.refuseAny(lackingTypeActions); {
	case p.accept("rename", "to"):
		a.Verb, a.To = RenameTable, p.name()
	case p.accept("owner", "to"):
		a.Verb, a.To = SetOwner, p.name()
	default:
		return false
	}
	return true
}

// typeStatement reads CREATE TYPE and ALTER TYPE for an enum. Other user types are CQL's.
func (p *parser) typeStatement(d *DDL) {
	if d.Names = []*From{p.tableName()}; d.Kind == "ALTER TYPE" {
		d.Actions = []Action{p.typeAction()}
		return
	}
	if p.expect("as"); !p.accept("enum") {
		p.refuse("only enums are created with AS: a composite type is CREATE TYPE name (field type, …)")
	}
	if d.Labels = []string{}; !p.accept("(", ")") {
		d.Labels = enclosed(p, p.stringConstant)
	}
}

func (p *parser) typeAction() Action {
	a := Action{At: p.token.at}
	switch {
	case p.renameOrOwner(&a):
	case p.accept("rename", "value"):
		a.Verb, a.Column = RenameLabel, p.stringConstant()
		p.expect("to")
		a.To = p.stringConstant()
	default:
		p.expect("add", "value")
		a.Verb, a.If, a.To = AddLabel, p.accept("if", "not", "exists"), p.stringConstant()
		if a.Side = map[string]int{"before": -1, "after": 1}[p.oneOf("before", "after")]; a.Side != 0 {
			a.Column = p.stringConstant()
		}
	}
	return a
}

// databaseStatement reads CREATE, ALTER and DROP DATABASE. The name has only its Database.
func (p *parser) databaseStatement(d *DDL) {
	const recovery = "point_in_time_recovery"
	d.If = p.accept("if", "exists") || p.accept("if", "not", "exists")
	d.Names = []*From{{At: p.token.at, Database: p.name()}}
	switch p.accept("with"); d.Kind {
	case "DROP DATABASE":
		p.accept("(", "force", ")")
	case "ALTER DATABASE":
		switch {
		case p.is("lc_collate"), p.is("lc_ctype"): // as DESCRIBE prints them
			d.Options = [][2]string{{p.next(), p.parameterValue()}}
		case p.accept("owner", "to"):
			d.Options = [][2]string{{"owner", p.name()}}
		case p.accept("set", recovery, "="), p.accept("set", recovery, "to"):
			d.Options = [][2]string{{recovery, p.parameterValue()}}
		case p.accept("reset", recovery):
			d.Options = [][2]string{{recovery, "off"}}
		case !p.is("set", "tablespace") && !p.is("set", "constraints") && p.accept("set"):
			d.Setting = &Command{}
			p.setCommand(d.Setting)
		case p.accept("reset"):
			d.Setting = &Command{}
			p.resetCommand(d.Setting)
		default:
			p.refuse("ALTER DATABASE supports only OWNER TO, and SET and RESET of a setting")
		}
	default:
		for p.token.kind == word {
			name := p.next()
			if p.accept("limit") {
				name += " limit"
			}
			p.accept("=")
			d.Options = append(d.Options, [2]string{name, p.parameterValue()})
		}
	}
}

var postgresLanguages = strings.Fields("plpgsql sql c internal plperl plpython3u")

// refuseFunction refuses CREATE FUNCTION in one of PostgreSQL's languages. Others are CQL's.
func (p *parser) refuseFunction() {
	if !p.is("function") && !p.is("or", "replace", "function") {
		return
	}
	for before, t := p.token, p.peek(); t.kind != end && t.kind != unclosed; before, t = t, p.scan(t.end) {
		if before.kind == word && before.text == "language" && slices.Contains(postgresLanguages, t.text) {
			p.refuse(noProcedures)
		}
	}
}
