package formats

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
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
	inner bool // the array is the member of an object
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

// Objects reads everything, once.
func (f *File) Objects() (*Objects, error) {
	o, err := f.objects(f.sample, f.rest)
	if err == nil {
		o.lines.ctx, o.lines.held = f.o.Context, f.held
	}
	return o, err
}

// SampleObjects reads the sample's objects.
func (f *File) SampleObjects() (*Objects, error) { return f.objects(f.sample, bytes.NewReader(nil)) }

func (f *File) objects(text []byte, rest io.Reader) (*Objects, error) {
	o := &Objects{end: endOfLine}
	trimmed := bytes.TrimLeft(maskNonFinite(text), " \t\r\n")
	nested := true
	at := len(text) - len(trimmed)
	first, after, _ := bytes.Cut(trimmed, []byte{'\n'})
	second, _, _ := bytes.Cut(after, []byte{'\n'})
	switch {
	case bytes.HasPrefix(trimmed, []byte{'['}) && looksJSON(trimmed):
		o.list, o.end = true, endOfElement
		at++
	case len(bytes.TrimSpace(after)) > 0 && (isObject(first) || isObject(second)), len(trimmed) == 0:
		at, nested = 0, false
	case f.o.Known == nil && f.saysLines() && isObject(first):
		at, nested = 0, false
	default:
		inner, err := f.listIn(trimmed)
		if err != nil {
			return nil, err
		}
		if inner > 0 {
			at += inner
			o.list, o.inner, o.end = true, true, endOfElement
		} else if json.NewDecoder(bytes.NewReader(trimmed)).Decode(new(json.RawMessage)) == nil {
			o.end = endOfObject
		} else {
			nested = false
		}
	}
	o.lines = lineReader{r: io.MultiReader(bytes.NewReader(text[at:]), rest), begun: true, end: '\n', line: int64(bytes.Count(text[:at], []byte{'\n'}))}
	o.lines.nested = nested
	return o, nil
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

// listIn finds the array of rows in an object that wraps it: the place after its bracket, or 0 where the object is a row itself.
func (f *File) listIn(text []byte) (at int, err error) {
	d := json.NewDecoder(bytes.NewReader(text))
	if _, err := d.Token(); err != nil {
		return 0, nil
	}
	var names, own, inner []string
	for d.More() {
		key, err := d.Token()
		if err != nil {
			break
		}
		own = append(own, fmt.Sprint(key))
		value := bytes.TrimLeft(text[d.InputOffset():], " \t\r\n:")
		if bytes.HasPrefix(value, []byte{'['}) && looksJSON(value) {
			names = append(names, fmt.Sprint(key))
			if at == 0 {
				at = len(text) - len(value) + 1
				inner = firstNames(text[at:])
			}
		}
		var skipped json.RawMessage
		if d.Decode(&skipped) != nil {
			break // the sample ends within it
		}
	}
	if _, err := d.Token(); err == nil && d.More() || f.named(own) > f.named(inner) || f.named(own) == len(own) {
		return 0, nil
	}
	if len(names) > 1 {
		return 0, fmt.Errorf("%w: it has several lists of objects, %s: save the list to load as a separate file",
			ErrDoubt, strings.Join(names, " and "))
	}
	if len(names) == 1 && len(own) > 1 {
		others := slices.DeleteFunc(own, func(name string) bool { return name == names[0] })
		f.note("the rows are the elements of %s, and the other members are ignored: %s; with --create, --format "+
			"ndjson reads each line as one row", clip(names[0]), clip(strings.Join(others, ", ")))
	}
	return at, nil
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
func firstNames(text []byte) (names []string) {
	var members map[string]json.RawMessage
	if json.NewDecoder(bytes.NewReader(text)).Decode(&members) == nil {
		for name := range members {
			names = append(names, name)
		}
	}
	return names
}

// BeforeWait has a function called whenever the next object may have to be waited for.
func (o *Objects) BeforeWait(f func()) { o.lines.beforeRead = f }

var anotherList = regexp.MustCompile(`\[\s*\{`)

// Next gives the next object's text, the line where it begins, and what is wrong with it, if that is known already. The bytes hold until the next call.
func (o *Objects) Next() (raw []byte, line int64, bad string, err error) {
	for {
		if o.ended {
			raw, _, _, err := o.lines.next(endOfLine)
			if err == nil && o.inner && anotherList.Match(raw) {
				err = fmt.Errorf("%w: another list of objects follows the first", ErrInput)
			}
			if err != nil {
				return nil, 0, "", err
			}
			continue
		}
		raw, line, bad, err = o.lines.next(o.end)
		if err != nil {
			return nil, 0, "", err
		}
		if bad == tooLong {
			return nil, line, bad, nil
		}
		o.ended = o.list && o.lines.start > 0 && o.lines.buf[o.lines.start-1] == ']'
		if trimmed := bytes.TrimSpace(raw); len(trimmed) > 0 {
			line += int64(bytes.Count(raw[:bytes.IndexByte(raw, trimmed[0])], []byte{'\n'}))
			return o.checked(trimmed, line, bad)
		}
	}
}

// partBytes is about what one member or element takes once its object is decoded.
const partBytes = 128

// checked charges the request for decoding an object, and makes NaN and Infinity in it valid JSON.
func (o *Objects) checked(raw []byte, line int64, bad string) ([]byte, int64, string, error) {
	if o.lines.ctx != nil && len(raw) > 1024 {
		if err := o.lines.reserve(&o.lines.held.parsed, partBytes*countParts(raw)); err != nil {
			return nil, 0, "", err
		}
	}
	return quoteNonFinite(raw), line, bad, nil
}

// countParts counts the commas and opening brackets outside strings: about one for each member and element.
func countParts(text []byte) (parts int64) {
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			i += stringLength(text[i:]) - 1
		case ',', '[', '{':
			parts++
		}
	}
	return parts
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
