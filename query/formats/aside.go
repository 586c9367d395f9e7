package formats

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// This file recognizes the lines that stand beside a table's rows: units, totals and footnotes.

// Aside says why a record may be no row. The loader leaves it out if it cannot be a row of the table.
type Aside struct {
	Kind     string // for messages; "" for an ordinary record
	Label    string // the text that shows the kind
	Doubtful bool   // the record is rejected even if it could be a row
}

// At most maxHeld lines of maxHeldBytes each wait for the end of the table.
const maxHeld, maxHeldBytes = 256, 4 << 10

var (
	// unitText matches a text in brackets, dashes, a rate, and the symbols of common units.
	unitText = regexp.MustCompile(`^([(\[].*[)\]]|[-–—=]+|\pL{1,3}/\pL{1,2}[²³]?|[%$€£¥]|USD|EUR|GBP|CHF|JPY|` +
		`[kmµc]?[gmsl][²³]?|lbs?|oz|h|min|sec|°[CF]?|K|[km]?[VWA]|kWh|[kMG]?Hz|hPa|bar|ppm|mph|pcs?)$`)
	// footnoteMark matches the usual beginnings of footnotes, and the count of rows that psql and cqlsh print.
	footnoteMark = regexp.MustCompile(`(?i)^([*†‡§©¹²³#]+ |[(\[]?\w[)\]] |\(\d+ rows?\)$|` +
		`((data )?sources?|(foot)?notes?|quellen?|hinweise?|anmerkung(en)?|fuente|fonte|notas?|bron)( \d+)? ?:)`)
)

// totals are the words that begin a row of totals.
var totals = map[string]bool{"total": true, "totals": true, "grand total": true, "sum": true, "subtotal": true, "summe": true,
	"gesamt": true, "gesamtsumme": true, "insgesamt": true, "totale": true, "totaal": true, "suma": true, "somme": true,
	"total général": true, "итого": true, "合计": true}

// hasUnits reports whether a row has nothing but units, of which one is above a value.
func hasUnits(row, next *shape) bool {
	units := row.count(func(i int) bool { return unitText.MatchString(strings.TrimSpace(row.Fields[i])) })
	return units == row.filled && row.count(func(i int) bool { return !row.isBlank(i) && next.kind(i).isValue() }) > 0
}

func isTotalWord(text string) bool {
	text = strings.Trim(text, " :")
	return len(text) <= 24 && text != "" && (text[0] >= utf8.RuneSelf || strings.IndexByte("tsgiTSGI", text[0]) >= 0) &&
		totals[strings.ToLower(text)]
}

// aside returns what a record is if no row follows it.
func (r *Rows) aside(rec *Record) Aside {
	f, at := r.file, slices.IndexFunc(rec.Fields, func(s string) bool { return strings.TrimSpace(s) != "" })
	if at < 0 || f.unloaded || f.o.LastLine != 0 || len(f.Names) < 2 || len(rec.Raw) > maxHeldBytes {
		return Aside{}
	}
	a := Aside{Label: rec.Fields[at]}
	apart := rec.AfterBlank && !r.spaced && !f.nullRows || len(r.held) > 0
	switch text := strings.TrimSpace(a.Label); {
	case isTotalWord(text):
		// In a table where other rows begin with that word too, it names a category.
		if !slices.ContainsFunc(rec.Fields, func(s string) bool { k := kindOf(s); return k == kindNull || k == kindNumber && !r.category }) {
			return Aside{}
		}
		a.Kind = "row of totals"
	case r.rows == 0 || !isLone(rec.Fields[at+1:]) && (!apart || !strings.HasSuffix(text, ":")):
		return Aside{}
	case footnoteMark.MatchString(text), apart && kindOf(text) == kindWord && (len(r.held) > 0 || strings.Contains(text, " ")):
		a.Kind = "footnote"
	default:
		return Aside{}
	}
	// An unloaded file has quotes around such a text, to show that it is data.
	a.Doubtful = !rec.Quoted[at] || f.quotesTexts || f.o.Known == nil || needsQuotes([]byte(a.Label), f.dialect.Delimiter)
	return a
}

// isLone reports whether no text follows a row's first one. A field that begins with a space continues a sentence.
func isLone(rest []string) bool {
	return !slices.ContainsFunc(rest, func(s string) bool { return s != "" && (s[0] != ' ' || kindOf(s).isValue()) })
}
