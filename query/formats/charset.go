package formats

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"unicode/utf8"
)

// charset is the evidence for the encoding of a text that has none declared: UTF-8, Windows-1252, or a code page that
// the user has to name. Each line with bytes beyond ASCII is one vote.
type charset struct {
	complete bool // it has seen the whole input
	lines    int64

	unicode int   // lines that are valid UTF-8
	western int   // other lines that make sense as Windows-1252
	other   votes // the rest
}

func (c *charset) add(piece []byte) {
	switch {
	case firstHigh(piece) < 0:
	case utf8.Valid(piece):
		c.unicode++
	default:
		if at := firstForeign(piece); at < 0 {
			c.western++
		} else {
			c.other.add(Example{c.lines + 1, string(excerpt(piece, at))})
		}
	}
	c.lines += int64(max(bytes.Count(piece, []byte{'\n'}), bytes.Count(piece, []byte{'\r'})))
}

// isUnicode reports whether the text is UTF-8. Its invalid lines are then rejected by the columns' types.
func (c *charset) isUnicode() bool {
	invalid := c.western + c.other.n
	return invalid == 0 || isBulk(c.unicode, invalid)
}

// isForeign reports whether the text is in another code page. A few such lines suffice, because most words of Polish or
// Czech make sense as Windows-1252 too.
func (c *charset) isForeign() bool {
	return !c.isUnicode() && !c.other.isRare(c.western+c.other.n)
}

func (c *charset) doubt() error {
	first := c.other.first[0]
	return fmt.Errorf("%w: its text is neither UTF-8 nor Western European, first in line %d. Specify the encoding: %s",
		ErrDoubt, first.Line, readings(first.Text))
}

// maxPiece bounds the part of a long line that is judged at once.
const maxPiece = 32 << 10

// splitPieces is a bufio.SplitFunc. A piece is a line with bytes beyond ASCII, or any amount of text without them.
func splitPieces(data []byte, atEOF bool) (advance int, piece []byte, _ error) {
	n := firstHigh(data)
	if n < 0 {
		n = len(data)
	} else if before := bytes.LastIndexAny(data[:n], "\r\n"); before >= 0 {
		n = before + 1
	} else {
		n = lineLength(data, atEOF)
	}
	if n == 0 {
		return 0, nil, nil
	}
	return n, data[:n], nil
}

// lineLength returns the length of the first line with its end, or of maxPiece of it. It is 0 if more has to be read.
func lineLength(data []byte, atEOF bool) int {
	for i, b := range data[:min(len(data), maxPiece)] {
		switch {
		case b == '\r' && i+1 < len(data) && data[i+1] == '\n':
		case b == '\r' || b == '\n':
			return i + 1
		}
	}
	switch {
	case len(data) >= maxPiece:
		return wholeRunes(data[:maxPiece])
	case atEOF:
		return len(data)
	}
	return 0
}

// wholeRunes returns the length of a text without the bytes at its end that may begin a character of UTF-8.
func wholeRunes(text []byte) int {
	for n := len(text) - 1; n >= 0 && n > len(text)-utf8.UTFMax; n-- {
		if !utf8.FullRune(text[n:]) {
			return n
		}
	}
	return len(text)
}

func scanPieces(r io.Reader) *bufio.Scanner {
	s := bufio.NewScanner(r)
	s.Buffer(make([]byte, 2*maxPiece), 2*maxPiece)
	s.Split(splitPieces)
	return s
}

// decodeUndeclared is decode for a text that is UTF-8 or Windows-1252.
func (f *File) decodeUndeclared(raw []byte, rest io.Reader, whole bool) ([]byte, io.Reader, error) {
	c := f.o.charset
	if n := wholeRunes(raw); !whole && n < len(raw) {
		raw, rest = raw[:n], io.MultiReader(bytes.NewReader(raw[n:]), rest)
	}
	if !c.complete { // The text is no more than its sample, or can be read only once.
		for s := scanPieces(bytes.NewReader(raw)); s.Scan(); {
			c.add(s.Bytes())
		}
		c.complete = whole
	}
	switch {
	case c.isForeign():
		return nil, nil, c.doubt()
	case c.complete && c.isUnicode():
		return raw, rest, nil
	}
	d := &lineDecoder{f: f, pieces: scanPieces(rest)}
	sample := make([]byte, 0, len(raw))
	for s := scanPieces(bytes.NewReader(raw)); s.Scan(); {
		sample = d.appendPiece(sample, s.Bytes())
	}
	return sample, d, nil
}

// lineDecoder reads each line as Windows-1252 or as UTF-8, by the evidence so far. It leaves a line that it can't decode
// as it is, so that its row is rejected and the load goes on.
type lineDecoder struct {
	f       *File
	pieces  *bufio.Scanner
	text    []byte // of the last piece
	read    int    // bytes of text
	guessed bool   // some line was read as Windows-1252
	noted   bool   // the first line that makes no sense in it has been reported
}

func (d *lineDecoder) Read(p []byte) (int, error) {
	c := d.f.o.charset
	for d.read == len(d.text) {
		if !d.pieces.Scan() {
			return 0, d.end()
		}
		if !c.complete {
			c.add(d.pieces.Bytes())
		}
		d.text, d.read = d.appendPiece(d.text[:0], d.pieces.Bytes()), 0
	}
	n := copy(p, d.text[d.read:])
	d.read += n
	return n, nil
}

// end returns io.EOF, unless the whole text puts the lines that were decoded in doubt.
func (d *lineDecoder) end() error {
	c := d.f.o.charset
	switch {
	case d.pieces.Err() != nil:
		return d.pieces.Err()
	case d.guessed && c.isForeign():
		return contradiction(c.doubt().Error())
	}
	return io.EOF
}

func (d *lineDecoder) appendPiece(dst, piece []byte) []byte {
	c := d.f.o.charset
	if c.isUnicode() || firstHigh(piece) < 0 || utf8.Valid(piece) && !c.isWesternByChance(piece) {
		return append(dst, piece...)
	}
	if c.other.n > 0 && !d.noted {
		first := c.other.first[0]
		d.f.note("line %d is neither UTF-8 nor usual Western European text: %s", first.Line, readings(first.Text))
		d.noted = true
	}
	text, ok := appendWestern(dst, piece)
	if !ok || c.other.n > 0 && firstForeign(piece) >= 0 && (c.isForeign() || hasOtherScript(piece)) {
		return append(dst, piece...)
	}
	if !d.guessed {
		d.f.note("the text is read as Windows-1252 (Western European); pass --encoding to override this")
	}
	d.guessed = true
	return text
}

// isWesternByChance reports whether a line that is valid UTF-8 is Windows-1252 like the rest, as Gruß“ can be. It is
// not, if as UTF-8 it has only Latin letters and common signs.
func (c *charset) isWesternByChance(piece []byte) bool {
	const lastLatin, firstAdditional, lastSign = 0x24F, 0x1E00, 0x2BFF
	unusual := func(r rune) bool { return r > lastLatin && r < firstAdditional || r > lastSign }
	return c.western > c.unicode && bytes.ContainsFunc(piece, unusual) && firstForeign(piece) < 0
}
