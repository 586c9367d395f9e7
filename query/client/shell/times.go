package shell

import (
	"slices"

	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/types"
)

// withTimes is a formatter that shows a database's timestamps as times, where CQL returns microseconds.
type withTimes struct {
	formatter
	kinds   []byte // see wire.PayloadTimes
	columns []wire.Column
}

func (f *withTimes) begin(columns []wire.Column) {
	f.columns = columns
	shown := slices.Clone(columns)
	for i, c := range columns {
		switch {
		case f.kinds[i] == 0:
		case c.Type.Kind == types.List:
			shown[i].Type = types.NewList(types.VarcharType, true)
		default:
			shown[i].Type = types.VarcharType
		}
	}
	f.formatter.begin(shown)
}

func (f *withTimes) row(values [][]byte) {
	values = slices.Clone(values)
	for i, v := range values {
		switch t := f.columns[i].Type; {
		case f.kinds[i] == 0, len(v) == 0:
		case t.Kind == types.List:
			values[i] = timeTexts(v, f.kinds[i])
		default:
			values[i] = timeText(v, f.kinds[i])
		}
	}
	f.formatter.row(values)
}

func timeText(micros []byte, kind byte) []byte {
	switch {
	case len(micros) != 8:
		return micros
	case kind == wire.TimeWithoutZone:
		return types.AppendMicros(nil, types.Int64(micros), "")
	}
	return types.AppendMicros(nil, types.Int64(micros), "+0000")
}

// timeTexts converts a list.
func timeTexts(list []byte, kind byte) []byte {
	d := wire.NewDecoder(list)
	count := d.Int()
	texts := types.AppendInt32(nil, count)
	for ; count > 0 && d.Err() == nil; count-- {
		texts = wire.AppendBytes(texts, timeText(d.Bytes(), kind))
	}
	return texts
}
