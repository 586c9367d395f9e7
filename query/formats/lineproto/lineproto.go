// Package lineproto parses InfluxDB's line protocol:
//
//	measurement[,tag=value...] field=value[,field=value...] [timestamp]
//
// It is pure, and allocates nothing for a well-formed line once its buffers have grown. Start reading at Parser.
package lineproto

import (
	"bytes"
	"errors"
	"fmt"
)

// maxParts bounds the fields of a line, and its tags. Each takes over ten times its text in memory, and no table has
// more columns.
const maxParts = 4096

// Tag is a name and a value, without escapes.
type Tag struct{ Name, Value []byte }

// Kind is the type of a field's value.
type Kind uint8

// The kinds of value.
const (
	Float Kind = iota
	Integer
	Unsigned
	Text
	Boolean
	Blob // bytes in Text, which only other protocols have
)

// String is InfluxDB's name of the type.
func (k Kind) String() string {
	return [...]string{"float", "integer", "unsigned", "string", "boolean", "blob"}[k]
}

// Field is a named value, without escapes.
type Field struct {
	Name []byte
	Kind Kind
	Bits uint64 // a float's IEEE 754 bits, an integer's two's complement, or 1 for true
	Text []byte
}

// Parser reads the lines of a text. Its exported fields describe the line that Next read, until the next call.
//
// Next only finds the end of a line's series key, and Series parses it. So a caller that remembers keys pays for the
// tags of a series once.
type Parser struct {
	Line    int    // where the point begins, from 1
	Key     []byte // the measurement and the tags as they are written
	Fields  []Field
	Time    int64 // in the sender's precision
	HasTime bool
	Err     error // why the line is malformed; then only Line and Dropped are valid

	text      []byte
	start, at int // of the current line and the next one
	newlines  int // before at
	tags      []Tag
	unescaped []byte
}

// Reset begins a text, which the results alias.
func (p *Parser) Reset(text []byte) {
	clear(p.Fields[:cap(p.Fields)])
	clear(p.tags[:cap(p.tags)])
	*p = Parser{text: text, Fields: p.Fields[:0], tags: p.tags[:0], unescaped: p.unescaped[:0]}
}

// Text returns the current line as it is written.
func (p *Parser) Text() []byte { return bytes.TrimRight(p.text[p.start:p.at], "\r\n") }

// Next reads the next line that is neither empty nor a comment. It returns false at the end of the text.
func (p *Parser) Next() bool {
	if !p.skipBlank() {
		return false
	}
	p.start, p.Line = p.at, p.newlines+1
	p.Fields, p.unescaped = p.Fields[:0], p.unescaped[:0]
	if p.Err = p.point(); p.Err != nil {
		p.at = endOfLine(p.text, p.start)
		p.newlines = p.Line - 1 + bytes.Count(p.text[p.start:p.at], []byte{'\n'})
		if more := bytes.Count(p.Text(), []byte{'\n'}); more > 0 {
			p.Err = fmt.Errorf("%w; an open quote continues it over %d lines", p.Err, 1+more)
		}
	}
	return true
}

// Dropped returns how many points a malformed line may stand for. A quote that was never closed takes the following
// lines along, and these cannot be told from the lines of a string, so all count that are not blank.
func (p *Parser) Dropped() (n int) {
	for line := range bytes.Lines(p.Text()) {
		if len(bytes.TrimSpace(line)) > 0 {
			n++
		}
	}
	return max(n, 1)
}

func (p *Parser) skipBlank() (more bool) {
	for ; p.at < len(p.text); p.at++ {
		switch p.text[p.at] {
		case '\n':
			p.newlines++
		case ' ', '\t', '\r', 0:
		case '#':
			for p.at+1 < len(p.text) && p.text[p.at+1] != '\n' {
				p.at++
			}
		default:
			if p.text[p.at] != byteOrderMark[0] || !bytes.HasPrefix(p.text[p.at:], []byte(byteOrderMark)) {
				return true
			}
			p.at += len(byteOrderMark) - 1
		}
	}
	return false
}

