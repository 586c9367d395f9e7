package ingest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// The key columns of the tables that are created.
const (
	TagsColumn  = "tags"
	TimeColumn  = "time"
	NanosColumn = schema.NanosColumn
)

// layout says how tags and times become the key of a table.
type layout struct {
	// named has a name for each column of the partition key: that of a tag, or "" for the map of all other tags.
	named []string
	tick  time.Duration
	nanos bool // the table has NanosColumn
	desc  [2]bool
}

// newLayout is that of a table that will be created for times in a unit.
func newLayout(unit time.Duration) layout {
	return layout{named: []string{""}, tick: time.Millisecond, nanos: unit < time.Millisecond}
}

// layoutOf returns the layout of an existing table, or why it cannot take points.
func layoutOf(t *schema.Table) (layout, error) {
	unfit := func(why string, args ...any) (layout, error) {
		return layout{}, invalid("table %s cannot take these points: %s", t.FullName(), fmt.Sprintf(why, args...))
	}
	switch {
	case t.Series == nil || t.IsLog():
		return unfit("it was not created with a primary key and WITH series = {…}")
	case t.Clustering[0].Type.Kind == types.Timeuuid:
		return unfit("its time must be a timestamp or a bigint")
	}
	l := layout{tick: t.Series.Unit, nanos: len(t.Clustering) > 1}
	if last := t.Clustering[len(t.Clustering)-1]; l.nanos && (len(t.Clustering) > 2 || last.Name != NanosColumn ||
		last.Type.Kind != types.Int || l.tick != time.Millisecond) {
		return unfit("only %s int may follow its timestamp in the primary key", NanosColumn)
	}
	for i, c := range t.Clustering {
		l.desc[i] = c.Desc
	}
	for _, c := range t.PartitionKey {
		switch {
		case c.Type.Kind == types.Varchar:
			l.named = append(l.named, c.Name)
		case isTextMap(c.Type) && !slices.Contains(l.named, ""):
			l.named = append(l.named, "")
		default:
			return unfit("its key column %s is neither text nor the only map of text to text", c.Name)
		}
	}
	for _, c := range t.Columns {
		if _, modifiers, _ := c.TypeName(); len(c.Checks) > 0 || c.Default != "" || len(modifiers) > 0 {
			return unfit("its column %s has a CHECK, NOT NULL, DEFAULT or length, which only statements apply", c.Name)
		}
	}
	return l, nil
}

func isTextMap(t *types.Type) bool {
	return t.Kind == types.Map && t.Elems[0].Kind == types.Varchar && t.Elems[1].Kind == types.Varchar
}

func (l *layout) equal(o *layout) bool {
	return slices.Equal(l.named, o.named) && l.tick == o.tick && l.nanos == o.nanos && l.desc == o.desc
}

// appendKey appends the partition key of sorted tags, in the form of schema.Table.AppendPartitionKey.
func (l *layout) appendKey(dst []byte, tags []Tag) ([]byte, error) {
	if len(l.named) == 1 && l.named[0] == "" {
		return appendMap(dst, tags), nil
	}
	others := slices.DeleteFunc(slices.Clone(tags), func(t Tag) bool { return slices.Contains(l.named, string(t.Name)) })
	if len(others) > 0 && !slices.Contains(l.named, "") {
		return dst, fmt.Errorf("the table's partition key has no column for the tag %q", others[0].Name)
	}
	for _, name := range l.named {
		var value []byte
		if name == "" {
			value = appendMap(nil, others)
		} else if i := slices.IndexFunc(tags, func(t Tag) bool { return string(t.Name) == name }); i >= 0 {
			value = tags[i].Value
		}
		if len(value) == 0 {
			return dst, fmt.Errorf("the tag %q is missing, which is part of the table's partition key", name)
		}
		if len(l.named) == 1 {
			return append(dst, value...), nil
		}
		dst = append(append(binary.BigEndian.AppendUint16(dst, uint16(len(value))), value...), 0)
	}
	return dst, nil
}

// appendMap appends sorted tags as CQL encodes a map.
func appendMap(dst []byte, tags []Tag) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(tags)))
	for _, t := range tags {
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(t.Name))), t.Name...)
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(t.Value))), t.Value...)
	}
	return dst
}

func compareTags(a, b Tag) int { return bytes.Compare(a.Name, b.Name) }

// instant is a point's time as its table has it.
type instant struct {
	tick  int64
	nanos int32
}

func (a instant) before(b instant) bool {
	return a.tick < b.tick || a.tick == b.tick && a.nanos < b.nanos
}

// instantOf converts a time, and saturates. It reports false if the table is less precise than the time.
func (l *layout) instantOf(t int64, unit time.Duration) (at instant, exact bool) {
	if unit >= l.tick {
		factor := int64(unit / l.tick)
		return instant{tick: min(max(t, math.MinInt64/factor), math.MaxInt64/factor) * factor}, true
	}
	divisor := int64(l.tick / unit)
	tick, rest := t/divisor, t%divisor
	if rest < 0 {
		tick, rest = tick-1, rest+divisor
	}
	return instant{tick, int32(rest * int64(unit))}, l.nanos || rest == 0
}

// appendClustering appends what schema.Table.AppendClustering would.
func (l *layout) appendClustering(dst []byte, at instant) []byte {
	const hasValue = 0x20
	mask := flip(l.desc[0])
	dst = binary.BigEndian.AppendUint64(append(dst, hasValue^byte(mask)), uint64(at.tick)^1<<63^mask)
	if l.nanos {
		mask = flip(l.desc[1])
		dst = binary.BigEndian.AppendUint32(append(dst, hasValue^byte(mask)), uint32(at.nanos)^1<<31^uint32(mask))
	}
	return dst
}

func flip(desc bool) uint64 {
	if desc {
		return math.MaxUint64
	}
	return 0
}

// columnTypes are the types of the columns that are created for each Kind.
var columnTypes = [...]types.Kind{Float: types.Double, Integer: types.Bigint, Unsigned: types.Bigint, Text: types.Varchar,
	Boolean: types.Boolean, Blob: types.Blob}

// typeName is the name of a type that has no parameters.
func typeName(k types.Kind) string { return (&types.Type{Kind: k}).String() }

// fits reports whether a column takes fields of a kind. As in InfluxDB, integers and floats don't mix.
func fits(k Kind, column types.Kind) bool {
	return column == columnTypes[k] || k == Float && column == types.Float || columnTypes[k] == types.Bigint && column == types.Int
}
