package bench

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/types"
)

// wideCase is one feature that Wide measures. Only do is timed.
type wideCase struct {
	name   string
	table  *caseTable
	before *request // writes the rows that do changes
	do     *request
	after  *request // reads back what do wrote; nil if do is a read
}

// wideCases has the reads first, so that they don't pay for the compactions of the writes.
var wideCases = []*wideCase{
	{"read", plainRows, nil, getRow, nil},
	{"read-missing", plainRows, nil, getMissing, nil},
	{"read-json", plainRows, nil, getJSON, nil},
	{"read-in", plainRows, nil, getTen, nil},
	{"read-clustered", partitionRows, nil, getRow, nil},
	{"read-collections", collectionRows, nil, getCollections, nil},
	{"read-100k", largeValues, nil, getRow, nil},
	{"slice", partitionRows, nil, getSlice, nil},
	{"slice-reversed", partitionRows, nil, getReversed, nil},
	{"list-keys", partitionRows, nil, getKeys, nil},
	{"paging", partitionRows, nil, getPages, nil},
	{"count", partitionRows, nil, getCount, nil},
	{"aggregates", partitionRows, nil, getAggregates, nil},
	{"filter", partitionRows, nil, getFiltered, nil},
	{"view-read", viewRows, nil, getFromView, nil},
	{"index-read", indexedRows, nil, getByIndex, nil},
	{"global-index-read", globalRows, nil, getByIndex, nil},
	{"transactional-read", transactionalRows, nil, getRow, nil},
	{"ordered-read", orderedRows, nil, getRow, nil},
	{"ordered-scan", orderedRows, nil, getRange, nil},
	{"memory-read", memoryRows, nil, getRow, nil},
	{"series-slice", seriesRows, nil, getSlice, nil},
	{"vector-search", vectorRows, nil, getNearest, nil},
	{"function", queriedRows, nil, getByFunction, nil},
	{"join", queriedRows, nil, getJoined, nil},
	{"group-by", queriedRows, nil, getGroups, nil},

	{"insert", newRows, nil, putRow, getRow},
	{"insert-json", newRows, nil, putJSON, getRow},
	{"insert-ttl", newRows, nil, putExpiring, getRow},
	{"insert-static", newStatics, nil, putStatic, getStatic},
	{"insert-collections", newCollections, nil, putCollections, getCollections},
	{"update", newRows, putRow, setValue, getChanged},
	{"update-collections", newCollections, putCollections, addElements, getAdded},
	{"delete", newRows, putRow, deleteRow, getNothing},
	{"delete-range", newPartitions, putTwenty, deleteRange, getNothing},
	{"counter", newCounters, addOne, addOne, getTwo},
	{"lwt-insert", newRows, nil, putIfAbsent, getRow},
	{"lwt-update", newRows, putIfAbsent, setIfEqual, getChanged},
	{"batch-logged", newRows, nil, putFive, getRow},
	{"batch-unlogged", newPartitions, nil, putTwenty, getRow},
	{"view-insert", newViewRows, nil, putRow, getRow},
	{"index-insert", newIndexedRows, nil, putTagged, getByTag},
	{"transactional-insert", newTransactional, nil, putRow, getRow},
	{"transaction", newTransactional, putRow, setInTransaction, getChanged},
	{"ordered-insert", newOrdered, nil, putRow, getRow},
	{"memory-insert", newInMemory, nil, putRow, getRow},
	{"series-insert", newSeries, nil, putTwenty, getRow},
	{"cdc-insert", newLogged, nil, putRow, getRow},
	{"history-insert", newHistory, nil, putRow, getRow},
	{"insert-100k", newLargeValues, nil, putRow, getRow},
}

// caseTable is a table of numbered rows with the columns p, c and v. In all statements, {t} stands for its name.
type caseTable struct {
	name   string
	schema string   // statements, separated by semicolons
	rows   int64    // written before the first case
	fill   *request // writes them; nil: putRow
	per    int64    // rows of a partition, whose clustering key is c; 0: the key is p, and groupRows rows share a c
	bytes  int      // the mean size of v; 0: fieldBytes
	own    bool     // only nodedb has the feature
	bare   bool     // the table has no feature, so a bucket or a DynamoDB table can stand for it
}

