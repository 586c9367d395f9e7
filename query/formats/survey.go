package formats

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/nodedb/nodedb/vnodes/base/budget"
)

// Survey is what all values of a file say about a table for it.
type Survey struct {
	Columns []*Guess // one without a Name is no column, but a delimiter at the end of each line
	Rows    int64
	Ignored int64 // records that are not among Rows, because they are malformed or have totals

	index map[string]int
	given Given
	room  int // for the values of JSON's columns
}

// Survey reads the whole file, if it can be read again, or else its sample.
func (f *File) Survey(given Given) (*Survey, error) {
	account := budget.From(f.o.Context)
	s := &Survey{index: map[string]int{}, given: given, room: int(min(maxPlaces, account.Limit()/8/placeBytes))}
	if f.whole {
		s.room = min(s.room, 4*len(f.sample)+firstPlaces*max(len(f.Names), 64))
	}
	size := int64(s.room*placeBytes + len(f.Names)*guessBytes)
	if err := account.Charge(size); err != nil {
		return nil, fmt.Errorf("comparing the values of its columns: %w", err)
	}
	defer account.Release(size)
	var err error
	switch f.Format {
	case NDJSON:
		err = s.objects(f)
	case Parquet:
		err = s.parquet(f)
	default:
		err = s.rows(f)
	}
	if err != nil {
		return nil, err
	}
	shareDecimal(s.Columns, f.dialect.Delimiter)
	return s, s.explain(f)
}

// explain notes the columns that stay text for want of a flag. A column of little else than pairs is a question.
func (s *Survey) explain(f *File) error {
	for _, g := range s.Columns {
		switch n := &g.numbers; {
		case g.might&aDate != 0 && g.lacksCentury():
			f.note("%s is kept as text, because its years have two digits: to read them as dates, pass their order "+
				"and the first of their hundred years, such as --dates mdy-1950", g.Name)
		case g.might&aNumber == 0 || n.points.n > 0 || !n.mayBeLists(s.given.Decimal):
		case g.hasMostlyCommas() && n.file.point == 0:
			return &Doubt{fmt.Sprintf("%s: %s may be a number or a list", g.Name, n.commas.first[0].Text),
				[]Choice{{"decimal", ",", "it is a number"}, {"decimal", ".", "it is to stay text"}}}
		default:
			f.note("%s is kept as text, because %s may be a list: --decimal , reads it as a number", g.Name, n.commas.first[0].Text)
		}
	}
	return nil
}

// source gives the rows of everything, or of the sample where that is everything.
func (f *File) source() (*Rows, func(), error) {
	if !f.whole {
		if rows, done, err := f.Again(); rows != nil || err != nil {
			return rows, done, err
		}
	}
	return f.Sample(), func() {}, nil
}

func (s *Survey) rows(f *File) error {
	rows, done, err := f.source()
	if err != nil {
		return err
	}
	defer done()
	for {
		rec, err := rows.Read()
		switch {
		case err == io.EOF:
			if s.Columns == nil {
				s.Columns = guesses(f.Names, &s.room, s.given)
			}
			for _, g := range s.Columns[len(s.Columns)-f.unnamed:] {
				if g.values == 0 { // Each line merely ends in a delimiter.
					g.Name = ""
				}
			}
			return nil
		case err != nil:
			return err
		case rec.Bad != "" || rec.Aside.Kind != "":
			s.Ignored++
			continue
		}
		if s.Columns == nil {
			names := f.Names
			if len(names) == 0 {
				names = make([]string, len(rec.Fields))
			}
			s.Columns = guesses(names, &s.room, s.given)
		}
		s.Rows++
		s.row(rec)
	}
}

func (s *Survey) row(rec *Record) {
	if len(rec.Fields) < len(s.Columns) {
		return
	}
	for i, g := range s.Columns {
		if rec.Typed != nil {
			g.cell(rec.Fields[i], rec.IsTyped(i))
		} else {
			g.Value(rec.Fields[i], rec.Quoted[i])
		}
	}
}

