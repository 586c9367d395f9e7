package syntax

import (
	"math"
	"strconv"
	"strings"
)

// Command is a statement about the session: its settings, transaction, prepared statements or cursors.
type Command struct {
	Verb string // the command tag without a count, such as "SET", "START TRANSACTION" or "DEALLOCATE ALL"
	Name string // of a setting, savepoint, prepared statement or cursor; "": all, or none

	Assignments []Assignment // of SET, RESET and BEGIN
	Local       bool         // the assignments end with the transaction
	Chain       bool         // COMMIT or ROLLBACK … AND CHAIN

	Query     Piece    // of PREPARE and DECLARE
	Arguments []string // as written: the types of PREPARE, the values of EXECUTE, the tables of LOCK

	Binary, Hold, Scroll bool   // of DECLARE
	Count                int64  // of FETCH and MOVE; negative: backward
	Origin               string // of Count: "absolute", "relative", or "" for a number of rows
	Mode                 string // of LOCK and SET CONSTRAINTS
	NoWait               bool   // of LOCK

	Constraints []*From // of SET CONSTRAINTS; nil: all
}

// ControlsTransaction reports whether the command begins or ends a transaction or a savepoint.
func (c *Command) ControlsTransaction() bool {
	switch c.Verb {
	case "BEGIN", "START TRANSACTION", "COMMIT", "ROLLBACK", "SAVEPOINT", "RELEASE":
		return true
	}
	return false
}

// AllRows is the Count of FETCH ALL.
const AllRows = math.MaxInt64

// Assignment gives a setting a value.
type Assignment struct {
	Name   string
	Values []string // nil: its default
}

// commandParsers has the grammar of each command, by its first word.
var commandParsers = map[string]func(*parser, *Command){
	"set": (*parser).setCommand, "reset": (*parser).resetCommand, "show": (*parser).showCommand,
	"discard": (*parser).discardCommand, "unlisten": (*parser).unlistenCommand, "lock": (*parser).lockCommand,
	"begin": (*parser).beginCommand, "start": (*parser).beginCommand,
	"commit": (*parser).endCommand, "end": (*parser).endCommand,
	"rollback": (*parser).endCommand, "abort": (*parser).endCommand,
	"savepoint": (*parser).savepointCommand, "release": (*parser).savepointCommand,
	"prepare": (*parser).prepareCommand, "execute": (*parser).executeCommand, "deallocate": (*parser).closeCommand,
	"declare": (*parser).declareCommand, "fetch": (*parser).fetchCommand, "move": (*parser).fetchCommand,
	"close": (*parser).closeCommand,
}

// ParseCommand reads one statement without its semicolon. It returns nil, nil for a statement that is no Command.
func ParseCommand(source string) (c *Command, err *Error) {
	first := scan(source, 0)
	parse := commandParsers[first.text]
	if parse == nil || first.kind != word || beginsBatch(source, first) {
		return nil, nil
	}
	defer catch(&c, &err)
	p := newParser(source)
	p.next()
	c = &Command{Verb: strings.ToUpper(p.next())}
	if parse(p, c); c.Query.Text == "" && p.token.kind != end {
		p.expected("end of statement")
	}
	return c, nil
}

// ownName reads a name into a string that does not keep the whole source in memory.
func (p *parser) ownName() string { return strings.Clone(p.name()) }

func (p *parser) settingName() string {
	switch {
	case p.accept("time", "zone"):
		return "timezone"
	case p.accept("transaction", "isolation", "level"):
		return "transaction_isolation"
	case p.accept("session", "authorization"):
		return "session_authorization"
	}
	path := []string{p.ownName()}
	for p.accept(".") {
		path = append(path, p.name())
	}
	return strings.Join(path, ".")
}

