package exec

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/cespare/xxhash/v2"

	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// pageState is where a SELECT goes on. Its bytes are opaque to clients and good on any node:
//
//	| version u8 = 1 | statement u64 | flags u8 | left uvarint | emitted uvarint | [as of i64] | [since i64] | [mark u32] | position | checksum u32 |
//
//	statement  hash of the text, its keyspace and the bound values
//	flags      bit 0: the position's partition has shown live rows already; bit 1: there is a LIMIT; bit 2: as of; bit 3: since; bit 4: mark
//	left       rows that LIMIT still allows; without one, which table it is (tableMark)
//	emitted    rows of the position's partition given so far, for PER PARTITION LIMIT
//	as of      the time of AS OF SYSTEM TIME, which may be relative to the first page
//	since      the start of FOR SYSTEM_TIME's period, which ends at as of. Without as of, it is a columnsMark
//	mark       plan.Select.Mark: which table and columns the statement's names meant
//	checksum   CRC-32C of all before it
const pageVersion = 1

const (
	pageSawRow = 1 << iota
	pageLimited
	pageAsOf
	pageSince
	pageMarked
)

// MaxPageState bounds a page state's bytes: a position has a partition key and a clustering key of at most 64 KiB each,
// which escaping may double.
const MaxPageState = 400 << 10

type pageState struct {
	statement uint64
	sawRow    bool
	left      int    // -1: no limit
	table     uint32 // tableMark, where there is no limit
	mark      uint32 // 0: none
	columns   columnsMark
	emitted   int
	past      plan.Period
	position  row.Position
}

// columnsMark identifies the columns of a page for a client with Params.FixedColumns. 0 means none.
//
//	| number of values in a row, u32 | hash of the names, u32 |
type columnsMark uint64

func columnsMarkOf(columns []plan.ColumnSpec) columnsMark {
	var names []byte
	values := 0
	for _, c := range columns {
		names = append(append(names, c.Name...), 0)
		if c.Type.Kind == types.Tuple { // gocql returns each element as a value
			values += len(c.Type.Elems)
		} else {
			values++
		}
	}
	return columnsMark(values)<<32 | columnsMark(crc32.Checksum(names, castagnoli))
}

// shiftsTo reports whether the next page has as many values in a row, but of other columns. gocql's SliceMap and MapScan
// would return them under the earlier names. The driver itself refuses another number of values.
func (m columnsMark) shiftsTo(next columnsMark) bool { return m>>32 == next>>32 && m != next }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (s *pageState) append(dst []byte) []byte {
	from := len(dst)
	dst = binary.BigEndian.AppendUint64(append(dst, pageVersion), s.statement)
	var flags byte
	if s.sawRow {
		flags |= pageSawRow
	}
	if s.left >= 0 {
		flags |= pageLimited
	}
	if s.past.To != 0 {
		flags |= pageAsOf
	}
	since := s.past.From
	if s.past.To == 0 {
		since = int64(s.columns)
	}
	if since != 0 {
		flags |= pageSince
	}
	if s.mark != 0 {
		flags |= pageMarked
	}
	dst = append(dst, flags)
	left := uint64(s.table)
	if s.left >= 0 {
		left = uint64(s.left)
	}
	dst = binary.AppendUvarint(dst, left)
	dst = binary.AppendUvarint(dst, uint64(s.emitted))
	for _, at := range [...]int64{s.past.To, since} {
		if at != 0 {
			dst = binary.BigEndian.AppendUint64(dst, uint64(at))
		}
	}
	if s.mark != 0 {
		dst = binary.BigEndian.AppendUint32(dst, s.mark)
	}
	dst = s.position.Append(dst)
	return binary.BigEndian.AppendUint32(dst, crc32.Checksum(dst[from:], castagnoli))
}

// ErrColumnsChanged refuses the next page of a statement in which a name now means another table or column.
var ErrColumnsChanged = wire.Errorf(wire.CodeInvalid, "the table's columns changed while its rows were read, so the "+
	"result is incomplete: run the query again")

func badState(why string) error {
	return wire.Errorf(wire.CodeInvalid, "Invalid value for the paging state: %s. Send the previous page's paging state "+
		"unchanged, or omit it to start over", why)
}