// byteOrderMark begins the files of some editors, and so any line of files that were joined.
const byteOrderMark = "\uFEFF"

// endOfLine returns where the line after a malformed one begins. It follows quotes, so that the content of a string is
// never taken for a point.
func endOfLine(text []byte, i int) int {
	inFields, quoted := false, false
	for ; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\' && i+1 < len(text) && text[i+1] != '\n':
			i++
		case c == ' ':
			inFields = true
		case c == '"' && inFields && (quoted || text[i-1] == '='):
			quoted = !quoted
		case c == '\n' && !quoted:
			return i + 1
		}
	}
	return len(text)
}

// Complete returns the length of the whole lines at the start of a text that may end within a line.
func Complete(text []byte) (n int) {
	if bytes.IndexByte(text, '"') < 0 {
		return bytes.LastIndexByte(text, '\n') + 1
	}
	var p Parser
	for p.Reset(text); p.Next() && p.at < len(text); {
		n = p.at
	}
	return n
}

// Count returns the number of lines that are neither empty nor comments.
func Count(text []byte) (n int) {
	var p Parser
	for p.Reset(text); p.Next(); {
		n++
	}
	return n
}

// The errors of malformed lines. They have InfluxDB's words, which users search for.
var (
	errMeasurement = errors.New("missing measurement")
	errTagKey      = errors.New("missing tag key")
	errTagValue    = errors.New("missing tag value")
	errTagFormat   = errors.New("invalid tag format")
	errFields      = errors.New("missing fields")
	errFieldKey    = errors.New("missing field key")
	errFieldValue  = errors.New("missing field value")
	errFieldFormat = errors.New("invalid field format")
	errQuotes      = errors.New("unbalanced quotes")
	errNumber      = errors.New("invalid number")
	errRange       = errors.New("invalid number: value out of range")
	errBoolean     = errors.New("invalid boolean")
	errTimestamp   = errors.New("bad timestamp")
)

var (
	errManyFields = fmt.Errorf("more than %d fields", maxParts)
	errManyTags   = fmt.Errorf("more than %d tags", maxParts)
)

// point reads the line at p.at, and moves past it unless it is malformed.
func (p *Parser) point() (err error) {
	text, i := p.text, p.endOfKey()
	p.Key = text[p.at:i]
	if i = skipSpaces(text, i); atEnd(text, i) {
		return errFields
	}
	for {
		if i, err = p.field(i); err != nil {
			return err
		}
		if i == len(text) || text[i] != ',' {
			break
		}
		i++
	}
	if !atEnd(text, i) && text[i] != ' ' {
		return errFieldFormat
	}
	i = skipSpaces(text, i)
	if p.HasTime = !atEnd(text, i); p.HasTime {
		if p.Time, i, err = integer(text, i); err != nil {
			return errTimestamp
		}
		if i = skipSpaces(text, i); !atEnd(text, i) {
			return errTimestamp
		}
	}
	if i < len(text) && text[i] == '\r' {
		i++
	}
	p.at = min(i+1, len(text))
	p.newlines++
	return nil
}

// endOfKey returns where the line at p.at has its first space without a backslash, or else its end.
func (p *Parser) endOfKey() int {
	line := p.text[p.at:]
	if n := bytes.IndexByte(line, '\n'); n >= 0 {
		line = line[:n]
	}
	for i := 0; ; i++ {
		n := bytes.IndexByte(line[i:], ' ')
		if n < 0 {
			return p.at + len(line)
		}
		if i += n; line[i-1] != '\\' { // no line begins with a space
			return p.at + i
		}
	}
}

func skipSpaces(text []byte, i int) int {
	for i < len(text) && (text[i] == ' ' || text[i] == '\t') {
		i++
	}
	return i
}

