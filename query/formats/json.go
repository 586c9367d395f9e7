package formats

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Objects gives the objects of JSON: one a line, one after the other, or the elements of one array, which may be the member of an object.
type Objects struct {
	lines lineReader
	end   func([]byte) (at int, open bool)
	list  bool // the elements of an array
	ended bool
	all   bool // the input is the whole file, and not its sample
	// finish reads the rest of the object that has the array, and returns io.EOF. It is nil without such an object.
	finish func() error
}

// looksJSON says whether a text begins as JSON does whose rows are objects.
func looksJSON(text []byte) bool {
	text = bytes.TrimSpace(text)
	if bytes.HasPrefix(text, []byte{'['}) {
		text = bytes.TrimSpace(text[1:])
	}
	if !bytes.HasPrefix(text, []byte{'{'}) {
		return false
	}
	text = bytes.TrimSpace(text[1:])
	return len(text) > 0 && (text[0] == '"' || text[0] == '}')
}

// beforeJSON matches comments, or the text up to the fence of a Markdown code block.
var beforeJSON = regexp.MustCompile(`\A(?:[^"]*?(` + "```|~~~" + `).*\n|(?:\s*(?://.*|#.*|/\*(?s:.*?)\*/))+)`)

// checkBeforeJSON refuses a text that would be JSON without its first lines.
func checkBeforeJSON(text []byte) error {
	const searched = 8 << 10
	at := beforeJSON.FindSubmatchIndex(text[:min(len(text), searched)])
	if at == nil || !looksJSON(text[at[1]:]) {
		return nil
	}
	cause := "a comment, which JSON does not allow: remove the comments"
	if at[2] >= 0 {
		cause = "the fence of a Markdown code block: remove both fences and the text around them"
	}
	return fmt.Errorf("%w: in line 1, the file does not begin with its JSON, which follows %s", ErrInput, cause)
}

// Objects reads everything, once.
func (f *File) Objects() (*Objects, error) {
	o, err := f.SampleObjects()
	if err != nil {
		return nil, err
	}
	o.lines.r, o.lines.ctx, o.lines.held = io.MultiReader(o.lines.r, f.rest), f.o.Context, f.held
	if o.all = true; f.wrapper != nil {
		o.finish = f.endWrapper
	}
	return o, nil
}

// SampleObjects reads the sample's objects. The sample grows until it has a whole object, whose members name the fields.
func (f *File) SampleObjects() (*Objects, error) {
	o := &Objects{end: endOfLine}
	trimmed := bytes.TrimLeft(maskNonFinite(f.sample), " \t\r\n")
	nested, at := true, len(f.sample)-len(trimmed)
	if !f.unwrapped && f.o.Rejects == nil && bytes.HasPrefix(trimmed, []byte{'{'}) && !f.hasLines(trimmed) {
		if err := f.unwrap(); err != nil {
			return nil, err
		}
		f.unwrapped = true
	}
	switch {
	case f.wrapper != nil:
		o.list, o.end, at = true, endOfElement, 0
	case bytes.HasPrefix(trimmed, []byte{'['}) && looksJSON(trimmed):
		o.list, o.end = true, endOfElement
		at++
	case !f.hasLines(trimmed) && f.beginsWithValue(trimmed):
		o.end = endOfObject
	default:
		at, nested = 0, false
	}
	hasObject := func(sample []byte) bool {
		end, _ := o.end(bytes.TrimLeft(sample[at:], " \t\r\n"))
		return end >= 0
	}
	if err := f.growSample(cmp.Or(f.o.RowBytes, MaxRowBytes), hasObject); err != nil {
		return nil, err
	}
	o.lines = lineReader{r: bytes.NewReader(f.sample[at:]), begun: true, end: '\n', nested: nested, rowBytes: f.o.RowBytes}
	o.lines.line = f.lines + int64(bytes.Count(f.sample[:at], []byte{'\n'}))
	return o, nil
}

// beginsWithValue reports whether the sample begins with a JSON value, or ends inside a first value of several lines.
func (f *File) beginsWithValue(text []byte) bool {
	err := json.NewDecoder(bytes.NewReader(text)).Decode(new(json.RawMessage))
	return err == nil || err == io.ErrUnexpectedEOF && !f.whole && bytes.IndexByte(text, '\n') >= 0
}

// hasLines reports whether the sample has one object a line. The first line may be damaged, or longer than the sample.
func (f *File) hasLines(text []byte) bool {
	first, after, ended := bytes.Cut(text, []byte{'\n'})
	second, rest, _ := bytes.Cut(after, []byte{'\n'})
	if isObject(first) && len(bytes.TrimSpace(after)) > 0 {
		return true
	}
	if isObject(second) { // unless it is an element of an array
		return bytes.IndexAny(bytes.TrimSpace(rest), ",]") != 0
	}
	return f.o.Known == nil && f.saysLines() && (isObject(first) || !ended && !f.whole)
}

