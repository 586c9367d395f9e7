package schema

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/dberr"
	"github.com/nodedb/nodedb/vnodes/types"
)

// OptionOrdered is the table option that keeps partitions in key order. Its value is a boolean, or {'shards': N}.
const OptionOrdered = "ordered"

// Limits of an ordered table. They are part of the state machine.
const (
	MaxShards = 256
	MaxSpans  = 4096
)

// Ordered describes a table whose partitions are stored in the order of their keys (vnodes/ORDERED.md). It is
// immutable, and its field names are stored.
//
// Its partition keys are encoded as ascending clustering keys are, so their bytes sort as their values do. The token is
// the beginning of that encoding. Both formats are permanent:
//
//	key                 | for each column: types.AppendKey |
//	token, one shard    | bytes 1 to 8 of the key, padded with zeros |           as uint64 BE, sign bit flipped
//	token, N shards     | shard × 256 / N, u8 | bytes 1 to 7 of the key |
//
// Byte 0 of a key only says whether its first value is empty. If it is, the key's part of the token is zero. The shard
// is the key's Murmur3 token, unsigned, modulo N. MinToken is replaced by the token after it.
type Ordered struct {
	Shards int // 1 unless a hash spreads the keys
	Spans  vnodes.Spans
}

// valueMarker begins the encoding of every value but the empty one.
const valueMarker = 0x20

// Token returns the token of a serialized partition key.
func (t *Table) Token(key []byte) vnodes.Token {
	if t.Ordered == nil {
		return vnodes.PartitionToken(key)
	}
	return t.Ordered.token(key)
}

func (o *Ordered) token(key []byte) vnodes.Token {
	if o.Shards == 1 {
		return o.TokenIn(0, key)
	}
	return o.TokenIn(int(uint64(vnodes.PartitionToken(key))%uint64(o.Shards)), key)
}

// TokenIn returns the token that a key would have in a shard. The key may be any bytes, such as the bound of a range:
// a greater key never has a smaller token.
func (o *Ordered) TokenIn(shard int, key []byte) vnodes.Token {
	var prefix uint64
	switch {
	case len(key) == 0 || key[0] < valueMarker:
	case key[0] > valueMarker:
		prefix = math.MaxUint64
	default:
		var padded [8]byte
		copy(padded[:], key[1:])
		prefix = binary.BigEndian.Uint64(padded[:])
	}
	if o.Shards > 1 {
		prefix = uint64(shard*256/o.Shards)<<56 | prefix>>8
	}
	return max(vnodes.Token(prefix^1<<63), vnodes.MinToken+1)
}

// ShardOf returns the shard that has a token.
func (o *Ordered) ShardOf(t vnodes.Token) int {
	return int((((uint64(t)^1<<63)>>56+1)*uint64(o.Shards) - 1) / 256)
}

// MayEndAt reports whether a span may end at a boundary. Scans rely on it that tokens and keys have the same order.
func (o *Ordered) MayEndAt(b vnodes.Boundary) bool {
	return b.Key == "" || len(b.Key) <= vnodes.MaxSpanKey && o.TokenIn(o.ShardOf(b.Token), []byte(b.Key)) == b.Token
}

// appendOrderedKey is AppendPartitionKey for an ordered table.
func (t *Table) appendOrderedKey(dst []byte, values [][]byte) ([]byte, error) {
	from, size := len(dst), 0
	for _, v := range values {
		size += len(v) + 3
	}
	dst = slices.Grow(dst, min(size, MaxKey))
	for i, v := range values {
		c := t.PartitionKey[i]
		switch {
		case v == nil:
			return nil, dberr.With(dberr.NullValue, invalid("Invalid null value in condition for column %s", c.Name))
		case len(v) > MaxKey:
			return nil, tooLong(len(v))
		case len(v) == 0 && len(values) == 1 && !t.AllowsEmptyKey():
			return nil, invalid("Key may not be empty: column %s", c.Name)
		}
		var err error
		if dst, err = c.Type.AppendKey(dst, v, false); err != nil {
			return nil, invalid("Invalid value for column %s: %v", c.Name, err)
		}
	}
	if n := len(dst) - from; n > MaxKey {
		return nil, tooLong(n)
	}
	return dst, nil
}

