package changefeed

import (
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strconv"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/query/cql/plan"
	"github.com/nodedb/nodedb/vnodes/row"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// Event documents a line of the stream, in Debezium's envelope. The encoder writes it by hand.
type Event struct {
	Op        string              `json:"op" enum:"c,u,d,t,r" doc:"c: INSERT, u: UPDATE, d: DELETE, t: TRUNCATE, r: a row of the snapshot"`
	Scope     string              `json:"scope" enum:"row,static,range,partition,table"`
	Key       map[string]any      `json:"key" doc:"the primary key; only the partition key unless the scope is row"`
	Before    map[string]any      `json:"before" doc:"the key of what was deleted, else null; with whole_rows, the row before the change"`
	After     map[string]any      `json:"after" doc:"the key and the written columns, where null is a deleted value; with whole_rows, the whole row"`
	Elements  map[string]Elements `json:"elements,omitempty" doc:"what was written to non-frozen collections and user types"`
	Range     *Range              `json:"range,omitempty" doc:"the deleted rows, in clustering order"`
	Inserted  bool                `json:"inserted,omitempty" doc:"snapshot: an INSERT wrote the row, so it exists also without values"`
	Timestamp int64               `json:"timestamp,omitempty" doc:"the write timestamp in microseconds; the highest wins, whatever the order of events"`
	TTL       int32               `json:"ttl,omitempty" doc:"seconds"`
	ExpiresAt int64               `json:"expires_at,omitempty" doc:"Unix seconds; no event marks the expiry"`
	Expiring  map[string]int64    `json:"expiring,omitempty" doc:"with whole_rows: by column, when its value or first element expires"`
	Nulled    []string            `json:"nulled,omitempty" doc:"columns with null in place of a value that the encoding lacks"`
	Source    Source              `json:"source"`
	TsMs      int64               `json:"ts_ms" doc:"the time of the change in the log"`
	Position  string              `json:"position,omitempty" doc:"resume after this event with from=; absent in the snapshot"`
}

// Elements are the writes to one non-frozen column.
type Elements struct {
	Cleared bool  `json:"cleared" doc:"all elements below the event's timestamp were deleted; after has the new value"`
	Put     []any `json:"put" doc:"elements of a set; else pairs of a map key, field name or list position, and a value"`
	Removed []any `json:"removed" doc:"elements, keys, field names or list positions"`
}

// Range is a range of clustering keys. A bound that is null is open.
type Range struct {
	Start          map[string]any `json:"start"`
	StartInclusive bool           `json:"start_inclusive"`
	End            map[string]any `json:"end"`
	EndInclusive   bool           `json:"end_inclusive"`
}

// Source says where an event comes from.
type Source struct {
	Connector     string `json:"connector" enum:"nodedb"`
	Keyspace      string `json:"keyspace"`
	Table         string `json:"table"`
	Version       string `json:"version,omitempty" doc:"with an encoding: nodedb's release"`
	Name          string `json:"name,omitempty" doc:"with an encoding: the cluster's name"`
	DB            string `json:"db,omitempty" doc:"with an encoding: the keyspace"`
	TsMs          int64  `json:"ts_ms"`
	TsUs          int64  `json:"ts_us"`
	TxID          string `json:"txId,omitempty" doc:"equal in all events of one statement, batch or transaction"`
	Snapshot      bool   `json:"snapshot"`
	Late          bool   `json:"late,omitempty" doc:"the write is older than its place in the log"`
	MaybeRepeated bool   `json:"maybe_repeated,omitempty" doc:"the write came later than the log's retention, and may have appeared before"`
}

// format writes the events that an encoder finds, with the key of its current row. The encoder's own format is JSON.
type format interface {
	deletion(scope string, timestamp int64, rows *row.RangeDeletion)
	write(scope string, g *group)
}

// encoder turns the mutations of one version of a table into events. A mutation gives an event for each row and
// timestamp, so a consumer can merge them as the replicas do.
type encoder struct {
	table *schema.Table
	masks map[string]*plan.Expr // by column
	log   changes.Identity
	// suffix follows the cursor in a position.
	suffix string
	// earlierLayout says that the consumer's whole rows have other columns.
	earlierLayout bool
	unreadable    row.Hidden
	emit          func(Line) error

	format format
	codecs []*columnCodec // by column; nil without an Encoding
	// appendJSON writes the values if there are no codecs.
	appendJSON func(t *types.Type, dst, value []byte) []byte

	names  map[*schema.Column][]byte // "name":
	index  map[*schema.Column]int
	source []byte // the start of the source member
	env    plan.Env
	arena  []byte
	groups []group
	buf    []byte
	key    []byte

	// Of the mutation that is being encoded.
	change   changes.Change
	emptied  row.StorageID // set during the events of a TRUNCATE: the storage that it ended
	snapshot bool
	part     uint32
	skip     uint32 // events up to this part were delivered before
	held     []byte // the last event, without its position; it waits until it is known whether it ends the change
	heldPart uint32
	err      error
}

func newEncoder(t *schema.Table, masks map[string]*plan.Expr, emit func(Line) error) *encoder {
	e := &encoder{table: t, masks: masks, log: changes.IdentityOf(t), emit: emit, unreadable: t.Unreadable()}
	e.names, e.index = map[*schema.Column][]byte{}, map[*schema.Column]int{}
	for i, c := range t.Columns {
		e.names[c], e.index[c] = append(types.AppendJSONString(nil, []byte(c.Name)), ':'), i
	}
	e.source = types.AppendJSONString([]byte(`,"source":{"connector":"nodedb","keyspace":`), []byte(t.Keyspace))
	e.source = types.AppendJSONString(append(e.source, `,"table":`...), []byte(t.Name))
	e.env.Row = plan.Row{Table: t, Now: row.Ever}
	e.format, e.appendJSON = e, (*types.Type).AppendClientJSON
	return e
}

// truncation emits the event of a TRUNCATE. It is part 0 of the change that revealed it.
func (e *encoder) truncation() {
	e.buf = append(e.buf[:0], `{"op":"t","scope":"table","key":null,"before":null,"after":null`...)
	e.finish()
}

// mutation emits the events of a mutation, from part 1 on.
func (e *encoder) mutation(m *row.Mutation) {
	if len(m.Key) == 0 { // that of a TRUNCATE, which names no partition
		return
	}
	r := &e.env.Row
	header, err := row.DecodeHeader(m.Header)
	if err == nil {
		r.KeyValues, err = e.table.SplitPartitionKey(r.KeyValues, m.Key)
	}
	if e.fail(err) {
		return
	}
	r.Token, r.Key, r.Clustering = m.Token, m.Key, nil
	if m.Header != nil {
		if header.Deletion != row.NoDeletion {
			e.format.deletion("partition", header.Deletion, nil)
		}
		for i := range header.Ranges {
			e.format.deletion("range", header.Ranges[i].Timestamp, &header.Ranges[i])
		}
		e.writes("static", &r.Static, header.Static, header.Deletion)
	}
	for _, entry := range m.Rows {
		if r.Clustering, e.arena, err = e.table.SplitClusteringInto(r.Clustering, e.arena[:0], entry.Clustering); e.fail(err) {
			return
		}
		cells := row.View(entry.Fragment)
		if e.snapshot {
			cells = e.table.Missing().Fill(cells)
		}
		if e.table.HasSpellings() {
			e.table.Respell(r.Clustering, cells)
		}
		if cells.Deletion() != row.NoDeletion {
			e.format.deletion("row", cells.Deletion(), nil)
		}
		e.writes("row", &r.Cells, cells, header.Covering(entry.Clustering))
	}
}

// fail keeps the first error, and reports whether there is one.
func (e *encoder) fail(err error) bool {
	if e.err == nil {
		e.err = err
	}
	return e.err != nil
}

// appendColumn appends a member with the value that a column has in the current row, as the role may see it.
func (e *encoder) appendColumn(dst []byte, c *schema.Column) []byte {
	if dst[len(dst)-1] != '{' {
		dst = append(dst, ',')
	}
	return e.appendValue(append(dst, e.names[c]...), c)
}

func (e *encoder) appendValue(dst []byte, c *schema.Column) []byte {
	var value []byte
	shown := c.Type
	if mask := e.masks[c.Name]; mask == nil {
		value = e.env.Row.Value(e.index[c], c)
	} else {
		var err error
		value, err = mask.Eval(&e.env)
		e.fail(err)
		shown = mask.Type
	}
	if e.codecs != nil {
		return e.codecs[e.index[c]].append(dst, value)
	}
	return e.appendJSON(shown, dst, value)
}

// encodeKey sets key to the current row's key, as an object without its closing brace.
func (e *encoder) encodeKey() {
	e.key = append(e.key[:0], '{')
	for _, c := range e.table.Columns[:len(e.table.PartitionKey)+len(e.env.Row.Clustering)] {
		e.key = e.appendColumn(e.key, c)
	}
}

func (e *encoder) begin(op, scope string) {
	e.encodeKey()
	e.buf = append(append(append(append(e.buf[:0], `{"op":"`...), op...), `","scope":"`...), scope...)
	e.buf = append(append(append(e.buf, `","key":`...), e.key...), '}')
}

func (e *encoder) number(name string, n int64) {
	e.buf = strconv.AppendInt(append(e.buf, name...), n, 10)
}

func (e *encoder) deletion(scope string, timestamp int64, rows *row.RangeDeletion) {
	e.begin("d", scope)
	e.buf = append(append(append(e.buf, `,"before":`...), e.key...), `},"after":null`...)
	if rows != nil {
		e.buf = append(e.buf, `,"range":{"start":`...)
		behind := e.bound(rows.Start)
		e.buf = append(strconv.AppendBool(append(e.buf, `,"start_inclusive":`...), !behind), `,"end":`...)
		behind = e.bound(rows.End)
		e.buf = append(strconv.AppendBool(append(e.buf, `,"end_inclusive":`...), behind || len(rows.End) == 0), '}')
	}
	e.number(`,"timestamp":`, timestamp)
	e.finish()
}

// bound appends the clustering values of a range's bound, and reports what splitBound does.
func (e *encoder) bound(key []byte) (behind bool) {
	if len(key) == 0 {
		e.buf = append(e.buf, "null"...)
		return false
	}
	behind = e.splitBound(key)
	e.buf = append(e.buf, '{')
	for _, c := range e.table.Clustering[:len(e.env.Row.Clustering)] {
		e.buf = e.appendColumn(e.buf, c)
	}
	e.buf, e.env.Row.Clustering = append(e.buf, '}'), nil
	return behind
}

// splitBound makes the values of a range's bound the current row's clustering key. It reports whether the bound lies
// behind the rows that begin with them; one more byte in the key says so.
func (e *encoder) splitBound(key []byte) (behind bool) {
	r := &e.env.Row
	r.Clustering = nil
	for _, c := range e.table.Clustering {
		if len(key) == 0 || key[0] == 0 || key[0] == 0xFF {
			break
		}
		value, _, rest, err := c.Type.DecodeKeyInto(nil, key, c.Desc)
		if e.fail(err) {
			return false
		}
		r.Clustering, key = append(r.Clustering, value), rest
	}
	return len(key) > 0
}

// group is the cells of a row that one statement can have written.
type group struct {
	timestamp, expiry int64
	ttl               int32
	cells             []row.Cell
}

// split divides a row's cells into groups. A collection that is replaced is cleared one microsecond before its new
// elements, so that tombstone belongs to the next timestamp. The groups must not depend on the schema, because positions
// count them.
func (e *encoder) split(x *row.Index) []group {
	groups := e.groups[:0]
	for _, live := range []bool{true, false} {
		for i := range x.Len() {
			c := x.At(i)
			if (c.Kind == row.Live) != live || c.Column == row.Marker && !live {
				continue
			}
			if c.Freed { // consumers get a plain tombstone
				c.Freed, c.Expiry, c.TTL = false, row.NoExpiry, 0
			}
			at := c.Timestamp
			if c.Kind == row.ComplexTombstone {
				at++
			}
			n := slices.IndexFunc(groups, func(g group) bool {
				return g.timestamp == at && (!live || g.expiry == c.Expiry && g.ttl == c.TTL)
			})
			if n < 0 {
				n, groups = len(groups), slices.Grow(groups, 1)[:len(groups)+1]
				groups[n] = group{at, c.Expiry, c.TTL, groups[n].cells[:0]}
			}
			groups[n].cells = append(groups[n].cells, c)
		}
	}
	e.groups = groups
	return groups
}

// writes emits the events of a row's cells. x is the part of the current row that gets them. Writes up to
// the timestamp deleted never took effect, because the same mutation deletes their range or partition.
func (e *encoder) writes(scope string, x *row.Index, cells row.View, deleted int64) {
	x.Reset(cells)
	groups := e.split(x)
	for i := range groups {
		g := &groups[i]
		all := len(g.cells)
		if g.cells = slices.DeleteFunc(g.cells, e.dropped); len(g.cells) == 0 || g.timestamp <= deleted {
			e.part++
			continue
		}
		if len(groups) > 1 || len(g.cells) < all {
			var b row.Builder
			for _, c := range g.cells {
				b.Add(c)
			}
			x.Reset(b.Append(nil))
		}
		slices.SortStableFunc(g.cells, func(a, b row.Cell) int { return int(a.Column) - int(b.Column) })
		e.format.write(scope, g)
	}
}

// dropped reports whether a cell was dropped with its column, or is a row.UnsetCell, which no client has written.
func (e *encoder) dropped(cell row.Cell) bool {
	c, known := e.table.ColumnByID(cell.Column)
	return cell.Column != row.Marker && (!known || c.HiddenUpTo != nil && cell.Timestamp <= *c.HiddenUpTo ||
		len(cell.Path) > 0 && !c.Type.IsMultiCell())
}

// runs calls f with the cells of each column.
func (e *encoder) runs(cells []row.Cell, f func(c *schema.Column, cells []row.Cell, cleared bool)) {
	for len(cells) > 0 {
		n, cleared := 0, false
		for ; n < len(cells) && cells[n].Column == cells[0].Column; n++ {
			cleared = cleared || cells[n].Kind == row.ComplexTombstone
		}
		if c, ok := e.table.ColumnByID(cells[0].Column); ok {
			f(c, cells[:n], cleared)
		}
		cells = cells[n:]
	}
}

func (e *encoder) write(scope string, g *group) {
	switch {
	case e.snapshot:
		e.begin("r", scope)
	case g.cells[0].Column == row.Marker:
		e.begin("c", scope)
	default:
		e.begin("u", scope)
	}
	e.buf = append(append(e.buf, `,"before":null,"after":`...), e.key...)
	elements := false
	e.runs(g.cells, func(c *schema.Column, _ []row.Cell, cleared bool) {
		masked := e.masks[c.Name] != nil
		if elements = elements || c.Type.IsMultiCell() && !masked; !c.Type.IsMultiCell() || cleared || masked {
			e.buf = e.appendColumn(e.buf, c)
		}
	})
	if e.buf = append(e.buf, '}'); elements {
		e.buf = append(e.buf, `,"elements":{`...)
		e.runs(g.cells, e.elements)
		e.buf[len(e.buf)-1] = '}'
	}
	if e.snapshot && g.cells[0].Column == row.Marker {
		e.buf = append(e.buf, `,"inserted":true`...)
	}
	if e.number(`,"timestamp":`, g.timestamp); g.expiry != row.NoExpiry {
		e.number(`,"ttl":`, int64(g.ttl))
		e.number(`,"expires_at":`, g.expiry)
	}
	e.finish()
}

// elements appends a member of the elements object, and a comma.
func (e *encoder) elements(c *schema.Column, cells []row.Cell, cleared bool) {
	if !c.Type.IsMultiCell() || e.masks[c.Name] != nil {
		return
	}
	e.buf = strconv.AppendBool(append(append(e.buf, e.names[c]...), `{"cleared":`...), cleared)
	for _, kind := range []row.Kind{row.Live, row.Tombstone} {
		if kind == row.Live {
			e.buf = append(e.buf, `,"put":[`...)
		} else {
			e.buf = append(e.buf, `],"removed":[`...)
		}
		for i := range cells {
			if cells[i].Kind != kind {
				continue
			}
			if e.buf[len(e.buf)-1] != '[' {
				e.buf = append(e.buf, ',')
			}
			e.element(c.Type, &cells[i])
		}
	}
	e.buf = append(e.buf, "]},"...)
}

func (e *encoder) element(t *types.Type, c *row.Cell) {
	pair := c.Kind == row.Live && t.Kind != types.Set
	if pair {
		e.buf = append(e.buf, '[')
	}
	valueType := t.Elems[len(t.Elems)-1]
	switch t.Kind {
	case types.List:
		e.buf = append(hex.AppendEncode(append(e.buf, '"'), c.Path), '"')
	case types.UDT:
		if len(c.Path) != 2 || int(binary.BigEndian.Uint16(c.Path)) >= len(t.Fields) {
			e.fail(row.ErrCorrupt)
			return
		}
		field := binary.BigEndian.Uint16(c.Path)
		e.buf, valueType = types.AppendJSONString(e.buf, []byte(t.Fields[field])), t.Elems[field]
	default:
		e.buf = e.appendJSON(t.Elems[0], e.buf, append([]byte{}, c.Path...))
	}
	if pair {
		e.buf = append(e.appendJSON(valueType, append(e.buf, ','), append([]byte{}, c.Value...)), ']')
	}
}

// txID returns the id of the current event's statement. A TRUNCATE has the id under which the history has it, because
// the change that reveals it differs between streams, and may be another statement.
func (e *encoder) txID() row.ChangeID {
	if e.emptied != 0 {
		for _, h := range e.table.Log.History {
			if h.Base == e.emptied && h.Until != 0 {
				return row.ChangeID{Time: h.Until}
			}
		}
	}
	return e.change.ID
}

// finish ends the event in buf, and passes it on unless the consumer has had it.
func (e *encoder) finish() {
	c, part := &e.change, e.part
	if e.part++; part < e.skip || e.err != nil {
		return
	}
	e.buf = append(e.buf, e.source...)
	e.number(`,"ts_ms":`, c.Time/1000)
	e.number(`,"ts_us":`, c.Time)
	if !e.snapshot {
		id := e.txID()
		e.buf = strconv.AppendInt(append(e.buf, `,"txId":"`...), id.Time, 10)
		e.buf = append(strconv.AppendUint(append(e.buf, '-'), uint64(id.Node), 16), '"')
	}
	e.buf = strconv.AppendBool(append(e.buf, `,"snapshot":`...), e.snapshot)
	if !e.snapshot && c.Late() {
		e.buf = append(e.buf, `,"late":true`...)
	}
	if c.MaybeRepeated {
		e.buf = append(e.buf, `,"maybe_repeated":true`...)
	}
	e.number(`},"ts_ms":`, c.Time/1000)
	if e.snapshot {
		e.buf = append(e.buf, '}')
		e.fail(e.emit(Line{Kind: KindChange, JSON: e.buf}))
		return
	}
	e.release(e.heldPart)
	e.held, e.heldPart, e.buf = e.buf, part, e.held
}

// endChange emits the last event of a change. Its position is behind the whole change, so a consumer can resume there
// when the change has left the retention.
func (e *encoder) endChange() {
	if e.heldPart == 0 {
		e.release(changes.WholeTruncation)
	} else {
		e.release(changes.WholeChange)
	}
}

// release emits the held event, if there is one, with a part in its position.
func (e *encoder) release(part uint32) {
	if len(e.held) == 0 || e.err != nil {
		return
	}
	line := e.held
	line = append(line, `,"position":"`...)
	from := len(line)
	line = append(changes.Cursor{Position: e.change.Position, Part: part}.AppendText(line, e.log), e.suffix...)
	to := len(line)
	line = append(line, `"}`...)
	e.held = line[:0]
	e.fail(e.emit(Line{Kind: KindChange, Position: line[from:to], JSON: line}))
}
