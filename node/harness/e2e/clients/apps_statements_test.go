package clients

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// literals finds the texts that a program's source builds of string literals and named constants, in whichever language it is written. That is not
// parsing: it knows how literals, comments and names look in Go, Java, Haskell and Lua, and that +, <> or .. joins them.
type literals struct {
	constants map[string]string // what a name stands for, where all files agree
	unclear   map[string]bool   // names given different texts
	texts     [][]part
}

// part of a text: a literal, or the name of something that is known later or never.
type part struct {
	text string
	name string
}

// tokens of a source file, the first that matches. What none matches is one character of no interest.
var tokens = map[string]*regexp.Regexp{
	".go":   tokensOf(`//[^\n]*|/\*(?s:.*?)\*/|'(?:\\.|[^'\\])+'`, "`[^`]*`"),
	".java": tokensOf(`//[^\n]*|/\*(?s:.*?)\*/|'(?:\\.|[^'\\])+'`, `"""(?s:.*?)"""`),
	".hs":   tokensOf(`--[^\n]*|\{-(?s:.*?)-\}|'(?:\\.|[^'\\])'`, `\[(?:sql|r)\|(?s:.*?)\|\]`),
	".lua":  tokensOf(`--\[\[(?s:.*?)\]\]|--[^\n]*`, `\[\[(?s:.*?)\]\]`),
}

func tokensOf(comment, raw string) *regexp.Regexp {
	return regexp.MustCompile(`^(?:(` + comment + `)|(` + raw + `)|("(?:\\(?s:.)|[^"\\])*")|([A-Za-z_][A-Za-z_0-9.']*)|([0-9]+)|(\+|<>|\.\.)|(:?=)|(\s+)|((?s:.)))`)
}

// Groups of tokens.
const (
	comment = iota + 1
	raw
	quoted
	name
	number
	join
	assign
	space
)

// escapes are what the languages' escapes stand for in a statement; a Haskell string goes on after a gap between two backslashes.
var escapes = regexp.MustCompile(`\\\s+\\|\\(?s:.)`)

func unescape(s string) string {
	return escapes.ReplaceAllStringFunc(s, func(e string) string {
		switch e[1] {
		case 'n', 't', 'r':
			return " "
		case '"', '\'', '\\':
			if len(e) == 2 {
				return e[1:]
			}
		}
		return ""
	})
}

// unquote gives the text of a literal that may go over several lines.
func unquote(ext, raw string) string {
	switch ext {
	case ".java":
		return unescape(strings.Trim(raw, `"`))
	case ".hs":
		_, text, _ := strings.Cut(raw, "|")
		return strings.TrimSuffix(text, "|]")
	case ".lua":
		return raw[2 : len(raw)-2]
	}
	return strings.Trim(raw, "`")
}

// add reads a file; ext tells its language.
func (l *literals) add(ext, source string) {
	var text []part
	named, last, joined := "", "", false
	end := func() {
		if slices.ContainsFunc(text, func(p part) bool { return p.name == "" }) {
			l.texts = append(l.texts, text)
			if named != "" {
				l.define(named, text)
			}
		}
		text, named = nil, ""
	}
	for source != "" {
		m := tokens[ext].FindStringSubmatch(source)
		source = source[len(m[0]):]
		var p part
		switch {
		case m[comment] != "" || m[space] != "":
			continue
		case m[raw] != "":
			p.text = unquote(ext, m[raw])
		case m[quoted] != "":
			p.text = unescape(m[quoted][1 : len(m[quoted])-1])
		case m[number] != "":
			p.text = m[number]
		case m[name] != "":
			p.name = m[name]
		case m[join] != "":
			joined = true
			continue
		default:
			end()
			if m[assign] != "" {
				named = last
			}
			joined = false
			continue
		}
		if !joined {
			of := named
			end()
			named = of
		}
		if p.name != "" {
			last = p.name
		}
		text, joined = append(text, p), false
	}
	end()
}

