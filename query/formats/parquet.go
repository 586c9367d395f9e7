package formats

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/formats/parquet"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/types"
)

// An uploaded Parquet file may have MaxRowsPerByte rows for each of its bytes, or FreeRows. Run-length encoding lets a
// hundred bytes declare billions of rows, and each row costs the node time and, in a new table, disk space.
const (
	MaxRowsPerByte = 1000
	FreeRows       = 10_000_000
)

// openParquet reads the names of the columns.
func (f *File) openParquet() error {
	r, err := f.ParquetRows()
	if err != nil {
		return err
	}
	defer r.Close()
	size, uploaded := f.input.parquet.Size(), budget.From(f.o.Context) != nil
	if uploaded && r.Rows > max(FreeRows, MaxRowsPerByte*size) {
		return fmt.Errorf("%w: the Parquet file declares %d rows in %d bytes, and an upload may have %d rows for each byte; "+
			"load it with nodedb load, or write it with smaller row groups", ErrInput, r.Rows, size, MaxRowsPerByte)
	}
	f.Format, f.whole = Parquet, true
	for _, c := range r.Columns {
		f.Names = append(f.Names, c.Name)
	}
	return nil
}

// ParquetRows reads a Parquet file from its first row. Closing the input closes the reader too.
func (f *File) ParquetRows() (*parquet.Reader, error) {
	r, err := parquet.Open(f.typedContext(), f.input.parquet, f.input.parquet.Size())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInput, err)
	}
	f.input.closes = append(f.input.closes, func() error {
		r.Close()
		return nil
	})
	for _, c := range r.Columns {
		nameFields(c.Type)
	}
	return r, nil
}

// nameFields gives each field of a struct a name of its own, as a user type requires.
func nameFields(t *types.Type) {
	if t.Kind == types.UDT {
		t.Fields = DistinctNames(t.Fields)
	}
	for _, e := range t.Elems {
		nameFields(e)
	}
}

// parquet takes the types from the schema. The values only tell which columns could be the key, and which have
// collections with nulls: CQL has none, so such a column becomes JSON text.
func (s *Survey) parquet(f *File) error {
	r, err := f.ParquetRows()
	if err != nil {
		return err
	}
	defer r.Close()
	var written map[string]string
	_ = json.Unmarshal([]byte(r.CQLTypes), &written) // other programs' files have none
	s.Columns = guesses(f.Names, &s.room, Given{})
	for i, g := range s.Columns {
		from := r.Columns[i]
		g.might, g.declared = 0, tableType(from.Name, from.Type)
		if t, err := types.Parse(written[from.Name], noUserTypes); err == nil && writtenAs(t, from.Type) {
			g.declared = t
		}
		g.Unique = len(from.Type.Elems) == 0 && !slices.Contains(measures, g.declared.Kind)
	}
	for {
		values, err := r.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return fmt.Errorf("row %d: %w", s.Rows+1, err)
		}
		s.Rows++
		for i, v := range values {
			g, from := s.Columns[i], r.Columns[i].Type
			if !g.declared.IsText() && hasNullElement(from, v) {
				f.note("%s is stored as JSON text: in row %d a list or map has a null, which CQL can't store", g.Name, s.Rows)
				g.declared = types.VarcharType
			}
			g.stored(from, v)
		}
	}
}

// measures are the types that aren't proposed as a key.
var measures = []types.Kind{types.Float, types.Double, types.Decimal, types.Duration}

func noUserTypes(_, _ string) (*types.Type, error) { return nil, types.ErrType }

// stored looks at a value of a column whose type is declared.
func (g *Guess) stored(from *types.Type, v []byte) {
	if v == nil {
		g.nulls++
		return
	}
	g.values++
	if g.Unique && from == parquet.Instant {
		v = types.AppendTimestamp(nil, parquet.DecodeInstant(v))
	}
	if g.Unique {
		g.once(string(v))
	}
}

func hasNullElement(t *types.Type, v []byte) bool {
	if len(t.Elems) == 0 {
		return false
	}
	for it := t.Elements(v); it.Next(); {
		if it.Value() == nil && t.IsCollection() || hasNullElement(it.Type(), it.Value()) {
			return true
		}
	}
	return false
}

// tableType returns the type of a new table's column for a Parquet column.
func tableType(name string, from *types.Type) *types.Type {
	t := frozenType(name, from)
	if t.IsCollection() {
		t.Frozen = false
	}
	return t
}

// frozenType makes user types of structs. The name of each ends in a hash of its fields, so a type that the keyspace
// already has under that name is the same type.
func frozenType(name string, from *types.Type) *types.Type {
	if from == parquet.Instant {
		return types.TimestampType
	}
	if len(from.Elems) == 0 {
		return from
	}
	t := &types.Type{Kind: from.Kind, Frozen: true, Fields: from.Fields}
	for i, e := range from.Elems {
		inner := name
		if from.Kind == types.UDT {
			inner = from.Fields[i]
		}
		t.Elems = append(t.Elems, frozenType(inner, e))
	}
	if t.Kind == types.UDT {
		plain := strings.Map(func(r rune) rune {
			if r >= 'a' && r <= 'z' || r == '_' {
				return r
			}
			return -1
		}, strings.ToLower(name))
		t.Name = strings.TrimLeft(fmt.Sprintf("%.30s_t%08x", plain, uint32(xxhash.Sum64String(FieldList(t)))), "_")
	}
	return t
}

// FieldList writes the fields of a user type as CREATE TYPE lists them.
func FieldList(t *types.Type) string {
	fields := make([]string, len(t.Fields))
	for i, name := range t.Fields {
		fields[i] = types.QuoteName(name) + " " + t.Elems[i].String()
	}
	return strings.Join(fields, ", ")
}

// isEncryptedParquet tells a file that begins with PARE from a text that does, such as PARENT_ID.
func isEncryptedParquet(r *bufio.Reader) bool {
	head, _ := r.Peek(8) // a page's length follows, which is less than 16 MiB
	return len(head) == 8 && head[7] == 0
}
