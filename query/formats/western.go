package formats

import (
	"bytes"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
)

// This file tells text in Windows-1252 from text in other code pages, whose letters it turns into signs inside words,
// capitals after lower case, and long runs of accents.

const (
	joining = "’´·•\u00adºª\u00a0–—…®™°²×÷" // signs that may stand anywhere, even between two letters
	opening = "‘’“”«»„‚¡¿"                  // signs that may stand before a word
	closing = "‘’“”«»\u00a0"                // signs that may follow another sign
	foreign = "‚„ƒ†‡ˆ‰‹"                    // signs that never end a word: they are letters on old Macs
)

// isUndefined reports whether Windows-1252 has no character for a byte.
func isUndefined(b byte) bool { return b == 0x81 || b == 0x8D || b == 0x8F || b == 0x90 || b == 0x9D }

// firstForeign returns the index of the first byte that makes no sense as Windows-1252, or -1.
func firstForeign(line []byte) int {
	at := func(i int) rune {
		if i < 0 || i >= len(line) {
			return ' '
		}
		return charmap.Windows1252.DecodeByte(line[i])
	}
	accents := 0 // letters beyond ASCII in a row
	for i, b := range line {
		if b < utf8.RuneSelf {
			accents = 0
			continue
		}
		r, before := at(i), at(i-1)
		if !unicode.IsLetter(r) {
			if accents = 0; isUndefined(b) || isMisplaced(before, r, at(i+1)) {
				return i
			}
		} else if accents++; accents > 2 || unicode.IsUpper(r) && unicode.IsLower(before) {
			return i
		}
	}
	return -1
}

// isMisplaced reports whether a sign cannot stand between its neighbours.
func isMisplaced(before, sign, next rune) bool {
	switch {
	case strings.ContainsRune(joining, sign):
		return false
	case unicode.IsLetter(before) && (unicode.IsLetter(next) || strings.ContainsRune(foreign, sign)):
		return true
	case next < 0xA0 || strings.ContainsRune(opening, sign):
		return false
	}
	return unicode.IsLetter(next) || next != sign && !strings.ContainsRune(closing+joining, next)
}

// hasOtherScript reports whether a line has more bytes beyond ASCII in a row than any Western word has accents.
func hasOtherScript(line []byte) bool {
	const mostAccents = 3 // Süßöl
	run := 0
	for _, b := range line {
		if run++; b < utf8.RuneSelf {
			run = 0
		} else if run > mostAccents {
			return true
		}
	}
	return false
}

// excerpt cuts a few words around an index out of a line. It begins at an ASCII character where it can, so as not to
// split a character of two bytes.
func excerpt(line []byte, at int) []byte {
	from := max(0, at-10)
	for from > 0 && line[from-1] >= utf8.RuneSelf && at-from < 40 {
		from--
	}
	from += bytes.LastIndexByte(line[from:at], '\t') + 1
	some := line[from:min(len(line), at+20)]
	if end := bytes.IndexAny(some, "\r\n\t"); end >= 0 {
		some = some[:end]
	}
	return some
}

// codePages are offered to the user.
var codePages = []struct {
	name string
	enc  encoding.Encoding
}{
	{"windows-1250", charmap.Windows1250}, {"windows-1251", charmap.Windows1251}, {"windows-1253", charmap.Windows1253},
	{"macintosh", charmap.Macintosh}, {"gbk", simplifiedchinese.GBK}, {"big5", traditionalchinese.Big5},
	{"shift_jis", japanese.ShiftJIS}, {"euc-kr", korean.EUCKR},
}

// readings shows a text in the code pages in which it has only letters, and in Windows-1252 if it is valid there.
func readings(some string) string {
	var all []string
	for _, c := range codePages {
		text, err := c.enc.NewDecoder().String(some)
		if err == nil && !strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf && !unicode.IsLetter(r) }) {
			all = append(all, fmt.Sprintf("--encoding %s reads %q", c.name, text))
		}
	}
	if len(all) == 0 {
		all = append(all, "pass its name to --encoding. No common encoding fits, so the file may not be text")
	}
	if text, ok := appendWestern(nil, []byte(some)); ok {
		all = append(all, fmt.Sprintf("--encoding windows-1252 reads %q", text))
	}
	return strings.Join(all, ", ")
}

// appendWestern decodes Windows-1252, unless the text has a byte that it lacks.
func appendWestern(dst, raw []byte) (_ []byte, ok bool) {
	text := dst
	for _, b := range raw {
		if isUndefined(b) {
			return dst, false
		}
		text = utf8.AppendRune(text, charmap.Windows1252.DecodeByte(b))
	}
	return text, true
}