// splitOrderedKey is SplitPartitionKey for an ordered table.
func (t *Table) splitOrderedKey(dst [][]byte, key []byte) ([][]byte, error) {
	var arena []byte
	rest := key
	for _, c := range t.PartitionKey {
		var value []byte
		var err error
		if value, arena, rest, err = c.Type.DecodeKeyInto(arena, rest, false); err != nil {
			return nil, t.badKey(key)
		}
		dst = append(dst, value)
	}
	if len(rest) > 0 {
		return nil, t.badKey(key)
	}
	return dst, nil
}

func readOrdered(name, value string) (string, error) {
	if !isMapText(value) {
		return readBool(name, value)
	}
	m, err := decodeMap(name, value)
	if err != nil {
		return "", err
	}
	if unknown := keysBut(m, "shards"); unknown != nil || len(m) == 0 {
		return "", badOption("Invalid value for the option ordered: expected true, false or {'shards': N}")
	}
	if m["shards"], err = readInt(1, MaxShards)("the shards of an ordered table", m["shards"]); err != nil {
		return "", err
	}
	if m["shards"] == "1" {
		return "true", nil
	}
	return encodeMap(m)
}

// shardsOf reads what readOrdered has returned. It returns 0 for a table that is not ordered.
func shardsOf(o *TableOptions) int {
	value := o.Extra[OptionOrdered]
	if value == "" {
		return 0
	}
	var m map[string]string
	if json.Unmarshal([]byte(value), &m) != nil {
		return 1
	}
	shards, _ := strconv.Atoi(m["shards"]) // it was checked
	return shards
}

// createOrdered gives a new ordered table a span for each shard. Their positions are spread evenly over the ring, from
// a point that differs between tables.
func (t tableBuilder) createOrdered() {
	shards := shardsOf(&t.Options)
	if shards == 0 {
		return
	}
	t.Ordered = &Ordered{Shards: shards}
	at := vnodes.PartitionToken(t.ID[:])
	for shard := range shards {
		end := vnodes.MaxToken
		if shard+1 < shards {
			end = t.Ordered.TokenIn(shard+1, nil) - 1
		}
		t.Ordered.Spans = append(t.Ordered.Spans, vnodes.Span{End: end, At: at, To: at})
		at += vnodes.Token(math.MaxUint64 / uint64(shards))
	}
}

// checkOrdered is what has to hold after CREATE TABLE and after ALTER TABLE.
func (t tableBuilder) checkOrdered() error {
	const option = "WITH " + OptionOrdered
	shards := 0
	if t.Ordered != nil {
		shards = t.Ordered.Shards
	}
	switch {
	case shards != shardsOf(&t.Options):
		return about(option, badOption("The ordered option can be set only in CREATE TABLE: "+
			"create a new table and fill it with INSERT INTO … SELECT"))
	case shards == 0:
		return nil
	}
	for _, c := range t.PartitionKey {
		if !ordersExactly(c.Type) {
			return about(c.Name, invalid("The partition key of an ordered table cannot have column %s of type %s: "+
				"use text, blob, an integer, boolean, date, time, timestamp, UUID or inet type", c.Name, c.Type))
		}
	}
	return nil
}

// ordersExactly reports whether a value comes back from its key encoding as it was written. 1.0 and 1.00 would not.
func ordersExactly(t *types.Type) bool {
	return len(t.Elems) == 0 && t.Kind != types.Decimal && t.Kind != types.Float && t.Kind != types.Double
}

func (c *Change) checkOrderedView() error {
	if _, sets := c.Options[OptionOrdered]; sets && (c.Op == CreateView || c.Op == AlterView) {
		return badOption("A materialized view cannot be ordered")
	}
	return nil
}

func (r *reader) ordered(t *Table, o *Ordered) {
	t.Ordered = o
	if o != nil && (o.Shards < 1 || o.Shards > MaxShards || o.Shards != shardsOf(&t.Options) || !o.Spans.Valid()) {
		r.fail("spans of " + t.Name)
	}
}

