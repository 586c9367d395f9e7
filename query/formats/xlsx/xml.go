package xlsx

import (
	"bufio"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// MaxTextBytes bounds one tag of XML, and the text of one cell. Excel's own limit is 32,767 characters a cell.
const MaxTextBytes = 1 << 20

var errLongText = fmt.Errorf("the workbook has a cell or a tag over the limit of %d MiB: shorten it", MaxTextBytes>>20)

// part reads the XML of one file in the workbook, a token at a time.
type part struct {
	book    *Book
	name    string
	file    io.ReadCloser
	in      *bufio.Reader
	decoder *xml.Decoder
	left    int // bytes that the current token may still take
	depth   int
}

// ReadByte is how the decoder reads. The decoder keeps a whole token, so the token's length is bounded here.
func (p *part) ReadByte() (byte, error) {
	if p.left == 0 {
		return 0, errLongText
	}
	p.left--
	return p.in.ReadByte()
}

// Read is required of the decoder's input, and not called.
func (p *part) Read([]byte) (int, error) { return 0, errors.ErrUnsupported }

func (p *part) close() { _ = p.file.Close() } // nothing was written

// token returns the next token. RawToken keeps no stack of open elements, so nesting takes no memory.
func (p *part) token() (xml.Token, error) {
	if err := p.book.ctx.Err(); err != nil {
		return nil, err
	}
	p.left = MaxTextBytes
	token, err := p.decoder.RawToken()
	switch token.(type) {
	case xml.StartElement:
		p.depth++
	case xml.EndElement:
		p.depth--
	}
	switch {
	case p.depth < 0:
		err = errors.New("an XML end tag has no start tag")
	case err == nil, err == io.EOF && p.depth == 0, errors.Is(err, errLongText):
		return token, err
	case err == io.EOF:
		err = io.ErrUnexpectedEOF
	}
	return nil, damaged("%.60s: %.200v", p.name, err)
}

// each calls visit for every element inside the current one, or at the start for every element of the part. visit may
// read its element to the end; otherwise the elements inside it are visited too.
func (p *part) each(visit func(xml.StartElement) error) error {
	for depth := p.depth; p.depth >= depth; {
		token, err := p.token()
		if err == io.EOF {
			return nil
		}
		if e, ok := token.(xml.StartElement); ok {
			err = visit(e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// skip reads the current element to its end.
func (p *part) skip() error { return p.each(func(xml.StartElement) error { return nil }) }

// appendText appends the characters of the current element.
func (p *part) appendText(dst []byte) ([]byte, error) {
	for depth := p.depth; p.depth >= depth; {
		token, err := p.token()
		if err != nil {
			return nil, err
		}
		if text, ok := token.(xml.CharData); ok {
			if len(dst)+len(text) > MaxTextBytes {
				return nil, errLongText
			}
			dst = append(dst, text...)
		}
	}
	return dst, nil
}

// richText reads a string that may consist of formatted runs. Phonetic guides are not part of it.
func (p *part) richText() (string, error) {
	var text []byte
	err := p.each(func(e xml.StartElement) (err error) {
		switch e.Name.Local {
		case "t":
			text, err = p.appendText(text)
		case "rPh":
			err = p.skip()
		}
		return err
	})
	return unescape(string(text)), err
}

func attribute(e xml.StartElement, name string) string {
	for _, a := range e.Attr {
		if a.Name.Local == name && a.Name.Space != "xmlns" {
			return a.Value
		}
	}
	return ""
}

// escapeBytes is the length of _xHHHH_, which stands for a UTF-16 code unit that XML can't hold.
const escapeBytes = 7

// escaped reads the escape at the front of s.
func escaped(s string) (rune, bool) {
	if len(s) < escapeBytes || s[:2] != "_x" || s[6] != '_' {
		return 0, false
	}
	unit, err := strconv.ParseUint(s[2:6], 16, 16)
	return rune(unit), err == nil
}

func unescape(s string) string {
	out := make([]byte, 0, len(s))
	for s != "" {
		r, ok := escaped(s)
		if !ok {
			out, s = append(out, s[0]), s[1:]
			continue
		}
		s = s[escapeBytes:]
		if low, ok := escaped(s); ok && utf16.IsSurrogate(r) {
			r, s = utf16.DecodeRune(r, low), s[escapeBytes:]
		}
		out = utf8.AppendRune(out, r)
	}
	return string(out)
}

// appendEscaped appends a text as the content of an element.
func appendEscaped(dst []byte, s string) []byte {
	for i, r := range s {
		switch {
		case r == '<':
			dst = append(dst, "&lt;"...)
		case r == '>':
			dst = append(dst, "&gt;"...)
		case r == '&':
			dst = append(dst, "&amp;"...)
		case r < ' ' && r != '\n' && r != '\t', r == 0xFFFE, r == 0xFFFF, r == '_' && beginsEscape(s[i:]):
			dst = fmt.Appendf(dst, "_x%04X_", r)
		default:
			dst = utf8.AppendRune(dst, r)
		}
	}
	return dst
}

// beginsEscape reports whether s could be read as an escape. The closing underscore may come from the next escape.
func beginsEscape(s string) bool {
	if len(s) < escapeBytes || s[1] != 'x' {
		return false
	}
	_, ok := escaped(s[:6] + "_")
	return ok
}