func (p *parser) setCommand(c *Command) {
	if !p.is("session", "authorization") && !p.is("session", "characteristics") {
		c.Local = p.oneOf("session", "local") == "local"
	}
	var a Assignment
	switch {
	case p.acceptBeforeName("constraints"):
		if c.Verb = "SET CONSTRAINTS"; !p.accept("all") {
			c.Constraints = list(p, p.tableName)
		}
		c.Mode = p.phrase("deferred", "immediate")
		return
	case p.accept("session", "characteristics", "as", "transaction"):
		c.Assignments = p.transactionModes("default_", true)
		return
	case p.accept("transaction", "snapshot"):
		p.unsupported("SET TRANSACTION SNAPSHOT is not supported, because nodedb has no transaction snapshots")
	case p.accept("transaction"):
		c.Assignments, c.Local = p.transactionModes("", true), true
		return
	case p.accept("time", "zone"):
		a = Assignment{"timezone", p.zoneValue()}
	case p.accept("schema"):
		a = Assignment{"search_path", p.settingValues()}
	case p.accept("names"):
		a = Assignment{"client_encoding", p.settingValues()}
	default:
		a.Name = p.settingName()
		if !p.accept("to") && !p.accept("=") && p.token.kind == end {
			p.expected("TO or =")
		}
		a.Values = p.settingValues()
	}
	c.Assignments = []Assignment{a}
}

func (p *parser) settingValues() []string {
	if p.accept("default") {
		return nil
	}
	return list(p, p.settingValue)
}

func (p *parser) settingValue() string {
	sign := p.oneOf("-", "+")
	if kind := p.token.kind; kind != number && (sign != "" || kind != word && kind != quoted && kind != text) {
		p.expected("a value")
	}
	return strings.Clone(strings.TrimPrefix(sign, "+") + p.next())
}

// zoneValue reads what follows SET TIME ZONE. An interval becomes a number of hours.
func (p *parser) zoneValue() []string {
	if p.accept("local") {
		return nil
	}
	if !p.accept("interval") {
		return p.settingValues()
	}
	written, hasColon := p.token.text, strings.Contains(p.token.text, ":")
	hours, minutes, _ := strings.Cut(written, ":")
	h, errHours := strconv.ParseInt(hours, 10, 8)
	m, errMinutes := strconv.ParseUint(minutes, 10, 8)
	if p.token.kind != text || errHours != nil || hasColon && (errMinutes != nil || m > 59) {
		p.expected("an offset such as '-08:00'")
	}
	if p.next(); !p.accept("hour", "to", "minute") && !p.accept("hour") && !hasColon {
		p.expected("HOUR")
	}
	offset := math.Abs(float64(h)) + float64(m)/60
	if strings.HasPrefix(written, "-") {
		offset = -offset
	}
	return []string{strconv.FormatFloat(offset, 'f', -1, 64)}
}

// transactionModes reads modes as assignments to the settings whose names have a prefix.
func (p *parser) transactionModes(prefix string, required bool) (modes []Assignment) {
	add := func(name, value string) {
		modes = append(modes, Assignment{prefix + "transaction_" + name, []string{value}})
	}
	for required || p.token.kind != end {
		switch {
		case p.accept("isolation", "level"):
			add("isolation", p.phrase("serializable", "repeatable read", "read committed", "read uncommitted"))
		case p.accept("read", "only"):
			add("read_only", "on")
		case p.accept("read", "write"):
			add("read_only", "off")
		case p.accept("deferrable"):
			add("deferrable", "on")
		case p.accept("not", "deferrable"):
			add("deferrable", "off")
		default:
			p.expected("ISOLATION LEVEL, READ ONLY or READ WRITE")
		}
		required = p.accept(",")
	}
	return modes
}

// phrase reads the first of some phrases that comes next.
func (p *parser) phrase(phrases ...string) string {
	for _, phrase := range phrases {
		if p.accept(strings.Fields(phrase)...) {
			return phrase
		}
	}
	p.expected("one of " + strings.ToUpper(strings.Join(phrases, ", ")))
	return ""
}

func (p *parser) showCommand(c *Command) {
	if !p.accept("all") {
		c.Name = p.settingName()
	}
}

func (p *parser) resetCommand(c *Command) {
	if !p.accept("all") {
		c.Assignments = []Assignment{{Name: p.settingName()}}
	}
}

func (p *parser) discardCommand(c *Command) {
	what := p.phrase("all", "plans", "sequences", "temp", "temporary")
	c.Verb += " " + strings.ToUpper(strings.TrimSuffix(what, "orary"))
}

func (p *parser) unlistenCommand(*Command) {
	if !p.accept("*") {
		p.name()
	}
}

