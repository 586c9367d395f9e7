package formats

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Guess finds the type of a column by all its values. A type is chosen only if it drops nothing that may be part of a
// value: 007, ABC1 and 12A are not numbers.
type Guess struct {
	Name   string
	Unique bool // no two rows have the same value, and none is null
	// Fraction is the most digits after the seconds that a timestamp has, without trailing zeros.
	Fraction int

	values, nulls int
	might         form // what the values so far can all be
	numbers       numberGuess
	truths        [2]string // the column's words for false and true, in lower case
	nonFinite     bool      // a value of JSON is NaN or infinite, which only a double holds
	timed         bool      // a date has a time of day
	shortYear     bool      // a date has a year of two digits
	dates         Spelling  // what the user has said about them
	elements      *Guess    // of JSON's arrays
	seen          hashes
	given         Given

	declared     *types.Type // by Parquet's schema, or nil
	sheet, typed bool        // the values are a workbook's; some are not text
}

// form is a way that values can be written.
type form uint8

const (
	aNumber form = 1 << iota
	aBoolean
	aDate
	aClock
	aUUID
	anAddress
	anArray
)

const anything = aNumber | aBoolean | aDate | aClock | aUUID | anAddress

// NewGuess begins for a column.
func NewGuess(name string) *Guess {
	return &Guess{Name: name, Unique: true, might: anything}
}

// Value looks at a value.
func (g *Guess) Value(text string, quoted bool) {
	if g.isNull(text, quoted) {
		g.nulls++
		return
	}
	g.once(text)
	text = strings.TrimSpace(text)
	g.values++
	g.might &^= anArray
	if g.might&aNumber != 0 && !g.numbers.add(text) {
		g.might &^= aNumber
	}
	if g.might&aBoolean != 0 && !g.isBoolean(text) {
		g.might &^= aBoolean
	}
	if g.might&aDate != 0 && !g.isDate(text) {
		g.might &^= aDate
	}
	if g.might&aClock != 0 {
		if _, err := types.ParseTime(text); err != nil || strings.IndexByte(text, ':') < 0 {
			g.might &^= aClock
		}
	}
	if g.might&aUUID != 0 {
		if _, err := types.ParseUUID(text); err != nil {
			g.might &^= aUUID
		}
	}
	if g.might&anAddress != 0 {
		if a, err := netip.ParseAddr(text); err != nil || a.Zone() != "" {
			g.might &^= anAddress
		}
	}
}

// once notes whether a value is there for the first time. Measures can't be keys, and columns for which there is no room any more aren't followed.
func (g *Guess) once(text string) {
	measure := g.might&aNumber != 0 && g.numbers.hasFractions()
	if g.Unique && (measure || !g.seen.add(xxhash.Sum64String(text)) || g.seen.full) {
		g.seen.free()
		g.Unique = false
	}
}

// isNull reports whether a field is null if the column is not text. Signs such as - and ? may mean something else.
func (g *Guess) isNull(text string, quoted bool) bool {
	if strings.TrimSpace(text) == "" {
		return true
	}
	if g.given.Null != nil {
		return !quoted && text == *g.given.Null
	}
	return !quoted && nullWords[text] && (textNulls[strings.ToUpper(text)] || strings.EqualFold(text, "n/a"))
}

// truthPairs are the words for false and true that belong together. Others, such as N and Y or NO and SI, may be codes.
var truthPairs = [][2]string{{"false", "true"}, {"no", "yes"}, {"falsch", "wahr"}, {"nein", "ja"}, {"faux", "vrai"}, {"non", "oui"},
	{"falso", "verdadero"}, {"falso", "vero"}, {"não", "sim"}, {"falso", "verdadeiro"}, {"onwaar", "waar"}, {"nee", "ja"}}

// isBoolean accepts one word for false and one for true. A third word would become equal to one of them.
func (g *Guess) isBoolean(text string) bool {
	word := strings.ToLower(text)
	truth, ok := booleans[word]
	known := &g.truths[0]
	if truth {
		known = &g.truths[1]
	}
	if ok && *known == "" {
		*known = word
	}
	return ok && *known == word
}

// hasTruths reports whether the column's words are a pair. A short word alone may be a code: F, N, NO.
func (g *Guess) hasTruths() bool {
	if g.truths[0] == "" || g.truths[1] == "" {
		word := g.truths[0] + g.truths[1]
		return len(word) > 3 || word == "yes"
	}
	return slices.Contains(truthPairs, g.truths)
}