// ObjectsAhead reads all objects before Objects does, or only those of the sample if the input can be read only once.
func (f *File) ObjectsAhead() (objects *Objects, done func(), err error) {
	open, done := f.SampleObjects, func() {}
	if !f.whole {
		again, closeAgain, err := f.Reopen()
		if err != nil {
			return nil, nil, err
		}
		if again != nil {
			open, done = again.Objects, closeAgain
		}
	}
	if objects, err = open(); err != nil {
		done()
		return nil, nil, err
	}
	objects.lines.ctx, objects.lines.held = f.o.Context, f.held
	return objects, done, nil
}

func (s *Survey) objects(f *File) error {
	objects, done, err := f.ObjectsAhead()
	if err != nil {
		return err
	}
	defer done()
	for {
		raw, _, bad, err := objects.Next()
		if err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		var members map[string]json.RawMessage
		if bad != "" || json.Unmarshal(raw, &members) != nil {
			s.Ignored++
			continue
		}
		s.Rows++
		if err := s.object(raw, members); err != nil {
			return err
		}
	}
	for _, g := range s.Columns {
		g.nulls += int(s.Rows) - g.values - g.nulls // objects without the member
	}
	return nil
}

// maxColumns bounds the members that become columns.
const maxColumns = 2000

func (s *Survey) object(raw []byte, members map[string]json.RawMessage) error {
	for name := range members {
		if _, ok := s.index[name]; !ok {
			if err := s.learn(raw); err != nil {
				return err
			}
			break
		}
	}
	for name, value := range members {
		s.Columns[s.index[name]].JSON(value)
	}
	return nil
}

// learn adds the members of an object as columns, in their order.
func (s *Survey) learn(raw []byte) error {
	d := json.NewDecoder(bytes.NewReader(raw))
	if _, err := d.Token(); err != nil {
		return err
	}
	for d.More() {
		name, err := d.Token()
		if err != nil {
			return err
		}
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return err
		}
		if _, ok := s.index[fmt.Sprint(name)]; !ok {
			s.index[fmt.Sprint(name)] = len(s.Columns)
			g := NewGuess(fmt.Sprint(name))
			dates, _ := s.given.datesFor([]string{g.Name})
			g.given.Dates, g.dates = s.given.Dates, dates[0]
			g.seen.room = &s.room
			s.Columns = append(s.Columns, g)
		}
		if len(s.Columns) > maxColumns {
			return fmt.Errorf("%w: its objects have more than %d different members, too many for columns", ErrInput, maxColumns)
		}
	}
	return nil
}

// JSON looks at a value of JSON. Strings are dates, UUIDs or texts, never numbers.
func (g *Guess) JSON(raw json.RawMessage) {
	switch raw[0] {
	case 'n':
		g.nulls++
		return
	case '"':
		if string(raw) == BareNaN { // a double among numbers, and null among anything else
			g.nulls++
			g.nonFinite = true
			return
		}
		var text string
		_ = json.Unmarshal(raw, &text) // it is valid
		if text == "NaN" || strings.TrimPrefix(text, "-") == "Infinity" {
			g.might &= aNumber
			g.nonFinite = true
			g.values++
			return
		}
		g.might &= aDate | aClock | aUUID
		if text == "" { // JSON has null, so this is a text.
			g.might = 0
		}
		g.Value(text, true)
		return
	case 't', 'f':
		g.might &= aBoolean
	case '[':
		g.array(raw)
		return
	case '{':
		g.might = 0
	default:
		g.might &= aNumber
		if strings.ContainsAny(string(raw), "eE") { // as large or small as a double may be
			g.numbers.fraction[0] = true
			g.values++
			g.once(string(raw))
			return
		}
	}
	g.Value(string(raw), true)
}

func (g *Guess) array(raw json.RawMessage) {
	var elements []json.RawMessage
	_ = json.Unmarshal(raw, &elements)
	if g.values == 0 {
		g.might, g.elements = anArray, NewGuess(g.Name)
		g.elements.Unique = false // no key, so its values need no room
	}
	g.values++
	g.Unique = false
	if g.might &= anArray; g.might == 0 {
		return
	}
	for _, e := range elements {
		if e[0] == '[' || e[0] == '{' || e[0] == 'n' {
			g.might = 0 // lists of CQL have no lists that can change, and no nulls: the array is kept as text
			return
		}
		g.elements.JSON(e)
	}
}
