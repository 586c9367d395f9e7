package syntax

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes/base/limits"
)

// Limits of a statement.
const (
	MaxDepth   = 200 // of its tree
	MaxTokens  = 50_000
	MaxMarkers = 65535
)

// Error is what is wrong with a statement, and where.
type Error struct {
	Source  string
	At      int
	Message string
	Evident bool // as of a Statement
	// Unsupported is true for valid SQL that nodedb does not implement.
	Unsupported bool
}

// SQLDetails is for package sqlstate.
func (e *Error) SQLDetails() (state, hint string) {
	if e.Unsupported {
		return "0A000", ""
	}
	return "", ""
}

func (e *Error) Error() string {
	before := e.Source[:e.At]
	return fmt.Sprintf("line %d:%d %s", 1+strings.Count(before, "\n"),
		utf8.RuneCountInString(before[strings.LastIndex(before, "\n")+1:]), e.Message)
}

// reserved are no names without quotes; clauses are names, but no aliases without AS; telling words are Evident.
var (
	reserved = strings.Fields("select from where and or not in is on order by limit null with using")
	clauses  = strings.Fields("group having window union intersect except offset fetch join inner left right full " +
		"cross natural semi anti allow per for as into")
	telling = strings.Fields("join over having case union intersect except explain with group interval extract offset")
)

type parser struct {
	*scanner
	token    token
	last     int // where the token before ended
	tokens   int
	depth    int
	markers  []string
	numbered bool // they are $1, $2
	evident  bool
	locks    bool
	inExists bool     // the next SELECT is that of EXISTS
	atTop    bool     // the next WITH is that of the whole statement, and may write
	inserted int      // the tokens that count towards MaxValuesTokens
	mayBeCQL bool     // the statement may be a faulty one of CQL, whatever words it has
	stops    []string // words that are no aliases without AS in this statement

	ofColumn int // the place of a COLLATE that belongs to a column, and not to the DEFAULT before it
}

func newParser(source string) *parser { return &parser{scanner: &scanner{source: source}} }

// catch is deferred. It turns the panic of a parser into an error without a tree.
func catch[T any](tree **T, err **Error) {
	switch r := recover().(type) {
	case nil:
	case *Error:
		*tree, *err = nil, r
	default:
		panic(r)
	}
}

// Parse reads one statement.
func Parse(source string) (s *Statement, err *Error) {
	if len(source) > limits.Statement {
		return nil, &Error{Message: fmt.Sprintf("a statement may have at most %d bytes", limits.Statement)}
	}
	defer catch(&s, &err)
	p, s := newParser(source), &Statement{}
	switch p.next(); {
	case p.accept("explain"):
		p.explain(s)
	case p.is("copy"):
		s.Copy, s.Query = p.copy()
	case p.accept("create", "table"):
		s.Into, s.Key = p.tableName(), p.primaryKey()
		p.expect("as")
	case isCreateView(*p), p.is("drop", "view"):
		s.View = p.view()
	}
	p.atTop = s.View == nil && s.Into == nil
	switch {
	case s.Copy != nil, s.View != nil && s.View.Drop:
	case p.atTop && hasWriteVerb(source[p.token.at:]):
		s.Write = p.writeAfter(p.with())
	default:
		s.Query = p.query()
	}
	if s.View != nil && p.is("with") && comesLater(*p, "check", "option") {
		p.unsupported("WITH CHECK OPTION is not supported, because views are read-only")
	}
	s.End = p.last
	s.AllowFiltering = p.accept("allow", "filtering")
	for p.is(";") {
		p.next()
	}
	if p.token.kind != end {
		p.expected("end of statement")
	}
	if p.locks && s.View != nil {
		p.unsupported("a view cannot have FOR UPDATE or FOR SHARE: put the clause in the query that reads the view")
	}
	s.Markers, s.Evident, s.Locks = p.markers, p.evident, p.locks
	return s, nil
}

func isCreateView(ahead parser) bool {
	if !ahead.accept("create") {
		return false
	}
	ahead.accept("or", "replace")
	ahead.acceptTemporary()
	return ahead.is("view")
}

// view reads all that comes before a view's query.
func (p *parser) view() *View {
	v := &View{Drop: p.next() == "drop", Replace: p.accept("or", "replace")}
	temporary := p.acceptTemporary()
	p.expect("view")
	p.evident = true
	if v.Drop {
		v.If, v.From = p.accept("if", "exists"), p.tableName()
		return v
	}
	v.If, v.From = !v.Replace && p.accept("if", "not", "exists"), p.tableName()
	if temporary {
		v.Keyspace = "pg_temp"
	}
	if v.Definition = p.token.at; p.is("(") {
		v.Columns = p.names()
	}
	if p.is("with", "(") {
		p.unsupported("options of views, such as security_barrier, are not supported")
	}
	p.expect("as")
	return v
}

