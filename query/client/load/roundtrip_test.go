package load

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/query/formats"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/base/testscale"
	"github.com/nodedb/nodedb/vnodes/types"
)

var roundTripSeed = flag.Uint64("seed", 1, "the seed of TestRoundTrip's first random table")

// TestRoundTrip writes random tables as unload does, and loads them: the rows are equal, and nothing is reported lost.
func TestRoundTrip(t *testing.T) {
	for _, format := range []formats.Format{formats.CSV, formats.TSV, formats.NDJSON, formats.Parquet, formats.Workbook} {
		t.Run(string(format), func(t *testing.T) {
			s := newServer(t)
			for i := range testscale.Count[uint64](15, 30, 6000) {
				g := generator{rand.New(rand.NewPCG(*roundTripSeed+i, 0)), format == formats.Workbook}
				if err := roundTrip(t, s, format, pick(g, g.table, g.table, g.table, g.table, g.articles)); err != nil {
					t.Errorf("-seed %d: %v", *roundTripSeed+i, err)
				}
			}
		})
	}
}

func roundTrip(t *testing.T, s *server, format formats.Format, table func() ([]formats.Column, [][][]byte)) error {
	columns, rows := table()
	var file bytes.Buffer
	w, err := formats.NewWriter(&file, format, columns)
	for _, row := range rows {
		if err == nil {
			err = w.Write(row)
		}
	}
	if err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	s.reset(columns)
	var rejects []error
	sum, err := Run(t.Context(), Options{Hosts: []string{s.Addr().String()}, Single: true, Table: "ks.t",
		Name: "rows." + string(format), Input: bytes.NewReader(file.Bytes()),
		Rejected: func(r Reject) { rejects = append(rejects, fmt.Errorf("%+v", r)) }})
	if err := errors.Join(err, errors.Join(rejects...)); err != nil {
		return fmt.Errorf("%v: %w", columns, err)
	}
	if sum.Rows != int64(len(rows)) || sum.Overwritten+sum.Rounded > 0 {
		return fmt.Errorf("%d rows were written: %v %q", len(rows), sum, sum.Notes)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, row := range rows {
		stored := s.mu.rows[string(types.AppendElement(nil, row[0]))]
		for i, c := range columns {
			if got := stored[c.Name].value; !bytes.Equal(got, row[i]) || (got == nil) != (row[i] == nil) {
				return fmt.Errorf("%s %s: %s came back as %s; %q", c.Name, c.Type, c.Type.AppendLiteral(nil, row[i]),
					c.Type.AppendLiteral(nil, got), sum.Notes)
			}
		}
	}
	return nil
}

// reset gives the server an empty table whose first column is the key.
func (s *server) reset(columns []formats.Column) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.table, s.kinds = nil, nil
	for _, c := range columns {
		s.table = append(s.table, wire.Column{Keyspace: "ks", Table: "t", Name: c.Name, Type: c.Type})
		s.kinds = append(s.kinds, "regular")
	}
	s.kinds[0] = "partition_key"
	clear(s.mu.rows)
}

type generator struct {
	*rand.Rand
	workbook bool // has no empty text
}

func pick[T any](g generator, from ...T) T { return from[g.IntN(len(from))] }

func (g generator) table() (columns []formats.Column, rows [][][]byte) {
	names := []string{"k", "Total", "2023", "Order ID", "a;b", "v", "é", "rows"}
	for _, i := range g.Perm(len(names))[:1+g.IntN(5)] {
		columns = append(columns, formats.Column{Name: names[i], Type: g.kind(2 * min(len(columns), 1))})
	}
	keys := map[string]bool{"": true}
	for range pick(g, 1, 2, 3, 12) {
		row := make([][]byte, len(columns))
		for i, c := range columns {
			if i == 0 || g.IntN(5) > 0 {
				row[i] = g.value(c.Type)
			}
		}
		if !keys[string(row[0])] {
			keys[string(row[0])] = true
			rows = append(rows, row)
		}
	}
	return columns, rows
}

// articles returns a table of prose. Its file is longer than the sample if random sizes have made that small.
func (g generator) articles() (columns []formats.Column, rows [][][]byte) {
	columns = []formats.Column{{Name: "id", Type: types.IntType}}
	for _, name := range []string{"body", "title", "note"}[:1+g.IntN(3)] {
		columns = append(columns, formats.Column{Name: name, Type: types.VarcharType})
	}
	length := min(formats.SampleBytes, 16<<10) * 3
	plain := pick(g, 0, g.IntN(length)) // so many bytes come before the first quote
	for size := 0; size < length; {
		row := [][]byte{types.AppendInt32(nil, int32(len(rows)))}
		for range columns[1:] {
			text := pick(g, nil, g.prose(), g.prose(), g.prose())
			if size < plain {
				text = bytes.Repeat([]byte("word"), 1+g.IntN(99))
			}
			row, size = append(row, text), size+len(text)
		}
		rows = append(rows, row)
	}
	return columns, rows
}

// prose returns paragraphs whose lines may look like rows, headers, totals or footnotes.
func (g generator) prose() (text []byte) {
	for range 1 + g.IntN(40) {
		text = append(text, pick(g, `"Well," she said, "it's late."`, `A 5" nail; a café 😀`, "id,body", "7,seven", "8\teight",
			"Total,12", "Source: the archive", "* a footnote", `""`, "Chapter 2", "So"+pick(g, trickyTexts...))...)
		text = append(text, pick(g, "", " ", "\n", "\n\n", "\r\n\r\n", "\n\n\n")...)
	}
	return text
}