// OrderedTables returns the ordered tables, by keyspace and name.
func (c *Catalog) OrderedTables() []*Table { return c.Having(WithSpans) }

// SpanChange begins or cancels moves of an ordered table's spans. It is the only content of its AlterTable, which the
// metadata log applies as a change of the ring. The field names are stored.
type SpanChange struct {
	Table  [16]byte // the table's id
	Ring   uint64   // the epoch of the ring for which the moves were chosen; under another ring they are refused. 0: any
	Moves  []SpanMove
	Split  []vnodes.Boundary `msgpack:",omitempty"` // where further spans end; they are spread over the ring
	Cancel bool              // all spans stay where they are, in the place of Moves
}

// SpanMove sends a range to a position of the ring.
type SpanMove struct {
	Range vnodes.Range
	To    vnodes.Token
}

const badSpanEnd = "A span can end only at a key that has its token, and at most %d bytes"

// MoveSpans returns the catalog after a change with More.Spans. The table keeps its epoch, because statements do not
// depend on its spans.
func (c *Catalog) MoveSpans(ch *Change, epoch uint64) (*Catalog, error) {
	change := ch.More.Spans
	t, ok := c.Table(ch.Keyspace, ch.Name)
	if !ok || t.ID != change.Table || t.Ordered == nil {
		return nil, missing("Ordered table '%s' doesn't exist", c.NameOf(ch.Keyspace, ch.Name))
	}
	spans := t.Ordered.Spans
	for _, m := range change.Moves {
		if r := m.Range; r.Start >= r.End || !r.Lower().Less(r.Upper()) {
			return nil, invalid("The range (%s, %s] is empty", r.Lower(), r.Upper())
		} else if !t.Ordered.MayEndAt(r.Lower()) || !t.Ordered.MayEndAt(r.Upper()) {
			return nil, invalid(badSpanEnd, vnodes.MaxSpanKey)
		}
		if spans = spans.Move(m.Range, m.To); len(spans) > 2*MaxSpans {
			break
		}
	}
	if i := slices.IndexFunc(change.Split, func(b vnodes.Boundary) bool { return !t.Ordered.MayEndAt(b) }); i >= 0 {
		return nil, invalid(badSpanEnd, vnodes.MaxSpanKey)
	}
	cuts := slices.Compact(slices.SortedFunc(slices.Values(change.Split), vnodes.Boundary.Compare))
	at := vnodes.PartitionToken(binary.BigEndian.AppendUint64(t.ID[:len(t.ID):len(t.ID)], epoch))
	spans = spans.Split(cuts, func() vnodes.Token {
		at += vnodes.Token(math.MaxUint64 / uint64(len(cuts)))
		return at
	})
	if change.Cancel {
		spans = spans.Cancelled()
	}
	if len(spans) > 2*MaxSpans || len(spans.Settled()) > MaxSpans {
		return nil, invalid("Table '%s' would have more than %d spans, which is the limit", t.FullName(), MaxSpans)
	}
	return c.withSpans(map[*Table]vnodes.Spans{t: spans}, epoch), nil
}

// SpansMoving reports whether a span of any table is moving.
func (c *Catalog) SpansMoving() bool { return c.sealed && c.summary.movingSpans > 0 }

// SpansSettled returns the catalog in which all spans have reached their positions.
func (c *Catalog) SpansSettled(epoch uint64) *Catalog {
	if !c.SpansMoving() {
		return c
	}
	settled := map[*Table]vnodes.Spans{}
	for _, t := range c.OrderedTables() {
		settled[t] = t.Ordered.Spans.Settled()
	}
	return c.withSpans(settled, epoch)
}

func (c *Catalog) withSpans(spans map[*Table]vnodes.Spans, epoch uint64) *Catalog {
	next := c.successor(epoch)
	for t, list := range spans {
		k, changed := *next.Keyspaces[t.Keyspace], *t
		changed.Ordered = &Ordered{Shards: t.Ordered.Shards, Spans: list}
		k.put(&changed)
		next.Keyspaces[k.Name] = &k
	}
	next.seal()
	return next
}