const (
	groupRows     = 20
	partitionSize = 400
	sliceSize     = 50

	rowsSchema        = "CREATE TABLE {t} (p bigint PRIMARY KEY, c bigint, v text)"
	partitionSchema   = "CREATE TABLE {t} (p bigint, c bigint, v text, PRIMARY KEY (p, c))"
	staticSchema      = "CREATE TABLE {t} (p bigint, c bigint, v text, s bigint STATIC, PRIMARY KEY (p, c))"
	collectionsSchema = "CREATE TABLE {t} (p bigint PRIMARY KEY, l list<bigint>, s set<bigint>, m map<bigint, text>)"
	viewSchema        = rowsSchema + "; CREATE MATERIALIZED VIEW {t}_by_c AS SELECT * FROM {t} " +
		"WHERE c IS NOT NULL AND p IS NOT NULL PRIMARY KEY (c, p)"
	indexSchema = "CREATE TABLE {t} (p bigint PRIMARY KEY, c bigint, v text, tag text); " +
		"CREATE INDEX ON {t} (c) USING 'sai'; CREATE INDEX ON {t} (tag) USING 'sai'"
	globalSchema        = rowsSchema + "; CREATE INDEX ON {t} (c) USING 'global'"
	transactionalSchema = rowsSchema + " WITH transactional_mode = 'full'"
	orderedSchema       = rowsSchema + " WITH ordered = true; ALTER TABLE {t} SPLIT AT VALUES (2500), (5000), (7500)"
	memorySchema        = rowsSchema + " WITH memory = true AND default_time_to_live = 600"
	seriesSchema        = "CREATE TABLE {t} (p bigint, c timestamp, v text, PRIMARY KEY (p, c)) WITH series = {'rollup': '1h'}"
	vectorSchema        = "CREATE TABLE {t} (p bigint PRIMARY KEY, e vector<float, 32>); CREATE INDEX ON {t} (e) USING 'sai'"
	functionSchema      = partitionSchema + "; CREATE FUNCTION {t}_echo(v text) RETURNS NULL ON NULL INPUT " +
		"RETURNS text LANGUAGE javascript AS $$ return v $$"
)

// Tables that are read don't change, so a read costs the same whichever cases ran before it.
var (
	plainRows         = &caseTable{name: "plain", schema: rowsSchema, rows: 10_000, bare: true}
	partitionRows     = &caseTable{name: "partitions", schema: partitionSchema, rows: 8000, per: partitionSize, bare: true}
	largeValues       = &caseTable{name: "large", schema: rowsSchema, rows: 200, bytes: 100_000, bare: true}
	collectionRows    = &caseTable{name: "collections", schema: collectionsSchema, rows: 4000, fill: putCollections}
	viewRows          = &caseTable{name: "viewed", schema: viewSchema, rows: 10_000}
	indexedRows       = &caseTable{name: "indexed", schema: indexSchema, rows: 10_000, fill: putTagged}
	globalRows        = &caseTable{name: "global", schema: globalSchema, rows: 10_000, own: true}
	transactionalRows = &caseTable{name: "transactional", schema: transactionalSchema, rows: 10_000, own: true}
	orderedRows       = &caseTable{name: "ordered", schema: orderedSchema, rows: 10_000, own: true}
	memoryRows        = &caseTable{name: "memory", schema: rowsSchema + " WITH memory = true", rows: 10_000, own: true}
	seriesRows        = &caseTable{name: "series", schema: seriesSchema, rows: 8000, per: partitionSize, bytes: 16, own: true}
	vectorRows        = &caseTable{name: "vectors", schema: vectorSchema, rows: 2000, fill: putVector, own: true}
	queriedRows       = &caseTable{name: "queried", schema: functionSchema, rows: 8000, per: partitionSize, own: true}

	newRows          = &caseTable{name: "newrows", schema: rowsSchema, bare: true}
	newPartitions    = &caseTable{name: "newpartitions", schema: partitionSchema, per: groupRows, bare: true}
	newLargeValues   = &caseTable{name: "newlarge", schema: rowsSchema, bytes: 100_000, bare: true}
	newStatics       = &caseTable{name: "newstatics", schema: staticSchema, per: groupRows}
	newCollections   = &caseTable{name: "newcollections", schema: collectionsSchema}
	newCounters      = &caseTable{name: "newcounters", schema: "CREATE TABLE {t} (p bigint PRIMARY KEY, n counter)"}
	newViewRows      = &caseTable{name: "newviewed", schema: viewSchema}
	newIndexedRows   = &caseTable{name: "newindexed", schema: indexSchema}
	newTransactional = &caseTable{name: "newtransactional", schema: transactionalSchema, own: true}
	newOrdered       = &caseTable{name: "newordered", schema: orderedSchema, own: true}
	newInMemory      = &caseTable{name: "newmemory", schema: memorySchema, own: true}
	newSeries        = &caseTable{name: "newseries", schema: seriesSchema, per: groupRows, bytes: 16, own: true}
	newLogged        = &caseTable{name: "newlogged", schema: rowsSchema + " WITH cdc = true", own: true}
	newHistory       = &caseTable{name: "newhistory", schema: rowsSchema + " WITH history = '1d'", own: true}
)

