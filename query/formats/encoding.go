package formats

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const utf8Mark = "\xEF\xBB\xBF"

var errEncoding = errors.New("save the file as UTF-8, or name its encoding, such as --encoding windows-1252 for " +
	"Western Europe, --encoding windows-1250 for Central Europe, or --encoding utf-16le")

// decode returns the input as UTF-8. A byte order mark decides the encoding, or else the options do.
func (o *Options) decode(r io.Reader) (io.Reader, error) {
	name := cmp.Or(o.Encoding, o.Charset, "utf-8")
	enc, err := htmlindex.Get(name)
	if err != nil {
		return nil, fmt.Errorf("%w: unknown encoding %q: --encoding accepts utf-8, utf-16le, windows-1250 to -1258, "+
			"iso-8859-1 to -16, macintosh, shift_jis, gb18030 and others", ErrOption, name)
	}
	buffered := bufio.NewReader(r)
	mark, err := buffered.Peek(len(utf8Mark))
	switch {
	case err != nil && err != io.EOF:
		return nil, fmt.Errorf("%w: %w", ErrInput, err)
	case bytes.HasPrefix(mark, []byte("\xFF\xFE")), bytes.HasPrefix(mark, []byte("\xFE\xFF")):
		name = "UTF-16"
	case string(mark) == utf8Mark, enc == unicode.UTF8, strings.HasSuffix(strings.ToLower(name), "ascii"):
		return &validText{r: buffered, name: "UTF-8"}, nil
	}
	return &validText{r: transform.NewReader(buffered, unicode.BOMOverride(enc.NewDecoder())), name: name, decoded: true}, nil
}

// validText passes on a text up to its first invalid character, and then fails with that character's line.
type validText struct {
	r       io.Reader
	name    string // of the encoding
	decoded bool   // r is a decoder, which puts U+FFFD in the place of invalid bytes

	begun          []byte // the last character, if the next read has to complete it
	feeds, returns int
	err            error
}

func (t *validText) Read(p []byte) (int, error) {
	if t.err != nil {
		return 0, t.err
	}
	n, err := t.r.Read(p)
	text := p[:n]
	if len(t.begun) > 0 {
		text = append(t.begun, text...)
	}
	whole := len(text)
	for i := len(text) - 1; err != io.EOF && i >= 0 && i > len(text)-utf8.UTFMax; i-- {
		if !utf8.FullRune(text[i:]) {
			whole = i
		}
	}
	valid := t.validLength(text[:whole])
	t.feeds += bytes.Count(text[:valid], []byte{'\n'})
	t.returns += bytes.Count(text[:valid], []byte{'\r'})
	if valid < whole {
		t.err = fmt.Errorf("line %d is not valid %s: %w", 1+max(t.feeds, t.returns), t.name, errEncoding)
		return max(0, valid-len(t.begun)), nil
	}
	t.begun = append(t.begun[:0], text[whole:]...)
	return n, err
}

// validLength returns the number of bytes before the first invalid character.
func (t *validText) validLength(text []byte) (n int) {
	if utf8.Valid(text) && (!t.decoded || !bytes.Contains(text, []byte("\uFFFD"))) {
		return len(text)
	}
	for {
		r, size := utf8.DecodeRune(text[n:])
		if r == utf8.RuneError && (size <= 1 || t.decoded) {
			return n
		}
		n += size
	}
}

// openSample decodes the input, and reads its beginning.
func (f *File) openSample() (err error) {
	if f.input.r, err = f.o.decode(f.input.r); err != nil {
		return err
	}
	if f.sample, f.rest, f.whole, err = sampleOf(f.input); err != nil {
		return fmt.Errorf("%w: %w", ErrInput, err)
	}
	f.sample = bytes.TrimPrefix(f.sample, []byte(utf8Mark))
	if bytes.HasPrefix(bytes.TrimPrefix(f.sample, []byte{'"'}), []byte(OriginMark)) {
		return fmt.Errorf("%w: these rejects have been compressed or converted: save them as plain UTF-8, "+
			"with their first line as it was", ErrInput)
	}
	if f.o.Encoding == "" && bytes.IndexByte(f.sample[:min(len(f.sample), 2)], 0) >= 0 {
		return fmt.Errorf("%w: line 1 has zero bytes, as UTF-16 without a byte order mark has: %w", ErrInput, errEncoding)
	}
	return nil
}

// scanText reads a large file once before its rows, so that an invalid character is refused before the first write.
// It also finds out whether the file has a backslash. It does nothing for an input that can be read only once.
func (f *File) scanText() error {
	b := f.o.backslashes
	if f.whole || b.scanned || f.sheet != nil {
		return nil
	}
	b.scanned = true
	o := *f.o
	o.Format = NDJSON // The text is not parsed.
	again, done, err := f.reopenWith(o)
	if again == nil {
		return err
	}
	defer done()
	text, buffer := io.MultiReader(bytes.NewReader(again.sample), again.rest), make([]byte, readBytes)
	for err == nil && o.Context.Err() == nil {
		var n int
		n, err = text.Read(buffer)
		b.found = b.found || bytes.IndexByte(buffer[:n], '\\') >= 0
	}
	b.complete = !b.found
	if errors.Is(err, errEncoding) {
		return fmt.Errorf("%w: %w", ErrInput, err)
	}
	return context.Cause(o.Context) // The load meets any other error again, and reports it after the rows that precede it.
}
