package ingest

import (
	"bytes"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"math"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/buffers"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// A request's points are kept until Commit, because new columns have no ids before that, and so that each series'
// key is sent once.

const (
	// What a request is charged for the things that it collects, with room for buffers that grow and for their encoding.
	tableCost, seriesCost, pointCost, fieldCost, valueCost = 2 << 10, 256, 80, 256, 24
	// textCopies is how often a key or a string is charged.
	textCopies = 4
	// placeBits of an index's entry hold a place in one of the request's slices.
	placeBits = 1<<32 - 1
)

// maxPooledBytes is the largest request whose buffers are used again.
var maxPooledBytes = sizes.Vary("ingest.maxPooledBytes", 32<<20, 4<<10)

// collected is what a request collects. Its parts refer to each other by index.
type collected struct {
	series  []seriesState
	points  []point
	values  []uint64      // of a string: its start in text, and its length in the low half
	text    []byte        // keys and strings
	byToken index         // in series, counted from 1
	known   []knownSeries // during AddLines
	byKey   index         // in known, counted from 1
	tags    []Tag
	scratch []byte
	encoded []byte
}

func (b *collected) reset() {
	b.byToken.reset()
	clear(b.tags[:cap(b.tags)])
	b.series, b.points, b.values, b.text = b.series[:0], b.points[:0], buffers.Reuse(b.values), buffers.Reuse(b.text)
	b.scratch, b.encoded = buffers.Reuse(b.scratch), buffers.Reuse(b.encoded)
}

// Series is a series of one table in one request.
type Series int32

type seriesState struct {
	token       vnodes.Token
	key, keyEnd int32 // in text
	table       int32
	points      int32
	first, last int32
	unordered   bool // its times don't ascend, or repeat
}

type point struct {
	at     instant
	next   int32 // in its series
	shape  int32
	values int32 // where they begin
}

// Table collects a request's points for one table, which may not exist yet.
type Table struct {
	w           *Writer
	index       int32
	name        string
	measurement string        // "": the protocol has none
	refusal     error         // why it takes no points
	schema      *schema.Table // nil until it exists
	layout      layout
	// The ticks that may be written.
	first, last int64

	series    []int32
	points    int
	shapes    []*shape
	lastShape int32
	byFields  map[string]int32
	added     map[string]types.Kind // the columns that it lacks
}

// shape is the names and kinds of some points' fields, in the sender's order.
type shape struct {
	names   []string
	kinds   []Kind
	columns []types.Kind
	plain   bool // no value needs a check or a copy
	points  int
	encoding
}

// Table returns the table of a name.
func (w *Writer) Table(name []byte) (*Table, error) {
	if t, ok := w.byName[string(name)]; ok {
		return t, t.refusal
	}
	if err := w.charge(tableCost + len(name)); err != nil {
		return nil, err
	}
	t := &Table{w: w, index: int32(len(w.tables)), name: string(name), byFields: map[string]int32{}, added: map[string]types.Kind{}}
	w.byName[t.name], w.tables = t, append(w.tables, t)
	t.refusal = t.open()
	return t, t.refusal
}

func (t *Table) open() (err error) {
	w := t.w
	if err := w.service.engine.AllowPoints(w.session, w.target.Keyspace, t.name); err != nil {
		w.deny(t.name, err)
		return err
	}
	if points := summarisedBy(w.service.exec.Catalog(), w.target.Keyspace, t.name); points != nil {
		return invalid("the table %s is reserved for the rollups of %s ('keep_rollup'), so it takes no points: "+
			"rename the measurement", w.service.exec.Catalog().NameOf(points.Keyspace, t.name), points.Name)
	}
	t.layout = newLayout(w.target.Unit)
	options := &schema.Series{Unit: t.layout.tick, Window: schema.MaxAhead, Oldest: math.MinInt64}
	if found, ok := w.service.exec.Catalog().Table(w.target.Keyspace, t.name); ok {
		t.schema, options = found, found.Series
		if t.layout, err = layoutOf(found); err != nil {
			return err
		}
	}
	t.first, t.last = options.PointRange(w.now)
	return nil
}

// summarisedBy returns the table whose rollup table has a name, or will have it when its first points expire.
func summarisedBy(c *schema.Catalog, keyspace, name string) *schema.Table {
	if k := c.Keyspaces[keyspace]; k != nil {
		if points := k.ReservedBy(name); points != nil && points.Series != nil {
			return points
		}
	}
	return nil
}

// Series returns the series that has some tags, in any order. It copies them.
func (t *Table) Series(tags []Tag) (Series, error) {
	w := t.w
	tags, size, err := w.sortTags(tags)
	if err != nil {
		return 0, err
	}
	if err := w.charge(seriesCost + textCopies*size); err != nil {
		return 0, err
	}
	start := len(w.text)
	text, err := t.layout.appendKey(w.text, tags)
	if err != nil {
		return 0, err
	}
	key := text[start:]
	token := vnodes.PartitionToken(key)
	hash := maphash.Comparable(hashSeed, token+vnodes.Token(t.index)<<32)
	w.byToken.reserve(1)
	slot := w.byToken.find(hash, placeBits, func(place uint64) bool {
		s := &w.series[place-1]
		return s.table == t.index && bytes.Equal(w.text[s.key:s.keyEnd], key)
	})
	if *slot != 0 {
		return Series(*slot&placeBits - 1), nil
	}
	i := int32(len(w.series))
	w.series = append(w.series, seriesState{token: token, key: int32(start), keyEnd: int32(len(text)), table: t.index})
	w.text, t.series = text, append(t.series, i)
	w.byToken.fill(slot, hash, placeBits, uint64(len(w.series)))
	return Series(i), nil
}

var errEncoding = errors.New("a name or a value is not valid UTF-8")

// sortTags checks tags, and returns them in order with their encoded size.
func (w *Writer) sortTags(tags []Tag) (sorted []Tag, size int, err error) {
	if len(tags) > MaxTags {
		return nil, 0, fmt.Errorf("a series has %d tags; the limit is %d", len(tags), MaxTags)
	}
	if !slices.IsSortedFunc(tags, compareTags) {
		w.tags = append(w.tags[:0], tags...)
		tags = w.tags
		slices.SortFunc(tags, compareTags)
	}
	for i, t := range tags {
		if i > 0 && bytes.Equal(t.Name, tags[i-1].Name) {
			return nil, 0, fmt.Errorf("duplicate tags: %.64q", t.Name)
		}
		if !utf8.Valid(t.Name) || !utf8.Valid(t.Value) {
			return nil, 0, errEncoding
		}
		size += len(t.Name) + len(t.Value)
	}
	if size > MaxKeyBytes {
		return nil, 0, fmt.Errorf("the tags of a series have %d bytes; the limit is %d", size, MaxKeyBytes)
	}
	return tags, size + 8*len(tags), nil
}

// fieldsCost estimates the CPU time of parsing a point, or of encoding and storing it.
func fieldsCost(fields int) time.Duration { return time.Duration(4+fields) * 30 * time.Nanosecond }

// Add takes a point, whose time is in the target's unit. It copies the fields. Where a request has several points of
// one series and time, their fields are merged, and the last value of each counts.
func (t *Table) Add(id Series, time int64, fields []Field) error {
	w := t.w
	w.work.Add(w.ctx, fieldsCost(len(fields)))
	at, exact := t.layout.instantOf(time, w.target.Unit)
	if at.tick < t.first || at.tick > t.last {
		return t.timeError(at.tick)
	}
	if !exact {
		return fmt.Errorf("the table %s keeps times in steps of %v, so a finer time could replace another point: round "+
			"the times (in Telegraf, set precision = \"%[2]v\"), or use a table with the key column %s", t.name, t.layout.tick, NanosColumn)
	}
	if len(t.shapes) == 0 || !t.shapes[t.lastShape].matches(fields) {
		if err := t.findShape(fields); err != nil {
			return err
		}
	}
	sh, cost := t.shapes[t.lastShape], pointCost+valueCost*len(fields)
	if !sh.plain {
		size, err := t.checkValues(sh, fields)
		if err != nil {
			return err
		}
		cost += textCopies * size
	}
	if err := w.charge(cost); err != nil {
		return err
	}
	s, index := &w.series[id], int32(len(w.points))
	w.points = append(w.points, point{at: at, shape: t.lastShape, values: int32(len(w.values))})
	for i := range fields {
		bits := fields[i].Bits
		if text := fields[i].Text; fields[i].Kind == Text || fields[i].Kind == Blob {
			bits, w.text = uint64(len(w.text))<<32|uint64(len(text)), append(w.text, text...)
		}
		w.values = append(w.values, bits)
	}
	if s.points == 0 {
		s.first = index
	} else {
		previous := &w.points[s.last]
		previous.next, s.unordered = index, s.unordered || !previous.at.before(at)
	}
	s.last = index
	s.points++
	sh.points++
	t.points++
	return nil
}

func (t *Table) timeError(tick int64) error {
	table := t.schema
	if table == nil {
		options := &schema.Series{Unit: t.layout.tick, Window: schema.MaxAhead, Oldest: math.MinInt64}
		table = &schema.Table{Keyspace: t.w.target.Keyspace, Name: t.name, Series: options}
	}
	if tick < t.first { // Telegraf logs these words as a warning
		return fmt.Errorf("points beyond retention policy: %w", table.CheckPoint(tick, t.w.now))
	}
	return table.CheckPoint(tick, t.w.now)
}

func (s *shape) matches(fields []Field) bool {
	if len(fields) != len(s.names) {
		return false
	}
	for i := range fields {
		if fields[i].Kind != s.kinds[i] || string(fields[i].Name) != s.names[i] {
			return false
		}
	}
	return true
}

// findShape sets lastShape.
func (t *Table) findShape(fields []Field) error {
	if len(fields) == 0 || len(fields) > schema.MaxColumns {
		return fmt.Errorf("a point has %d fields; it must have 1 to %d", len(fields), schema.MaxColumns)
	}
	signature := t.w.scratch[:0]
	for _, f := range fields {
		if len(f.Name) > MaxNameBytes {
			return fmt.Errorf("the name of a field has %d bytes; the limit is %d", len(f.Name), MaxNameBytes)
		}
		signature = append(append(signature, byte(f.Kind), byte(len(f.Name))), f.Name...)
	}
	t.w.scratch = signature
	if i, ok := t.byFields[string(signature)]; ok {
		t.lastShape = i
		return nil
	}
	s, err := t.newShape(fields)
	if err != nil {
		return err
	}
	if err := t.w.charge(fieldCost*(1+len(fields)) + 2*len(signature)); err != nil {
		return err
	}
	t.lastShape = int32(len(t.shapes))
	t.shapes, t.byFields[string(signature)] = append(t.shapes, s), t.lastShape
	return nil
}

// newShape checks fields against the table's columns and those that earlier points add, and notes the new columns.
func (t *Table) newShape(fields []Field) (*shape, error) {
	s, added := &shape{plain: true}, map[string]types.Kind{}
	for _, f := range fields {
		name := string(f.Name)
		column, known, err := t.columnOf(name)
		if err != nil {
			return nil, err
		}
		if !known {
			if column, known = added[name]; !known {
				column, added[name] = columnTypes[f.Kind], columnTypes[f.Kind]
			}
		}
		if !fits(f.Kind, column) {
			return nil, t.conflict(name, f.Kind, t.typeOf(name, column))
		}
		s.names, s.kinds, s.columns = append(s.names, name), append(s.kinds, f.Kind), append(s.columns, column)
		s.plain = s.plain && (column == types.Double || f.Kind == Integer && column == types.Bigint || f.Kind == Boolean)
	}
	existing := 3 // the key
	if t.schema != nil {
		existing = len(t.schema.Columns)
	}
	if len(added) > 0 && existing+len(t.added)+len(added) > MaxColumns {
		return nil, fmt.Errorf("new fields would give the table %s more than %d columns", t.name, MaxColumns)
	}
	if _, err := t.checkValues(s, fields); err != nil { // a rejected point must not decide a column's type
		return nil, err
	}
	maps.Copy(t.added, added)
	return s, nil
}

// columnOf returns the type of the column that the table has or will have for a field.
func (t *Table) columnOf(name string) (_ types.Kind, known bool, _ error) {
	reserved := name == TagsColumn || name == TimeColumn || name == NanosColumn
	if t.schema != nil {
		c, ok := t.schema.Column(name)
		if reserved = ok && c.Kind != schema.Regular; ok && !reserved {
			return c.Type.Kind, true, nil
		}
	}
	switch {
	case reserved:
		return 0, false, fmt.Errorf("invalid field name %q: the table %s has a key or static column of that name", name, t.name)
	case name == "" || !utf8.ValidString(name) || bytes.ContainsFunc([]byte(name), func(r rune) bool { return r < ' ' }):
		return 0, false, fmt.Errorf("invalid field name %q: it must be UTF-8 without control characters", name)
	}
	column, known := t.added[name]
	return column, known, nil
}

// typeOf is the type of a column that may not exist yet.
func (t *Table) typeOf(name string, k types.Kind) string {
	if t.schema != nil {
		if c, ok := t.schema.Column(name); ok {
			return c.Type.String()
		}
	}
	return typeName(k)
}

func (t *Table) conflict(name string, k Kind, column string) error {
	return fmt.Errorf("field type conflict: the field %q is of type %s, but its column in the table %s is %s", name, k, t.name, column)
}

// checkValues checks that a point's values fit their columns, and returns the size of its strings.
func (t *Table) checkValues(s *shape, fields []Field) (size int, err error) {
	most := int(t.w.service.exec.Guardrails().ValueSizeFail)
	for i, f := range fields {
		n, v := int64(f.Bits), math.Float64frombits(f.Bits)
		switch {
		case f.Kind == Unsigned && n < 0, s.columns[i] == types.Int && n != int64(int32(n)),
			s.columns[i] == types.Float && math.Abs(v) > math.MaxFloat32 && !math.IsInf(v, 0):
			return 0, fmt.Errorf("the value of the field %q is out of range for its column of type %s", f.Name, typeName(s.columns[i]))
		case f.Kind != Text && f.Kind != Blob:
			continue
		case f.Kind == Text && !utf8.Valid(f.Text):
			return 0, errEncoding
		case most > 0 && len(f.Text) > most:
			return 0, fmt.Errorf("the field %q has %d bytes; the guardrail column_value_size allows %d", f.Name, len(f.Text), most)
		}
		size += len(f.Text)
	}
	if size > MaxPointBytes {
		return 0, fmt.Errorf("the strings of a point have %d bytes; the limit is %d", size, MaxPointBytes)
	}
	return size, nil
}