// saysLines reports whether the options or the file's name say that each line is a row.
func (f *File) saysLines() bool {
	name := strings.ToLower(f.input.Name)
	return f.o.Format == NDJSON || strings.Contains(name, ".jsonl") || strings.Contains(name, ".ndjson")
}

func isObject(line []byte) bool {
	line = bytes.TrimSpace(line)
	return bytes.HasPrefix(line, []byte{'{'}) && json.Valid(line)
}

// FieldNames gives the names of the fields; of JSON, those of the members of the first object.
func (f *File) FieldNames() []string {
	if f.Format != NDJSON {
		return f.Names
	}
	objects, err := f.SampleObjects()
	if err != nil {
		return nil
	}
	raw, _, _, err := objects.Next()
	if err != nil {
		return nil
	}
	return firstNames(raw)
}

// firstNames gives the names of the members of the object that begins a text.
func firstNames(text []byte) []string {
	var members map[string]json.RawMessage
	if json.NewDecoder(bytes.NewReader(text)).Decode(&members) != nil {
		return nil
	}
	return slices.Collect(maps.Keys(members))
}

// BeforeWait has a function called whenever the next object may have to be waited for.
func (o *Objects) BeforeWait(f func()) { o.lines.beforeRead = f }

// Next gives the next object's text, the line where it begins, and what is wrong with it, if that is known already. The bytes hold until the next call.
func (o *Objects) Next() (raw []byte, line int64, bad string, err error) {
	for {
		if o.ended && o.finish != nil {
			return nil, 0, "", o.finish()
		}
		if o.ended {
			return o.afterArray()
		}
		raw, line, bad, err = o.lines.next(o.end)
		if err == io.EOF && o.finish != nil {
			err = o.finish()
		} else if err == io.EOF && o.list && o.all {
			err = errUnclosed
		}
		if err != nil {
			return nil, 0, "", err
		}
		if raw == nil && bad != "" { // it is too long
			return nil, line, bad, nil
		}
		o.ended = o.list && o.lines.start > 0 && o.lines.buf[o.lines.start-1] == ']'
		if trimmed := bytes.TrimSpace(raw); len(trimmed) > 0 {
			line += int64(bytes.Count(raw[:bytes.IndexByte(raw, trimmed[0])], []byte{'\n'}))
			return o.checked(trimmed, line, bad)
		}
	}
}

var errUnclosed = fmt.Errorf("%w: the JSON ends before its last bracket, so rows may be missing", ErrInput)

// afterArray returns the next line after the array of rows, as a malformed row.
func (o *Objects) afterArray() (raw []byte, line int64, bad string, err error) {
	for {
		if raw, line, bad, err = o.lines.next(endOfLine); err != nil || bad != "" {
			return raw, line, bad, err
		}
		if len(bytes.Trim(raw, " \t\r,;\x00\x1a")) > 0 {
			return raw, line, "the line follows the end of the array of rows: load each array separately", nil
		}
	}
}

// partBytes is about what one member or element takes once its object is decoded.
const partBytes = 128

// checked charges the request for decoding an object, and makes NaN and Infinity in it valid JSON.
func (o *Objects) checked(raw []byte, line int64, bad string) ([]byte, int64, string, error) {
	if len(raw) > 1024 {
		parts, members := countParts(raw)
		if members > MaxFields {
			return raw, line, tooManyFields, nil
		}
		if o.lines.ctx != nil {
			if err := o.lines.reserve(&o.lines.held.parsed, partBytes*parts); err != nil {
				return nil, 0, "", err
			}
		}
	}
	return quoteNonFinite(raw), line, bad, nil
}

// countParts counts the commas and opening brackets outside strings: about one for each member and element.
// It also counts the members of the outermost object.
func countParts(text []byte) (parts, members int64) {
	depth := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			i += stringLength(text[i:]) - 1
		case ',':
			parts++
		case '[', '{':
			parts++
			depth++
		case ']', '}':
			depth--
		case ':':
			if depth == 1 {
				members++
			}
		}
	}
	return parts, members
}

func endOfLine(b []byte) (at int, open bool) { return bytes.IndexByte(b, '\n'), false }

// endOfElement finds the comma or bracket after an array's element.
func endOfElement(b []byte) (at int, open bool) {
	depth, quoted := 0, false
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case quoted && c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{' || c == '[':
			depth++
		case depth == 0 && (c == ',' || c == ']'):
			return i, false
		case c == '}' || c == ']':
			depth--
		}
	}
	return -1, false
}

// endOfObject finds what follows an object.
func endOfObject(b []byte) (at int, open bool) {
	depth, quoted := 0, false
	for i := 0; i < len(b)-1; i++ {
		switch c := b[i]; {
		case quoted && c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			if depth--; depth <= 0 {
				return i + 1, false
			}
		}
	}
	return -1, false
}

// OneLine makes one line of an object's text, for the rejects file.
func OneLine(raw []byte) string {
	if bytes.IndexByte(raw, '\n') < 0 {
		return string(raw)
	}
	var b bytes.Buffer
	if json.Compact(&b, raw) != nil {
		return strings.Join(strings.Fields(string(raw)), " ")
	}
	return b.String()
}