func (g generator) kind(depth int) *types.Type {
	if depth > 0 {
		switch g.IntN(14) {
		case 0:
			return types.NewList(g.kind(depth-1), true)
		case 1:
			return types.NewSet(g.kind(0), true)
		case 2:
			return types.NewMap(g.kind(0), g.kind(depth-1), true)
		case 3:
			return types.NewTuple(g.kind(depth-1), g.kind(depth-1))
		case 4:
			return &types.Type{Kind: types.UDT, Keyspace: "ks", Name: "u", Frozen: true, Fields: []string{"k", "B b"},
				Elems: []*types.Type{g.kind(depth - 1), g.kind(depth - 1)}}
		case 5:
			return types.NewVector(types.FloatType, 2)
		case 6:
			return types.DurationType
		}
	}
	return pick(g, types.VarcharType, types.VarcharType, types.VarcharType, types.AsciiType, types.BigintType, types.BlobType,
		types.BooleanType, types.DecimalType, types.DoubleType, types.FloatType, types.IntType, types.TimestampType,
		types.UUIDType, types.VarintType, types.TimeuuidType, types.InetType, types.DateType, types.TimeType,
		types.SmallintType, types.TinyintType)
}

func (g generator) value(t *types.Type) []byte {
	if len(t.Elems) == 0 {
		return g.scalar(t)
	}
	v := []byte{}
	switch t.Kind {
	case types.Vector:
		return append(g.scalar(t.Elems[0]), g.scalar(t.Elems[0])...)
	case types.Tuple, types.UDT:
		for _, e := range t.Elems {
			v = types.AppendElement(v, pick(g, nil, g.value(e), g.value(e)))
		}
	default:
		n := g.IntN(4)
		v = types.AppendInt32(v, int32(n))
		for i := range n * len(t.Elems) {
			v = types.AppendElement(v, g.value(t.Elems[i%len(t.Elems)]))
		}
	}
	return t.Canonical(v)
}

// trickyTexts look like something else to a reader that guesses.
var trickyTexts = []string{"", " ", "NA", "NULL", "null", "NaN", `\N`, "Total", "k", "v", "-", "---", "sep=;", "#", `C:\new`,
	`a\"`, `\`, "True", "a, b", "x\r\ny", "\n\n", "\t", "1,5", "007", "12", `"`, "'", "'a'", "=1+1", "01/02/2024", "kg",
	"2024-01-01 00:00:00.000+0000", `{"k": 1}`, "[1]", "0x00", "_x000D_", "a|b", "\x00", "\x000x41"}

func (g generator) scalar(t *types.Type) []byte {
	n := pick(g, 0, 1, -1, 2024, math.MaxInt64, math.MinInt64, g.Int64()>>g.IntN(63), -g.Int64()>>g.IntN(63))
	real := pick(g, 0.1, 1.25, 1250, 1e21, math.NaN(), math.Inf(-1), math.Copysign(0, -1), float64(n), g.NormFloat64())
	var text string
	switch t.Kind {
	case types.Varchar, types.Ascii:
		text = pick(g, trickyTexts...) + pick(g, "", "", "", pick(g, trickyTexts...))
		if t.Kind == types.Varchar && g.IntN(8) == 0 || g.workbook && text == "" {
			text += map[bool]string{true: "é😀", false: "e"}[t.Kind == types.Varchar]
		}
	case types.Blob:
		return []byte(pick(g, trickyTexts...))
	case types.Bigint:
		return types.AppendInt64(nil, n)
	case types.Int, types.Smallint, types.Tinyint:
		return types.AppendInt64(nil, n)[map[types.Kind]int{types.Int: 4, types.Smallint: 6, types.Tinyint: 7}[t.Kind]:]
	case types.Timestamp:
		return types.AppendInt64(nil, pick(g, n>>12, g.Int64N(4e12), 86_399_999))
	case types.Date:
		return types.AppendUint32(nil, pick(g, g.Uint32(), 1<<31+g.Uint32N(60_000)-30_000))
	case types.Time:
		return types.AppendInt64(nil, pick(g, 0, 86_399_999_000_000, g.Int64N(86_400e9)))
	case types.Double, types.Float:
		text = strings.Replace(fmt.Sprint(real), "Inf", "Infinity", 1)
	case types.Varint:
		text = fmt.Sprint(n) + pick(g, "", "000000000000000000001")
	case types.Decimal:
		text = fmt.Sprint(n) + pick(g, "", ".50", ".250", "e30", "e-30")
	case types.Boolean:
		text = pick(g, "true", "false")
	case types.Inet:
		text = pick(g, "10.0.0.1", "::1", "2001:db8::7")
	case types.Duration:
		text = pick(g, "1y2mo3d4h", "-5ns", "0s", "90m")
	default:
		text = fmt.Sprintf("%08x-4f0c-1b52-9c0b-0a8b7f8f7d7e", g.Uint32())
	}
	v, err := t.ParseText(text)
	if err != nil {
		panic(err)
	}
	return v
}