// cells are values in CQL's encoding: the bind parameters of a request, or all rows of an answer, one after the other.
type cells = [][]byte

// request is a statement, how its values follow from a row, and what it must answer. {key} stands for the whole primary key.
type request struct {
	text     string
	draw     func(r caseRow) (values, want cells)
	rows     int64 // it covers this many rows, from a multiple of that number on; 0: one
	batch    bool  // the statement is sent once for each of these rows, in a batch
	logged   bool
	pageSize int32
	anyOrder bool // the answer's rows differ in their first column, and have no defined order
}

const (
	selectRows = "SELECT p, c, v FROM {t} WHERE "
	insertInto = "INSERT INTO {t} (p, c, v) VALUES (?, ?, ?)"
)

var applied = cells{{1}}

// Reads.
var (
	getRow     = &request{text: selectRows + "{key}", draw: func(r caseRow) (_, _ cells) { return r.key(), r.all() }}
	getNothing = &request{text: getRow.text, draw: func(r caseRow) (_, _ cells) { return r.key(), nil }}
	getMissing = &request{text: getRow.text, draw: func(r caseRow) (_, _ cells) { return r.plus(MaxRows).key(), nil }}
	getChanged = &request{text: getRow.text, draw: func(r caseRow) (_, _ cells) { return r.key(), cells{r.p(), r.c(), r.changed()} }}
	getJSON    = &request{text: "SELECT JSON p, c, v FROM {t} WHERE {key}", draw: func(r caseRow) (_, _ cells) {
		return r.key(), cells{r.json()}
	}}
	getTen = &request{text: selectRows + "p IN (?" + strings.Repeat(", ?", 9) + ")", rows: 10, anyOrder: true,
		draw: func(r caseRow) (_, _ cells) { return r.each(10, caseRow.key), r.each(10, caseRow.all) }}
	getSlice = &request{text: selectRows + "p = ? AND c >= ? LIMIT 50", rows: sliceSize, draw: func(r caseRow) (_, _ cells) {
		return r.key(), r.each(sliceSize, caseRow.all)
	}}
	getReversed = &request{text: selectRows + "p = ? AND c <= ? ORDER BY c DESC LIMIT 50", rows: sliceSize,
		draw: func(r caseRow) (_, _ cells) {
			last := r.plus(sliceSize - 1)
			return last.key(), r.each(sliceSize, func(x caseRow) cells { return last.plus(r.n - x.n).all() })
		}}
	getKeys = &request{text: "SELECT c FROM {t} WHERE p = ?", rows: partitionSize, draw: func(r caseRow) (_, _ cells) {
		return cells{r.p()}, r.each(partitionSize, func(x caseRow) cells { return cells{x.c()} })
	}}
	getPages = &request{text: selectRows + "p = ?", rows: partitionSize, pageSize: 100, draw: func(r caseRow) (_, _ cells) {
		return cells{r.p()}, r.each(partitionSize, caseRow.all)
	}}
	getCount = &request{text: "SELECT count(*) AS n FROM {t} WHERE p = ?", draw: func(r caseRow) (_, _ cells) {
		return cells{r.p()}, bigints(partitionSize)
	}}
	getAggregates = &request{text: "SELECT min(c) AS low, max(c) AS high, sum(c) AS total FROM {t} WHERE p = ?",
		draw: func(r caseRow) (_, _ cells) {
			return cells{r.p()}, bigints(0, partitionSize-1, partitionSize*(partitionSize-1)/2)
		}}
	getFiltered = &request{text: selectRows + "p = ? AND v = ? ALLOW FILTERING", draw: func(r caseRow) (_, _ cells) {
		return cells{r.p(), r.v()}, r.all()
	}}
	getFromView = &request{text: "SELECT p, c, v FROM {t}_by_c WHERE c = ?", rows: groupRows, draw: drawGroup}
	getByIndex  = &request{text: selectRows + "c = ?", rows: groupRows, anyOrder: true, draw: drawGroup}
	getByTag    = &request{text: selectRows + "tag = ?", draw: func(r caseRow) (_, _ cells) { return cells{r.tag()}, r.all() }}
	getRange    = &request{text: selectRows + "p >= ? LIMIT 50", rows: sliceSize, draw: getSlice.draw}
	getStatic   = &request{text: "SELECT s, v FROM {t} WHERE {key}", draw: func(r caseRow) (_, _ cells) {
		return r.key(), cells{r.p(), r.v()}
	}}
	getTwo         = &request{text: "SELECT n FROM {t} WHERE {key}", draw: func(r caseRow) (_, _ cells) { return r.key(), bigints(2) }}
	getCollections = &request{text: "SELECT l, s, m FROM {t} WHERE {key}", draw: func(r caseRow) (_, _ cells) {
		return r.key(), r.collections(0, 5)
	}}
	getAdded   = &request{text: getCollections.text, draw: func(r caseRow) (_, _ cells) { return r.key(), r.collections(0, 6) }}
	getNearest = &request{text: "SELECT p FROM {t} ORDER BY e ANN OF ? LIMIT 1", draw: func(r caseRow) (_, _ cells) {
		return cells{r.vector()}, r.key()
	}}
	getByFunction = &request{text: "SELECT p, c, {t}_echo(v) AS v FROM {t} WHERE {key}", draw: getRow.draw}
	getJoined     = &request{text: "SELECT a.p, a.c, b.v FROM {t} a JOIN {t} b ON b.p = a.p AND b.c = a.c WHERE a.p = ? AND a.c = ?",
		draw: getRow.draw}
	getGroups = &request{text: "SELECT c, count(*) AS n FROM {t} WHERE c >= ? GROUP BY c ORDER BY c LIMIT 1",
		draw: func(r caseRow) (_, _ cells) { return cells{r.c()}, cells{r.c(), bigint(r.filled / partitionSize)} }}
)

