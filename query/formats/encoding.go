package formats

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
	utf "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// decode makes UTF-8 of the sample and of what follows.
func (f *File) decode(raw []byte, rest io.Reader, whole bool) ([]byte, io.Reader, error) {
	enc, label, mark, err := f.encodingOf(raw)
	if err != nil {
		return nil, nil, err
	}
	raw = raw[mark:]
	if enc == nil {
		if at := firstHigh(raw); !whole && at >= 0 && !utf8.FullRune(raw[at:]) { // too little to tell the encoding
			raw, rest = raw[:at], io.MultiReader(bytes.NewReader(raw[at:]), rest)
		}
		if firstHigh(raw) < 0 && !whole && mark == 0 {
			rest = &watcher{f: f, r: rest}
		}
		return raw, rest, nil
	}
	if label != "" {
		rest = f.guessed(label, rest)
	}
	if whole {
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

// guessed reports that the encoding is a guess, and has the rest of the input checked against it.
func (f *File) guessed(label string, rest io.Reader) io.Reader {
	f.note("the text is read as %s; pass --encoding to override this", label)
	return &westernReader{r: rest}
}

// encodingOf tells a text's encoding, nil for UTF-8, how long its mark is, and a label for people where it had to be judged.
func (f *File) encodingOf(raw []byte) (enc encoding.Encoding, label string, mark int, err error) {
	little, big := utf.UTF16(utf.LittleEndian, utf.IgnoreBOM), utf.UTF16(utf.BigEndian, utf.IgnoreBOM)
	switch {
	case bytes.HasPrefix(raw, []byte("\xEF\xBB\xBF")):
		return nil, "", 3, nil
	case bytes.HasPrefix(raw, []byte("\xFF\xFE")):
		return little, "", 2, nil
	case bytes.HasPrefix(raw, []byte("\xFE\xFF")):
		return big, "", 2, nil
	case f.o.Encoding != "":
		enc, err := htmlindex.Get(f.o.Encoding)
		if err != nil {
			return nil, "", 0, fmt.Errorf("%w: unknown encoding %q; supported are utf-8, utf-16le, windows-1250 to "+
				"-1258, iso-8859-1 to -16, macintosh, shift_jis, gb18030 and others",
				ErrOption, f.o.Encoding)
		}
		if enc == encoding.Encoding(utf.UTF8) {
			enc = nil
		}
		return enc, "", 0, nil
	}
	if odd, even := zeros(raw[:min(len(raw), 4096)]); odd > 4*even && odd*4 > min(len(raw), 4096) {
		return little, "", 0, nil
	} else if even > 4*odd && even*4 > min(len(raw), 4096) {
		return big, "", 0, nil
	}
	at := firstHigh(raw)
	if at < 0 || mostlyUTF8(raw[at:]) {
		return nil, "", 0, nil
	}
	if err := western(raw); err != nil {
		return nil, "", 0, err
	}
	return charmap.Windows1252, "Windows-1252 (Western European)", 0, nil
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

// mostlyUTF8 allows strays: letters of another encoding in a file of UTF-8. Their rows are refused by the columns' types.
func mostlyUTF8(b []byte) bool {
	good, bad := 0, 0
	for utf8.FullRune(b) { // a rune that the sample cuts says nothing
		r, n := utf8.DecodeRune(b)
		switch {
		case n > 1:
			good++
		case r == utf8.RuneError:
			bad++
		}
		b = b[n:]
	}
	return bad == 0 || good > 4*bad
}

// western finds out whether bytes make sense as Windows-1252, or are text of another code page.
func western(raw []byte) error {
	text, err := charmap.Windows1252.NewDecoder().Bytes(raw)
	if err != nil {
		return err
	}
	odd, before := 0, rune(' ')
	high := 0 // letters beyond ASCII in a row
	for i, r := range string(text) {
		next, size := utf8.DecodeRune(text[i+utf8.RuneLen(r):])
		if size == 0 {
			next = ' '
		}
		switch {
		case r < utf8.RuneSelf:
			high = 0
		case r == utf8.RuneError, r < 0xA0: // a byte that Windows-1252 hasn't
			odd++
		case unicode.IsLetter(r):
			if high++; high > 2 || unicode.IsUpper(r) && unicode.IsLower(before) {
				odd++
			}
		case strings.ContainsRune("’´·\u00adºª\u00a0–—…®™°", r):
			high = 0
		default:
			high = 0
			if unicode.IsLetter(before) && (unicode.IsLetter(next) || strings.ContainsRune("‚„ƒ†‡ˆ‰‹", r)) || next >= 0xA0 && !strings.ContainsRune("‘’“”«»", r) {
				odd++
			}
		}
		before = r
	}
	if odd == 0 {
		return nil
	}
	at := max(0, firstHigh(raw)-10)
	some := raw[at:min(len(raw), at+30)]
	if i := bytes.IndexAny(some[firstHigh(some):], "\r\n\t"); i > 0 {
		some = some[:firstHigh(some)+i]
	}
	some = some[bytes.LastIndexAny(some[:firstHigh(some)], "\r\n\t")+1:]
	return fmt.Errorf("%w: its text is neither UTF-8 nor Western European. Specify the encoding: %s", ErrDoubt, readings(some))
}

// readings shows a text in some code pages.
func readings(some []byte) string {
	var all []string
	for _, c := range []struct {
		name string
		enc  encoding.Encoding
	}{{"windows-1250", charmap.Windows1250}, {"windows-1251", charmap.Windows1251}, {"windows-1253", charmap.Windows1253}, {"macintosh", charmap.Macintosh},
		{"gbk", simplifiedchinese.GBK}, {"big5", traditionalchinese.Big5}, {"shift_jis", japanese.ShiftJIS}, {"euc-kr", korean.EUCKR}} {
		text, err := c.enc.NewDecoder().Bytes(some)
		if err == nil && !bytes.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf && !unicode.IsLetter(r) }) {
			all = append(all, fmt.Sprintf("--encoding %s reads %q", c.name, text))
		}
	}
	if len(all) == 0 {
		return "pass its name to --encoding. No common encoding fits, so the file may not be text"
	}
	return strings.Join(all, ", ")
}

// watcher reads what follows a sample without letters beyond ASCII: their encoding is told by the first ones that come.
type watcher struct {
	f       *File
	r       io.Reader
	settled bool
}

func (w *watcher) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	if w.settled {
		return n, err
	}
	at := firstHigh(p[:n])
	if at < 0 {
		return n, err
	}
	w.settled = true
	// The rest of the line is evidence too, wherever this read has ended.
	head, left := bytes.Clone(p[at:n]), bufio.NewReader(w.r)
	if err == nil && !bytes.ContainsAny(head, "\r\n") {
		var more []byte
		more, err = left.ReadSlice('\n')
		head = append(head, more...)
	}
	if err != nil && err != io.EOF && err != bufio.ErrBufferFull {
		return at, err
	}
	enc, label, _, err := w.f.encodingOf(head)
	if err != nil {
		return at, err
	}
	if w.r = io.MultiReader(bytes.NewReader(head), left); label != "" {
		w.r = w.f.guessed(label, w.r)
	}
	if enc != nil {
		w.r = transform.NewReader(w.r, enc.NewDecoder())
	}
	if at > 0 {
		return at, nil
	}
	return w.r.Read(p)
}