// isDate accepts what is a day of the calendar in some order. 1.2.10 and 2024.1.2 are versions, unless the user names
// their column.
func (g *Guess) isDate(text string) bool {
	if len(text) > len(time.DateTime) {
		g.Fraction = max(g.Fraction, len(fractionOf(text)))
	}
	if len(text) >= 10 && text[4] == '-' {
		if _, err := types.ParseTimestamp(text); err == nil {
			g.timed = g.timed || len(text) > 10
			return true
		}
	}
	m, ok := parseMoment(text)
	isVersion := m.short && m.order == "" && len(text) < len("01.02.03") && !strings.Contains(text, "/") ||
		m.dots && m.order == YMD && len(text) < len(time.DateOnly)
	if !ok || isVersion && g.given.Dates[g.Name] == "" {
		return false
	}
	fits, _ := m.fits()
	g.timed, g.shortYear = g.timed || m.timed, g.shortYear || m.short
	return len(fits) > 0
}

// lacksCentury reports whether the column has values such as 1/3/24, and the user has not said that they are dates.
func (g *Guess) lacksCentury() bool { return g.shortYear && g.dates.Order == "" }

// Type is the column's.
func (g *Guess) Type(given byte) *types.Type {
	if t := g.fixedType(); t != nil {
		return t
	}
	switch {
	case g.nonFinite && g.might&aNumber != 0:
		return types.DoubleType
	case g.values == 0, g.might&aDate != 0 && g.lacksCentury():
		return types.VarcharType
	case g.might&anArray != 0:
		return types.NewList(g.elements.Type(given), false)
	case g.might&anAddress != 0: // before numbers: 192.168.100.200 has no thousands
		return types.InetType
	case g.might&aNumber != 0:
		return g.numbers.columnType(given)
	case g.might&aBoolean != 0 && g.hasTruths():
		return types.BooleanType
	case g.might&aDate != 0 && g.timed:
		return types.TimestampType
	case g.might&aDate != 0:
		return types.DateType
	case g.might&aClock != 0:
		return types.TimeType
	case g.might&aUUID != 0:
		return types.UUIDType
	}
	return types.VarcharType
}

// IsKey says whether the column could be the key of its table. Measures and money aren't, even if no two rows have the same.
func (g *Guess) IsKey() bool {
	return g.Unique && g.nulls == 0 && g.values > 0 && g.might&anArray == 0 && (g.might&aNumber == 0 || !g.numbers.hasFractions())
}

const (
	// maxHashes bounds the values that are compared: in 64 MiB a column. A column with more values counts as unique if the first ones are.
	maxHashes = 4 << 20
	// maxPlaces bounds the sets of all columns together, in 8 bytes each.
	maxPlaces = 2 * maxHashes

	firstPlaces = 1024 // of one set
	placeBytes  = 8
	guessBytes  = 1024 // about what a Guess takes without its set
)

// hashes is a set of hashes, with open addressing. Zero stands for a free place, and so isn't kept: one value more or less in 2^64.
type hashes struct {
	table []uint64
	n     int
	room  *int // places left for all sets that share it; nil: any number
	full  bool // there was no room to grow
}

// add says whether a hash is new.
func (h *hashes) add(v uint64) bool {
	if h.n >= maxHashes || h.full {
		return true
	}
	if 2*h.n >= len(h.table) && !h.grow() {
		return true
	}
	mask := uint64(len(h.table) - 1)
	for i := v & mask; ; i = (i + 1) & mask {
		switch h.table[i] {
		case v:
			return v == 0
		case 0:
			h.table[i] = v
			h.n++
			return true
		}
	}
}

func (h *hashes) grow() bool {
	old := h.table
	more := max(firstPlaces, len(old))
	if h.room != nil {
		if h.full = *h.room < more; h.full {
			return false
		}
		*h.room -= more
	}
	h.table, h.n = make([]uint64, len(old)+more), 0
	for _, v := range old {
		if v != 0 {
			h.add(v)
		}
	}
	return true
}

func (h *hashes) free() {
	if h.room != nil {
		*h.room += len(h.table)
	}
	h.table = nil
}

// guesses begins for the columns of a file, whose names are kept. A column without a name gets one, and so does the second one of a name.
func guesses(names []string, room *int, given Given) []*Guess {
	all := make([]*Guess, len(names))
	names = DistinctNames(names)
	dates, _ := given.datesFor(names)
	for i, name := range names {
		all[i] = NewGuess(name)
		all[i].seen.room, all[i].given, all[i].dates = room, given, dates[i]
	}
	return all
}