// Writes.
var (
	putRow      = &request{text: insertInto, draw: func(r caseRow) (_, _ cells) { return r.all(), nil }}
	putExpiring = &request{text: insertInto + " USING TTL 3600", draw: putRow.draw}
	putIfAbsent = &request{text: insertInto + " IF NOT EXISTS", draw: func(r caseRow) (_, _ cells) { return r.all(), applied }}
	putJSON     = &request{text: "INSERT INTO {t} JSON ?", draw: func(r caseRow) (_, _ cells) { return cells{r.json()}, nil }}
	putFive     = &request{text: insertInto, rows: 5, batch: true, logged: true, draw: func(r caseRow) (_, _ cells) {
		return r.each(5, caseRow.all), nil
	}}
	putTwenty = &request{text: insertInto, rows: groupRows, batch: true, draw: func(r caseRow) (_, _ cells) {
		return r.each(groupRows, caseRow.all), nil
	}}
	putTagged = &request{text: "INSERT INTO {t} (p, c, v, tag) VALUES (?, ?, ?, ?)", draw: func(r caseRow) (_, _ cells) {
		return append(r.all(), r.tag()), nil
	}}
	putStatic = &request{text: "INSERT INTO {t} (p, c, v, s) VALUES (?, ?, ?, ?)", draw: func(r caseRow) (_, _ cells) {
		return append(r.all(), r.p()), nil
	}}
	putVector = &request{text: "INSERT INTO {t} (p, e) VALUES (?, ?)", draw: func(r caseRow) (_, _ cells) {
		return cells{r.p(), r.vector()}, nil
	}}
	putCollections = &request{text: "INSERT INTO {t} (l, s, m, p) VALUES (?, ?, ?, ?)", draw: func(r caseRow) (_, _ cells) {
		return append(r.collections(0, 5), r.p()), nil
	}}
	addElements = &request{text: "UPDATE {t} SET l = l + ?, s = s + ?, m = m + ? WHERE {key}", draw: func(r caseRow) (_, _ cells) {
		return append(r.collections(5, 6), r.p()), nil
	}}
	addOne   = &request{text: "UPDATE {t} SET n = n + 1 WHERE {key}", draw: getNothing.draw}
	setValue = &request{text: "UPDATE {t} SET v = ? WHERE {key}", draw: func(r caseRow) (_, _ cells) {
		return cells{r.changed(), r.p()}, nil
	}}
	setIfEqual = &request{text: setValue.text + " IF v = ?", draw: func(r caseRow) (_, _ cells) {
		return cells{r.changed(), r.p(), r.v()}, applied
	}}
	setInTransaction = &request{text: "BEGIN TRANSACTION LET old = (SELECT v FROM {t} WHERE {key}); " +
		"IF old.v = ? THEN UPDATE {t} SET v = ? WHERE {key}; END IF COMMIT TRANSACTION",
		draw: func(r caseRow) (_, _ cells) { return cells{r.p(), r.v(), r.changed(), r.p()}, nil }}
	deleteRow   = &request{text: "DELETE FROM {t} WHERE {key}", draw: getNothing.draw}
	deleteRange = &request{text: "DELETE FROM {t} WHERE p = ? AND c >= ?", rows: groupRows, draw: getNothing.draw}
)

