package formats

import (
	"net/netip"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/vnodes/types"
)

// Guess finds the type of a column by all its values. A type is taken only if it gives every value back: what begins with a zero or a plus is
// no number.
type Guess struct {
	Name   string
	Unique bool // no two rows have the same value, and none is null

	values, nulls int
	might         form // what the values so far can all be
	number        evidence
	fraction      [2]bool // read with a decimal point, and with a comma
	digits        [2]int  // of the longest number
	money         bool    // a number has cents that end in a zero, which a double would drop
	nonFinite     bool    // a value is NaN or infinite, which only a double holds
	timed         bool    // a date has a time of day
	elements      *Guess  // of JSON's arrays
	seen          hashes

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
	return &Guess{Name: name, Unique: true, might: anything, number: evidence{Column: Column{name, types.DecimalType}, order: map[Order][]Example{}, units: map[string]bool{}}}
}

// Value looks at a value.
func (g *Guess) Value(text string, quoted bool) {
	if text == "" || !quoted && nullWords[text] {
		g.nulls++
		return
	}
	g.once(text)
	text = strings.TrimSpace(text)
	g.values++
	g.might &^= anArray
	if g.might&aNumber != 0 && !g.isNumber(text) {
		g.might &^= aNumber
	}
	if g.might&aBoolean != 0 {
		if _, ok := booleans[strings.ToLower(text)]; !ok || text[0] <= '9' {
			g.might &^= aBoolean
		}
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
	measure := g.might&aNumber != 0 && g.fraction != [2]bool{}
	if g.Unique && (measure || !g.seen.add(xxhash.Sum64String(text)) || g.seen.full) {
		g.seen.free()
		g.Unique = false
	}
}

func (g *Guess) isNumber(text string) bool {
	if text == "" || text[0] == '+' || strings.ContainsAny(text, " eExX") || len(text) > 1 && text[0] == '0' && text[1] != '.' && text[1] != ',' {
		return false
	}
	before := g.number.readable
	if g.number.number(Example{Text: text}); g.number.readable == before {
		return false
	}
	if !isPlain(text) {
		text, _ = cutUnit(text)
	}
	for i, decimal := range []byte{'.', ','} {
		n, ok := number(text, decimal)
		if !ok {
			continue
		}
		digits, fraction, point := strings.Cut(strings.TrimPrefix(n, "-"), ".")
		g.fraction[i] = g.fraction[i] || point
		g.digits[i] = max(g.digits[i], len(digits)+len(fraction))
		g.money = g.money || len(fraction) > 1 && fraction[len(fraction)-1] == '0'
	}
	return true
}

// isDate wants a year of four digits, a month's name, or slashes: 1.2.3 is a version.
func (g *Guess) isDate(text string) bool {
	if len(text) >= 10 && text[4] == '-' {
		if _, err := types.ParseTimestamp(text); err == nil {
			g.timed = g.timed || len(text) > 10
			return true
		}
	}
	m, ok := parseMoment(text)
	if !ok || m.short && m.order == "" && (len(text) < 8 || text[2] != '/') {
		return false
	}
	g.timed = g.timed || m.timed
	return true
}

// Type is the column's.
func (g *Guess) Type(given byte) *types.Type {
	if t := g.fixedType(); t != nil {
		return t
	}
	switch {
	case g.nonFinite && g.might&aNumber != 0:
		return types.DoubleType
	case g.values == 0:
		return types.VarcharType
	case g.might&anArray != 0:
		return types.NewList(g.elements.Type(given), false)
	case g.might&aNumber != 0:
		return g.numberType(given)
	case g.might&aBoolean != 0:
		return types.BooleanType
	case g.might&aDate != 0 && g.timed:
		return types.TimestampType
	case g.might&aDate != 0:
		return types.DateType
	case g.might&aClock != 0:
		return types.TimeType
	case g.might&aUUID != 0:
		return types.UUIDType
	case g.might&anAddress != 0:
		return types.InetType
	}
	return types.VarcharType
}

// numberType gives money and long numbers a decimal, since a double rounds.
func (g *Guess) numberType(given byte) *types.Type {
	style := 0
	if given == ',' || given == 0 && len(g.number.commas) > 0 && len(g.number.points) == 0 {
		style = 1
	}
	const exact = 15 // digits that a double keeps
	switch {
	case !g.fraction[style] && g.digits[style] < 10:
		return types.IntType
	case !g.fraction[style] && g.digits[style] < 19:
		return types.BigintType
	case !g.fraction[style]:
		return types.VarintType
	case g.digits[style] > exact || g.money:
		return types.DecimalType
	}
	return types.DoubleType
}

// IsKey says whether the column could be the key of its table. Measures and money aren't, even if no two rows have the same.
func (g *Guess) IsKey() bool {
	return g.Unique && g.nulls == 0 && g.values > 0 && g.might&anArray == 0 && (g.might&aNumber == 0 || g.fraction == [2]bool{})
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
func guesses(names []string, room *int) []*Guess {
	all := make([]*Guess, len(names))
	for i, name := range DistinctNames(names) {
		all[i] = NewGuess(name)
		all[i].seen.room = room
	}
	return all
}
