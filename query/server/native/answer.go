package native

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/nodedb/nodedb/coordinator/trace"
	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/types"
)

// maxResultBytes of rows in one answer: what a frame can carry, less what stands around them.
const maxResultBytes = wire.MaxFrameBytes - 1<<20

// answer sends a result. id is the prepared statement's, or nil.
func (r *request) answer(res *query.Result, id *[16]byte) error { return r.answerWith(res, id, nil) }

// answerWith is answer with a custom payload, to which it may add.
func (r *request) answerWith(res *query.Result, id *[16]byte, payload map[string][]byte) error {
	if res.HasDocuments() {
		m := budget.NewMeter(context.Background(), r.conn.server.o.Memory)
		defer m.Reset()
		rows, err := res.DriverRows(m)
		if err != nil {
			return err
		}
		res.Rows = rows
	}
	if len(res.Rows) > maxResultBytes {
		return wire.Errorf(wire.CodeInvalid, "the result has %d bytes, but a frame can hold at most %d: "+
			"use paging or select less data", len(res.Rows), maxResultBytes)
	}
	c := r.conn
	if err := c.chargeAnswer(res); err != nil {
		return err
	}
	if c.python && res.Kind == query.ResultRows {
		res.Rows = withEmptyElements(res)
	}
	c.stageReplacements(res)
	r.endTrace(nil)
	if res.Kind == query.ResultSetKeyspace {
		s := *c.session.Load()
		s.Keyspace = res.Keyspace
		c.session.Store(&s)
	}
	if res.SetLanguage {
		s := *c.session.Load()
		s.Language = r.session.Language
		c.session.Store(&s)
	}
	if c.reports && res.Kind == query.ResultRows {
		payload = withReport(payload, res, c.direct)
	}
	var meta *wire.Metadata
	var o wire.RowsOptions
	if res.Kind == query.ResultRows {
		meta, o = r.metadata(res, id)
	}
	r.observe()
	buf := c.begin(r.header, res.TraceID, res.Warnings, payload)
	switch res.Kind {
	case query.ResultRows:
		buf = c.writer.Reserve(buf, len(res.Rows)+len(res.PageState)+len(meta.Bytes())+rowsHeadBytes)
		buf = meta.AppendRows(buf, o, res.RowCount, res.Rows)
	case query.ResultSetKeyspace:
		buf = wire.AppendSetKeyspace(buf, res.Keyspace)
	case query.ResultSchemaChange:
		change := schemaChange(res.Change)
		buf = change.Append(wire.AppendResultKind(buf, wire.KindSchemaChange), r.header.Version)
	default:
		buf = wire.AppendResultKind(buf, wire.KindVoid)
	}
	_ = c.writer.End(buf)
	res.Release()
	return nil
}

// columnIDs returns the value of wire.PayloadColumnIDs, or nil unless all columns have an id.
func columnIDs(columns []query.ColumnSpec) (ids []byte) {
	for _, c := range columns {
		if c.ID == 0 {
			return nil
		}
		ids = binary.BigEndian.AppendUint64(ids, c.ID)
	}
	return ids
}

// withReport adds what wire.OptionReportEngine and wire.OptionDirect say of rows to a payload, which may be nil.
func withReport(payload map[string][]byte, res *query.Result, direct bool) map[string][]byte {
	if payload == nil {
		payload = map[string][]byte{}
	}
	payload[wire.PayloadEngine] = []byte(query.EngineOf(res))
	if ids := columnIDs(res.Columns); ids != nil {
		payload[wire.PayloadColumnIDs] = ids
	}
	if res.Bindings != nil {
		payload[wire.PayloadBindings] = res.Bindings
	}
	if direct && slices.ContainsFunc(res.Columns, func(c query.ColumnSpec) bool { return c.Type.HasMicros() }) {
		payload[wire.PayloadTimes] = columnTimes(res.Columns)
	}
	return payload
}

// columnTimes returns the value of wire.PayloadTimes.
func columnTimes(columns []query.ColumnSpec) []byte {
	kinds := make([]byte, len(columns))
	for i, c := range columns {
		t := c.Type
		if t.Kind == types.List {
			t = t.Elems[0]
		}
		if t.IsWallMicros() {
			kinds[i] = wire.TimeWithoutZone
		} else if t.IsMicros() {
			kinds[i] = wire.TimeWithZone
		}
	}
	return kinds
}

// rowsHeadBytes is more than what a ROWS result has beside its rows, its page state and its metadata.
const rowsHeadBytes = 128