func (p *parser) primaryKey() string {
	at := p.token.at
	if p.evident = p.accept("as"); p.evident {
		p.failf("a primary key is required: CREATE TABLE name PRIMARY KEY (columns) AS SELECT …")
	}
	if p.expect("primary", "key", "("); p.is("(") {
		p.names()
	} else {
		p.name()
	}
	for p.accept(",") {
		p.name()
	}
	p.expect(")")
	return p.source[at:p.last]
}

func (p *parser) failf(format string, args ...any) {
	panic(p.errorHere(fmt.Sprintf(format, args...)))
}

// unsupported refuses valid SQL that nodedb does not implement.
func (p *parser) unsupported(message string) {
	err := p.errorHere(message)
	err.Unsupported = true
	panic(err)
}

func (p *parser) errorHere(message string) *Error {
	return &Error{Source: p.source, At: p.token.at, Message: message, Evident: p.evident && !p.mayBeCQL}
}

func (p *parser) expected(what string) {
	if p.token.kind == end {
		p.failf("unexpected end of statement, expected %s", what)
	}
	p.failf("unexpected %.40q, expected %s", p.source[p.token.at:p.token.end], what)
}

// next goes on, and gives the text of the token that it leaves.
func (p *parser) next() string {
	t := p.token
	p.evident = p.evident || t.kind == word && (slices.Contains(telling, t.text) || t.text == "select" && p.last > 0)
	if p.last, p.token = t.end, p.scan(t.end); p.token.kind == unclosed {
		p.failf("unterminated quoted string, quoted name or comment")
	} else if p.token.kind == badEscape {
		p.failf("invalid escape in a string: it must give valid UTF-8 without a zero byte")
	}
	if p.tokens++; p.tokens > MaxTokens {
		p.evident = true
		p.failf("a SQL statement may have at most %d tokens; pass long lists as a bind parameter, as in IN ?", MaxTokens)
	}
	return t.text
}

// peek returns the token after the next one.
func (p *parser) peek() token { return p.scan(p.token.end) }

// is reports whether these words and symbols come next.
func (p *parser) is(words ...string) bool {
	t := p.token
	for i, w := range words {
		if i > 0 {
			t = p.scan(t.end)
		}
		if t.text != w || t.kind != word && t.kind != symbol {
			return false
		}
	}
	return true
}

func (p *parser) accept(words ...string) bool {
	if !p.is(words...) {
		return false
	}
	for range words {
		p.next()
	}
	return true
}

func (p *parser) expect(words ...string) {
	if !p.accept(words...) {
		p.expected(strings.ToUpper(strings.Join(words, " ")))
	}
}

// oneOf accepts one of some words; "": none comes.
func (p *parser) oneOf(words ...string) string {
	if slices.Contains(words, p.token.text) && p.is(p.token.text) {
		return p.next()
	}
	return ""
}

// deeper counts a level of the tree, and gives the depth to come back to.
func (p *parser) deeper() int {
	if p.depth++; p.depth > MaxDepth {
		p.failf("a statement may be nested at most %d levels deep", MaxDepth)
	}
	return p.depth - 1
}

func (p *parser) back(depth int) { p.depth = depth }

func (p *parser) isName() bool {
	return p.token.kind == quoted && p.token.text != "" || p.token.kind == word && !slices.Contains(reserved, p.token.text)
}

func (p *parser) name() string {
	if !p.isName() {
		p.expected("a name")
	}
	return p.next()
}

func (p *parser) names() []string { return enclosed(p, p.name) }

// label reads a name where even a reserved word is one: after AS or a dot.
func (p *parser) label() string {
	if p.token.kind == word {
		return p.next()
	}
	return p.name()
}

func (p *parser) alias() string {
	if p.isAsOfSystemTime() {
		return ""
	}
	isKeyword := slices.Contains(clauses, p.token.text) || slices.Contains(p.stops, p.token.text) || p.isAsOf()
	if p.accept("as") || p.isName() && (p.token.kind == quoted || !isKeyword) {
		return p.label()
	}
	return ""
}

// list reads one or more with commas between them.
func list[T any](p *parser, one func() T) []T {
	all := []T{one()}
	for p.accept(",") {
		all = append(all, one())
	}
	return all
}

// enclosed is a list in parentheses.
func enclosed[T any](p *parser, one func() T) []T {
	p.expect("(")
	all := list(p, one)
	p.expect(")")
	return all
}
