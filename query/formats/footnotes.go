package formats

import (
	"fmt"
	"regexp"
	"strings"
)

// At most maxFootnotes lines of maxFootnoteBytes each wait for the end of the table.
const maxFootnotes, maxFootnoteBytes = 256, 4 << 10

// footnoteMark matches the usual beginnings of footnotes, and the count of rows that psql and cqlsh print.
var footnoteMark = regexp.MustCompile(`(?i)^([*†‡§©¹²³]|# |[(\[]?\w[)\]] |\(\d+ rows?\)$|` +
	`((data )?sources?|(foot)?notes?|quellen?|hinweise?|anmerkung(en)?|fuente|fonte|notas?|bron)( \d+)? ?(:|$))`)

// footnotes follows the rows of a table, to tell the text below it from its last rows. A row with one text and
// otherwise nulls is valid data. So a line is marked only on further evidence, and is otherwise loaded with a note.
type footnotes struct {
	rows    int64 // of data
	spaced  bool  // blank lines separate the rows of data too
	numbers bool  // every row of data begins with a number, a date or another value
	begun   bool  // the previous line is a footnote, unless data follows

	suspect Example // the first of the lines since the last row of data
	evident bool    // suspect is reported even if data follows

	afterTotal bool // no data has followed a row of totals
}

// loneText returns the beginning of a row's only text. A field that begins with a space continues a sentence.
func loneText(rec *Record) (text string, ok bool) {
	for _, field := range rec.Fields {
		if text == "" {
			text = strings.TrimSpace(field)
		} else if field != "" && field[0] != ' ' {
			return "", false
		}
	}
	return text, kindOf(text) == kindWord
}

// add looks at the next row, and reports whether it is a footnote provided that no data follows.
func (n *footnotes) add(f *File, rec *Record) bool {
	if f.o.LastLine != 0 || len(f.Names) < 2 {
		return false
	}
	apart := rec.AfterBlank && !n.spaced
	text, lone := loneText(rec)
	if !lone && (apart || n.begun) {
		text = rec.Fields[0]
	}
	marked := text != "" && footnoteMark.MatchString(text)
	sentence := lone && strings.Count(rec.Raw, " ") >= 2 && strings.Contains(text, " ")
	if like := marked || sentence || lone && (apart || n.begun); n.rows == 0 || !like {
		n.addData(rec)
		return false
	}
	if n.suspect.Line == 0 {
		n.suspect, n.evident = Example{rec.Line, strings.Clone(clip(rec.Raw))}, marked && apart
	}
	// An unloaded file has blank lines only as rows of nulls, and is loaded into a table that exists.
	misfit := n.numbers && rec.Fields[0] != ""
	short := len(rec.Fields) < len(f.Names)
	worded := marked && strings.ContainsAny(text, " :") // *NSYNC is a name
	begins := marked && (misfit || short) && (apart || f.o.Known == nil) ||
		(apart && !f.nullRows || n.afterTotal) && (worded || sentence && misfit) ||
		sentence && misfit && short && f.o.Known == nil
	n.begun = (n.begun || begins) && (lone || strings.HasSuffix(text, ":")) && len(rec.Raw) <= maxFootnoteBytes
	return n.begun
}

func (n *footnotes) addData(rec *Record) {
	n.rows++
	n.numbers = (n.numbers || n.rows == 1) && kindOf(rec.Fields[0]).isValue()
	n.spaced, n.begun, n.afterTotal = rec.AfterBlank && n.rows > 1, false, false
	if !n.evident {
		n.suspect = Example{}
	}
}

// notes reports the first line that was read as a row although it may be a footnote.
func (n *footnotes) notes() (notes []string) {
	if n.suspect.Line > 0 {
		notes = append(notes, fmt.Sprintf("%s may be a footnote, and was read as a row; "+
			"--last-line %d loads only the lines above it", n.suspect, n.suspect.Line-1))
	}
	return notes
}