// begin begins the answer's frame with what stands before the message: tracing id, then warnings and
// custom payload, which v3 can't carry.
func (c *conn) begin(h wire.Header, id trace.ID, warnings []string, payload map[string][]byte) []byte {
	h = wire.Header{Version: h.Version, Response: true, Stream: h.Stream, Op: wire.OpResult}
	traced, warned := id != trace.ID{}, len(warnings) > 0 && h.Version >= wire.V4
	if traced {
		h.Flags |= wire.FlagTracing
	}
	if warned {
		h.Flags |= wire.FlagWarning
	}
	if payload != nil {
		h.Flags |= wire.FlagCustomPayload
	}
	buf := c.writer.Begin(h)
	if traced {
		buf = append(buf, id[:]...)
	}
	if warned {
		buf = wire.AppendStringList(buf, warnings)
	}
	if payload != nil {
		buf = wire.AppendBytesMap(buf, payload)
	}
	return buf
}

// metadata gives the encoded column specs of a result and how they are sent.
//
// v5: the client says which metadata it knows, by its id; when that is still right it may skip it, and when not it is told the new one. A
// statement that had no columns when it was prepared (a conditional one) gets its columns each time, without being told that they changed.
//
// v3 and v4: a client can't say what it knows, and after ALTER it would decode SELECT * by the columns of before. So it gets its columns each time, even
// when it asks to skip them. A client that ignores them has query.Session.FixedColumns, and is made to prepare again.
func (r *request) metadata(res *query.Result, id *[16]byte) (*wire.Metadata, wire.RowsOptions) {
	o := wire.RowsOptions{PageState: res.PageState}
	if id == nil {
		return wire.EncodeMetadata(query.WireColumns(res.Columns), r.header.Version), o
	}
	entry := r.conn.server.metas.entry(*id, res.Columns, r.header.Version)
	// A later page of SQL has the columns of its first page, which may no longer be those of the statement.
	if r.header.Version < wire.V5 || res.SQL && len(r.params.PageState) > 0 {
		return entry.meta, o
	}
	switch known := string(r.execute.ResultID); {
	case known == string(entry.id[:]):
		o.Skip = r.execute.SkipMetadata
	case known != string(noColumns[:]):
		o.NewID = entry.id[:]
	}
	return entry.meta, o
}

func (r *request) answerPrepared(p *query.Prepared) error {
	c := r.conn
	resultID := noColumns
	if len(p.Columns) > 0 {
		resultID = c.server.metas.entry(p.ID, p.Columns, r.header.Version).id
	}
	m := wire.Prepared{
		ID: p.ID[:], ResultID: resultID[:], Markers: query.WireColumns(p.Markers), PartitionKey: p.PartitionKey, Columns: query.WireColumns(p.Columns),
	}
	body := m.Append(nil, r.header.Version) // not between Begin and End: a panic there would leave the writer locked
	r.endTrace(nil)
	r.observe()
	_ = c.writer.End(append(c.begin(r.header, r.params.TraceID, nil, nil), body...))
	return nil
}

// maxMetaEntries bounds the cache of encoded metadata; beyond it, it begins anew.
var maxMetaEntries = sizes.Vary("native.maxMetaEntries", 16384, 1)

// maxMetaBytes bounds its encoded bytes in the same way.
var maxMetaBytes = sizes.Vary("native.maxMetaBytes", 8<<20, 64)

// metaCache keeps the encoded column specs of prepared statements. An entry is right as long as the engine gives the very same slice of columns, as it
// does until it plans the statement anew.
type metaCache struct {
	mu      sync.RWMutex
	entries [wire.MaxVersion + 1]map[[16]byte]*metaEntry // by the protocol's version
	bytes   [wire.MaxVersion + 1]int
}

type metaEntry struct {
	columns []query.ColumnSpec
	meta    *wire.Metadata
	id      [16]byte // v5's result_metadata_id: the same for the same columns on all nodes
}

// noColumns is the result_metadata_id of statements without a result's columns.
var noColumns = metadataID(wire.EncodeMetadata(nil, wire.V5))

func (m *metaCache) entry(id [16]byte, columns []query.ColumnSpec, v wire.Version) *metaEntry {
	m.mu.RLock()
	e := m.entries[v][id]
	m.mu.RUnlock()
	if e != nil && len(e.columns) == len(columns) && (len(columns) == 0 || &e.columns[0] == &columns[0]) {
		return e
	}
	e = &metaEntry{columns: columns, meta: wire.EncodeMetadata(query.WireColumns(columns), v)}
	e.id = metadataID(e.meta)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.entries[v] == nil || len(m.entries[v]) >= maxMetaEntries || m.bytes[v] > maxMetaBytes {
		m.entries[v], m.bytes[v] = make(map[[16]byte]*metaEntry), 0
	}
	m.bytes[v] += len(e.meta.Bytes())
	m.entries[v][id] = e
	return e
}

func metadataID(m *wire.Metadata) (id [16]byte) {
	a, b := vnodes.Hash128(m.Bytes())
	binary.BigEndian.PutUint64(id[:8], a)
	binary.BigEndian.PutUint64(id[8:], b)
	return id
}