func drawGroup(r caseRow) (values, want cells) { return cells{r.c()}, r.each(groupRows, caseRow.all) }

// caseRow is row n of a table. Its values, and their sizes, follow from n and the run's seed.
type caseRow struct {
	table  *caseTable
	seed   uint64
	filled int64 // rows that the table was filled with
	n      int64
}

func (r caseRow) plus(n int64) caseRow {
	r.n += n
	return r
}

func (r caseRow) p() []byte { return bigint(r.n / max(r.table.per, 1)) }

func (r caseRow) c() []byte {
	if r.table.per > 0 {
		return bigint(r.n % r.table.per)
	}
	return bigint(r.n / groupRows)
}

func (r caseRow) v() []byte       { return r.text(0, r.table.bytes) }
func (r caseRow) changed() []byte { return r.text(1, r.table.bytes) }
func (r caseRow) tag() []byte     { return r.text(2, 16) }
func (r caseRow) all() cells      { return cells{r.p(), r.c(), r.v()} }

func (r caseRow) key() cells {
	if r.table.per > 0 {
		return cells{r.p(), r.c()}
	}
	return cells{r.p()}
}

// each joins the values of so many rows, from this one on.
func (r caseRow) each(rows int64, values func(caseRow) cells) (all cells) {
	for i := range rows {
		all = append(all, values(r.plus(i))...)
	}
	return all
}

// random returns the row's random number for a field.
func (r caseRow) random(field int64) uint64 {
	return mix(mix(r.seed+uint64(field)*fieldStep) + uint64(r.n))
}

// text returns a field's value, whose size is within a quarter of the mean. A mean of 0 stands for fieldBytes.
func (r caseRow) text(field int64, mean int) []byte {
	if mean == 0 {
		mean = fieldBytes
	}
	x := r.random(field)
	size := mean - mean/4 + int(x%uint64(mean/2+1))
	text := make([]byte, 0, size+fieldBytes)
	for ; len(text) < size; x++ {
		text = appendValue(text, r.seed, mix(x))
	}
	return text[:size]
}

func (r caseRow) json() []byte {
	text := fmt.Appendf(nil, `{"p": %d, "c": %d, "v": `, numberOf(r.p()), numberOf(r.c()))
	return append(types.AppendJSONString(text, r.v()), '}')
}

// collections returns a list, a set and a map with the row's elements from first up to end.
func (r caseRow) collections(first, end int64) cells {
	list := binary.BigEndian.AppendUint32(nil, uint32(end-first))
	pairs := slices.Clone(list)
	for i := first; i < end; i++ {
		list = appendElement(list, bigint(r.n+i))
		pairs = appendElement(appendElement(pairs, bigint(i)), r.text(i, 16))
	}
	return cells{list, list, pairs}
}

func appendElement(buf, value []byte) []byte {
	return append(binary.BigEndian.AppendUint32(buf, uint32(len(value))), value...)
}

func (r caseRow) vector() (floats []byte) {
	for i := range int64(32) {
		floats, _ = binary.Append(floats, binary.BigEndian, float32(int8(r.random(i)))/8) // a float32 can't fail
	}
	return floats
}

func bigint(n int64) []byte { return types.AppendInt64(nil, n) }

func bigints(numbers ...int64) (values cells) {
	for _, n := range numbers {
		values = append(values, bigint(n))
	}
	return values
}