// atEnd reports whether a line ends at i.
func atEnd(text []byte, i int) bool {
	return i == len(text) || text[i] == '\n' || text[i] == '\r' && (i+1 == len(text) || text[i+1] == '\n')
}

// endsName marks the bytes at which the scan of a field's name has to look.
var endsName = [256]bool{'=': true, ',': true, ' ': true, '\n': true, '\\': true}

// field reads one name=value, and returns where it ends.
func (p *Parser) field(start int) (end int, err error) {
	text, i, escaped := p.text, start, false
	for {
		for i < len(text) && !endsName[text[i]] {
			i++
		}
		if i+1 >= len(text) || text[i] != '\\' || text[i+1] == '\n' {
			break
		}
		i, escaped = i+2, true
	}
	switch {
	case i == len(text) || text[i] != '=':
		return 0, errFieldFormat
	case i == start:
		return 0, errFieldKey
	case len(p.Fields) == maxParts:
		return 0, errManyFields
	}
	p.Fields = append(p.Fields, Field{Name: text[start:i]})
	f := &p.Fields[len(p.Fields)-1]
	if escaped {
		f.Name = p.unescape(f.Name, `," =`)
	}
	i++
	switch {
	case endsValue(text, i):
		return 0, errFieldValue
	case text[i]-'0' <= 9 || text[i] == '-' || text[i] == '.' || text[i]|0x20 == 'n':
		return number(f, text, i)
	case text[i] == '"':
		return p.quoted(f, i+1)
	}
	return boolean(f, text, i)
}

func endsValue(text []byte, i int) bool {
	return i == len(text) || text[i] == ',' || text[i] == ' ' || atEnd(text, i)
}

// quoted reads a string that begins after its opening quote.
func (p *Parser) quoted(f *Field, start int) (end int, err error) {
	for i := start; i < len(p.text); i++ {
		switch p.text[i] {
		case '\\':
			i++
		case '"':
			p.newlines += bytes.Count(p.text[start:i], []byte{'\n'})
			f.Kind, f.Text = Text, p.unescape(p.text[start:i], `"\`)
			return i + 1, nil
		}
	}
	return 0, errQuotes
}

// unescape removes the backslashes before some characters. Any other backslash stands for itself.
func (p *Parser) unescape(s []byte, some string) []byte {
	if bytes.IndexByte(s, '\\') < 0 {
		return s
	}
	start := len(p.unescaped)
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' && i+1 < len(s) && bytes.IndexByte([]byte(some), s[i+1]) >= 0 {
			i++
		}
		p.unescaped = append(p.unescaped, s[i])
	}
	return p.unescaped[start:len(p.unescaped):len(p.unescaped)]
}

// Series parses the Key of the current line. The tags are in the order in which they are written.
func (p *Parser) Series() (measurement []byte, tags []Tag, err error) {
	measurement, rest, more := cut(p.Key, ',')
	if len(measurement) == 0 {
		return nil, nil, errMeasurement
	}
	p.tags = p.tags[:0]
	for more {
		var tag []byte
		tag, rest, more = cut(rest, ',')
		name, value, _ := cut(tag, '=')
		switch _, _, twice := cut(bytes.TrimPrefix(value, []byte{'='}), '='); {
		case len(name) == 0:
			return nil, nil, errTagKey
		case len(value) == 0:
			return nil, nil, errTagValue
		case twice:
			return nil, nil, errTagFormat
		case len(p.tags) == maxParts:
			return nil, nil, errManyTags
		}
		p.tags = append(p.tags, Tag{p.unescape(name, ", ="), p.unescape(value, ", =")})
	}
	return p.unescape(measurement, `," =`), p.tags, nil
}

// cut splits s at the first separator that follows no backslash.
func cut(s []byte, separator byte) (before, after []byte, found bool) {
	for i, c := range s {
		if c == separator && (i == 0 || s[i-1] != '\\') {
			return s[:i], s[i+1:], true
		}
	}
	return s, nil, false
}
