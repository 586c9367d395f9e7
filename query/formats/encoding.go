package formats

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	utf "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// decode makes UTF-8 of the sample and of what follows.
func (f *File) decode(raw []byte, rest io.Reader, whole bool) ([]byte, io.Reader, error) {
	enc, mark, err := f.encodingOf(raw)
	if err == nil && !whole {
		err = f.scanBytes(enc == nil)
	}
	if err != nil {
		return nil, nil, err
	}
	switch raw = raw[mark:]; {
	case enc == nil:
		return f.decodeUndeclared(raw, rest, whole)
	case enc == utf.UTF8:
		return raw, rest, nil
	case whole:
		text, err := enc.NewDecoder().Bytes(raw)
		return text, rest, err
	}
	// The sample may end inside a character, and a decoder may have state. So the sample is what a decoder makes of it
	// while more may follow, and a second decoder reads the file from its start.
	var text bytes.Buffer
	if _, err := transform.NewWriter(&text, enc.NewDecoder()).Write(raw); err != nil {
		return nil, nil, err
	}
	rest = transform.NewReader(io.MultiReader(bytes.NewReader(raw), rest), enc.NewDecoder())
	_, err = io.CopyN(io.Discard, rest, int64(text.Len()))
	return text.Bytes(), rest, err
}

// encodingOf returns the encoding that a text's mark, the options or its zero bytes declare, or nil, and the length of
// the mark.
func (f *File) encodingOf(raw []byte) (enc encoding.Encoding, mark int, err error) {
	little, big := utf.UTF16(utf.LittleEndian, utf.IgnoreBOM), utf.UTF16(utf.BigEndian, utf.IgnoreBOM)
	head := raw[:min(len(raw), 4096)]
	switch odd, even := zeros(head); {
	case bytes.HasPrefix(raw, []byte("\xEF\xBB\xBF")):
		return utf.UTF8, 3, nil
	case bytes.HasPrefix(raw, []byte("\xFF\xFE")):
		return little, 2, nil
	case bytes.HasPrefix(raw, []byte("\xFE\xFF")):
		return big, 2, nil
	case f.o.Encoding != "":
		if enc, err = htmlindex.Get(f.o.Encoding); err != nil {
			return nil, 0, fmt.Errorf("%w: unknown encoding %q; supported are utf-8, utf-16le, windows-1250 to "+
				"-1258, iso-8859-1 to -16, macintosh, shift_jis, gb18030 and others",
				ErrOption, f.o.Encoding)
		}
		return enc, 0, nil
	case isBulk(odd, even) && odd*4 > len(head):
		return little, 0, nil
	case isBulk(even, odd) && even*4 > len(head):
		return big, 0, nil
	}
	return f.labelledEncoding(), 0, nil
}

// labelledEncoding returns the encoding of Options.Charset, or nil. HTTP libraries label any text as ASCII, UTF-8 or
// ISO-8859-1, so those labels say nothing.
func (f *File) labelledEncoding() encoding.Encoding {
	enc, err := htmlindex.Get(f.o.Charset)
	if err != nil || enc == utf.UTF8 || enc == charmap.Windows1252 && !strings.Contains(f.o.Charset, "1252") {
		return nil
	}
	return enc
}

// scanBytes reads a large file once before its rows, for the evidence that needs no parser: its encoding, if that is
// undeclared, and whether it has a backslash. It does nothing for an input that can be read only once.
func (f *File) scanBytes(undeclared bool) error {
	c, b := f.o.charset, f.o.backslashes
	if c.complete || !undeclared && f.o.Escape != EscapeAuto {
		return nil
	}
	in, err := f.input.again()
	if in == nil {
		return err
	}
	defer in.Close()
	if in.zstd != nil {
		if err := in.openZstd(in.zstd, budget.From(f.o.Context)); err != nil {
			return err
		}
	}
	// The load meets an error of this reader again, and reports it after the rows that precede it.
	for s := scanPieces(in.r); f.o.Context.Err() == nil && s.Scan(); {
		if b.found = b.found || bytes.IndexByte(s.Bytes(), '\\') >= 0; undeclared {
			c.add(s.Bytes())
		}
	}
	c.complete, b.complete = true, !b.found
	return context.Cause(f.o.Context)
}

// zeros counts the zero bytes at odd and at even places: Latin text in UTF-16 has every other byte zero.
func zeros(b []byte) (odd, even int) {
	for i, c := range b {
		if c == 0 {
			odd += i & 1
			even += 1 - i&1
		}
	}
	return odd, even
}

// firstHigh finds the first byte beyond ASCII.
func firstHigh(b []byte) int {
	i := 0
	for ; i+8 <= len(b); i += 8 {
		if binary.LittleEndian.Uint64(b[i:])&0x8080808080808080 != 0 {
			break
		}
	}
	for ; i < len(b); i++ {
		if b[i] >= utf8.RuneSelf {
			return i
		}
	}
	return -1
}