// decodePageState reads a state, whose position aliases b. Whether it is good for a statement is another question: see goesOn.
func decodePageState(b []byte) (*pageState, error) {
	if len(b) < 14 || len(b) > MaxPageState {
		return nil, badState("its length is wrong")
	}
	body, sum := b[:len(b)-4], binary.BigEndian.Uint32(b[len(b)-4:])
	if crc32.Checksum(body, castagnoli) != sum {
		return nil, badState("its bytes are damaged")
	}
	if body[0] != pageVersion {
		return nil, badState("it was created by a different version of nodedb")
	}
	s := &pageState{statement: binary.BigEndian.Uint64(body[1:]), left: -1}
	flags, rest := body[9], body[10:]
	left, n := binary.Uvarint(rest)
	if flags >= 2*pageMarked || n <= 0 || left > 1<<31 {
		return nil, badState("its bytes are damaged")
	}
	emitted, m := binary.Uvarint(rest[n:])
	if m <= 0 || emitted > 1<<62 {
		return nil, badState("its bytes are damaged")
	}
	s.sawRow, s.emitted = flags&pageSawRow != 0, int(emitted)
	if flags&pageLimited != 0 {
		s.left = int(left)
	} else {
		s.table = uint32(left)
	}
	if rest = rest[n+m:]; flags&pageAsOf != 0 && len(rest) >= 8 {
		s.past.To, rest = int64(binary.BigEndian.Uint64(rest)), rest[8:]
	}
	if flags&pageSince != 0 && len(rest) >= 8 {
		s.past.From, rest = int64(binary.BigEndian.Uint64(rest)), rest[8:]
	}
	if s.past.To == 0 {
		s.columns, s.past.From = columnsMark(s.past.From), 0
	}
	if flags&pageMarked != 0 && len(rest) >= 4 {
		s.mark, rest = binary.BigEndian.Uint32(rest), rest[4:]
	}
	var err error
	if s.position, rest, err = row.DecodePosition(rest); err != nil || len(rest) > 0 {
		return nil, badState("its bytes are damaged")
	}
	return s, nil
}

// tableMark tells tables apart in page states, in 31 bits; never 0.
func tableMark(t *schema.Table) uint32 { return uint32(xxhash.Sum64(t.ID[:])>>33) | 1 }

// goesOn reports whether a statement can go on where a page state says. Without a LIMIT it need not be the statement that the state was given for: any place
// of the table is one in all of its partitions, and one in a list of them where the list has it (see walk.remaining). Programs change what they select
// between pages, or only a comment.
func (r *request) goesOn(sel *plan.Select, s *pageState) bool {
	if s.left < 0 && !sel.Table.Virtual && len(sel.Where.Tokens) == 0 && s.table == tableMark(sel.Table) {
		return true
	}
	return r.owns(s.statement)
}

// owns reports whether a page state's hash is this statement's. One whose names are all full is the same in every keyspace: after USE, and for clients of
// other keyspaces, with whom it shares its plan.
func (r *request) owns(hash uint64) bool {
	if statementHash(r.plan.Hash, &r.env) == hash {
		return true
	}
	if !r.plan.Qualified {
		return false
	}
	if statementHash(r.plan.HashIn(""), &r.env) == hash {
		return true
	}
	cost, left := len(r.plan.Text), maxHashed
	for _, v := range r.env.Values {
		cost += len(v)
	}
	for name := range r.x.Catalog().Keyspaces {
		if left -= cost; left < 0 {
			break
		}
		if statementHash(r.plan.HashIn(name), &r.env) == hash {
			return true
		}
	}
	return false
}

// maxHashed bounds what is hashed to find the keyspace in which a page was asked for, in bytes: a few milliseconds.
const maxHashed = 32 << 20

// statementHash ties page states to a statement, by the hash of its text, and to its values.
func statementHash(text uint64, env *plan.Env) uint64 {
	if len(env.Values) == 0 {
		return text
	}
	d := xxhash.New()
	var b []byte
	b = binary.BigEndian.AppendUint64(b, text)
	for i, v := range env.Values {
		n := int64(len(v))
		if v == nil {
			n = -1
		}
		if env.Unset != nil && env.Unset[i] {
			n = -2
		}
		b = binary.BigEndian.AppendUint64(b, uint64(n))
		b = append(b, v...)
	}
	_, _ = d.Write(b) // a digest takes everything
	return d.Sum64()
}