func (l *literals) define(name string, text []part) {
	value, ok := l.resolve(text)
	if !ok {
		return
	}
	if old, known := l.constants[name]; known && old != value {
		l.unclear[name] = true
	}
	l.constants[name] = value
}

// resolve joins a text; false: part of it is known only when the program runs.
func (l *literals) resolve(text []part) (string, bool) {
	var out strings.Builder
	for _, p := range text {
		value, known := p.text, p.name == ""
		if !known {
			value, known = l.constants[p.name]
			known = known && !l.unclear[p.name]
		}
		if !known {
			return out.String(), false
		}
		out.WriteString(value)
	}
	return out.String(), true
}

var (
	statementStart = regexp.MustCompile(`(?is)^\s*(select\s.*\sfrom|insert\s+into|update\s.*\sset|delete\s.*from|truncate)\s`)
	tableStart     = regexp.MustCompile(`(?i)^\s*create\s+table\s`)
	anyNumber      = regexp.MustCompile(`%[du]`)
	placeholder    = regexp.MustCompile(`%[a-z]|\{\}`)
)

// statements of a source: those that it spells out, each once, and how many others it completes only when it runs.
type statements struct {
	whole []string
	open  int
}

// statements are those texts that begin as start says.
func (l *literals) statements(start *regexp.Regexp) (out statements) {
	for _, text := range l.texts {
		cql, known := l.resolve(text)
		cql = anyNumber.ReplaceAllString(cql, "1")
		switch {
		case !start.MatchString(cql + " "):
		case !known || placeholder.MatchString(cql):
			out.open++
		default:
			out.whole = append(out.whole, cql)
		}
	}
	slices.Sort(out.whole)
	out.whole = slices.Compact(out.whole)
	return out
}

// read reads files: extension and text of each.
func read(files ...[2]string) *literals {
	l := literals{constants: map[string]string{}, unclear: map[string]bool{}}
	for range 2 { // names may be used before the file that gives them their text
		l.texts = nil
		for _, f := range files {
			if tokens[f[0]] != nil {
				l.add(f[0], f[1])
			}
		}
	}
	return &l
}

func TestStatementsOfSources(t *testing.T) {
	for _, c := range []struct{ ext, source, want string }{
		{".go", "const table = `t`\nvar q = `SELECT a ` + // why\n `FROM ` + table\nvar r = 'x'", "SELECT a FROM t"},
		{".go", `exec("DELETE FROM t WHERE k = ?", k, "UPDATE is a word")`, "DELETE FROM t WHERE k = ?"},
		{".java", `static final String T = "t"; p("INSERT INTO " + T + "(k)" + " VALUES (?)")`, "INSERT INTO t(k) VALUES (?)"},
		{".java", "p(\"SELECT a FROM t WHERE \" + Q); Q = \"\"\"\nk = ?\\\n LIMIT ?\\\n\"\"\";", "SELECT a FROM t WHERE \nk = ? LIMIT ?"},
		{".hs", "q = \"SELECT a \\\n  \\FROM t' \"\nr = x' -- \"SELECT b FROM t\"", "SELECT a FROM t' "},
		{".hs", "q = [sql| UPDATE t SET a = ? |]", " UPDATE t SET a = ? "},
		{".lua", "q = [[SELECT a ]] .. \"FROM t\" -- SELECT", "SELECT a FROM t"},
	} {
		got := read([2]string{c.ext, c.source}).statements(statementStart)
		if len(got.whole) != 1 || got.whole[0] != c.want || got.open > 0 {
			t.Errorf("%s\ngot %+v, want %q", c.source, got, c.want)
		}
	}
	if got := read([2]string{".go", "f(`SELECT a FROM ` + table, `DELETE FROM %s`)"}).statements(statementStart); len(got.whole) > 0 || got.open != 2 {
		t.Errorf("got %+v, want both open", got)
	}
}