func (p *parser) lockCommand(c *Command) {
	p.accept("table")
	c.Verb, c.Mode = "LOCK TABLE", "access exclusive"
	c.Arguments = list(p, func() string {
		p.accept("only")
		at := p.token.at
		p.tableName()
		return p.source[at:p.last]
	})
	if p.accept("in") {
		c.Mode = p.phrase("access share", "row share", "row exclusive", "share update exclusive",
			"share row exclusive", "share", "exclusive", "access exclusive")
		p.expect("mode")
	}
	c.NoWait = p.accept("nowait")
}

func (p *parser) beginCommand(c *Command) {
	if c.Verb == "START" {
		p.expect("transaction")
		c.Verb = "START TRANSACTION"
	} else {
		p.oneOf("work", "transaction")
	}
	c.Assignments, c.Local = p.transactionModes("", false), true
}

func (p *parser) endCommand(c *Command) {
	p.oneOf("work", "transaction")
	switch c.Verb {
	case "END":
		c.Verb = "COMMIT"
	case "ABORT":
		c.Verb = "ROLLBACK"
	case "ROLLBACK":
		if p.accept("to") {
			p.accept("savepoint")
			c.Name = p.ownName()
			return
		}
	}
	c.Chain = !p.accept("and", "no", "chain") && p.accept("and", "chain")
}

func (p *parser) savepointCommand(c *Command) {
	if c.Verb == "RELEASE" {
		p.accept("savepoint")
	}
	c.Name = p.ownName()
}

// closeCommand reads CLOSE and DEALLOCATE.
func (p *parser) closeCommand(c *Command) {
	if c.Verb == "CLOSE" {
		c.Verb = "CLOSE CURSOR"
	} else {
		p.accept("prepare")
	}
	if p.accept("all") {
		c.Verb += " ALL"
	} else {
		c.Name = p.ownName()
	}
}

func (p *parser) prepareCommand(c *Command) {
	c.Name, c.Arguments = p.ownName(), p.unparsedList()
	p.expect("as")
	c.Query = p.innerStatement()
}

func (p *parser) executeCommand(c *Command) { c.Name, c.Arguments = p.ownName(), p.unparsedList() }

// unparsedList returns the texts of the items of a list in parentheses, if one comes next.
func (p *parser) unparsedList() []string {
	if !p.is("(") {
		return nil
	}
	return enclosed(p, func() string {
		at := p.token.at
		for depth := 0; p.token.kind != end && (depth > 0 || !p.is(",") && !p.is(")")); p.next() {
			if p.is("(") || p.is("[") {
				depth++
			} else if p.is(")") || p.is("]") {
				depth--
			}
		}
		if p.token.at == at {
			p.expected("an expression")
		}
		return p.source[at:p.last]
	})
}

func (p *parser) innerStatement() Piece {
	if p.token.kind == end {
		p.expected("a statement")
	}
	return Piece{p.source[p.token.at:], p.token.at}
}

func (p *parser) declareCommand(c *Command) {
	c.Verb, c.Name = "DECLARE CURSOR", p.ownName()
	for !p.accept("cursor") {
		switch p.phrase("binary", "scroll", "no scroll", "asensitive", "insensitive", "cursor") {
		case "binary":
			c.Binary = true
		case "scroll":
			c.Scroll = true
		}
	}
	c.Hold = !p.accept("without", "hold") && p.accept("with", "hold")
	p.expect("for")
	c.Query = p.innerStatement()
}

func (p *parser) fetchCommand(c *Command) {
	c.Count = 1
	switch direction := p.oneOf("next", "prior", "first", "last", "absolute", "relative", "forward", "backward"); direction {
	case "next":
	case "prior":
		c.Count = -1
	case "first":
		c.Origin = "absolute"
	case "last":
		c.Origin, c.Count = "absolute", -1
	case "absolute", "relative":
		c.Origin, c.Count = direction, p.rowCount()
	default:
		if p.accept("all") {
			c.Count = AllRows
		} else if p.token.kind == number || p.is("-") || p.is("+") {
			c.Count = p.rowCount()
		}
		if direction == "backward" {
			c.Count = -c.Count
		}
	}
	p.oneOf("from", "in")
	c.Name = p.ownName()
}

func (p *parser) rowCount() int64 {
	sign := p.oneOf("-", "+")
	n, err := strconv.ParseInt(sign+p.token.text, 10, 63)
	if err != nil || p.token.kind != number {
		p.expected("a number of rows")
	}
	p.next()
	return n
}
