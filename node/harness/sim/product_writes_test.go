package sim

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/query/wire"
)

// productPartitions is how many partition keys the scripts write to.
const productPartitions = 6

// tableWrite is one INSERT, UPDATE or DELETE, and the records that it makes in the model.
type tableWrite struct {
	table   *model.Table
	cql     string         // with usingMark in the place of a USING clause
	records []model.Record // with timestamps relative to the statement's
	once    bool           // it is not idempotent
}

const usingMark = " USING ?"

// writeOptions are the arguments that all writes have.
type writeOptions struct {
	time     string // "now": the client's clock; "server": the coordinator's; or a version
	ttl      int
	any      bool // at consistency level ANY, where hints are kept long enough
	unlogged bool // of a batch
}

func optionsOf(s productStep) writeOptions {
	ttl, _ := strconv.Atoi(s.args["ttl"]) // 0 for actions without it
	return writeOptions{time: s.text("time"), ttl: ttl, any: s.args["level"] == "any", unlogged: s.args["logged"] == "no"}
}

func keyOf(s productStep) model.Key { return model.Key{P: s.number("p"), C: s.number("c")} }

func whereKey(t *model.Table, k model.Key) string {
	return fmt.Sprintf("WHERE p = %d AND %s = %s", k.P, t.Clustering, t.Written(k.C))
}

func cellRecord(k model.Key, column string, element, value int) model.Record {
	if column == model.StaticColumn {
		k.C = model.Static
	}
	return model.Record{P: k.P, From: k.C, To: k.C, Cell: model.Cell{Column: column, Element: element}, Value: value}
}

// literal returns a value of v, x, z, j, e or u as CQL.
func (r *productRun) literal(t *model.Table, column string, value int) string {
	switch {
	case value == model.Null:
		return "null"
	case column == vectorColumn:
		return fmt.Sprintf("[%d]", value)
	case column == "j":
		return fmt.Sprintf(`'{"n": [%d]}'`, value)
	case column == "u":
		return fmt.Sprintf("{%s: %d}", r.db[t.Keyspace].Type.Fields[0], value)
	}
	return fmt.Sprint(value)
}

// insertion writes a row's marker, and one value to some columns.
func (r *productRun) insertion(t *model.Table, k model.Key, value int, columns ...string) tableWrite {
	w := tableWrite{table: t, records: []model.Record{cellRecord(k, model.Marker, 0, 0)}}
	names, values := "p, "+t.Clustering, fmt.Sprintf("%d, %s", k.P, t.Written(k.C))
	for _, column := range columns {
		if t.HasColumn(column) {
			names, values = names+", "+column, values+", "+r.literal(t, column, value)
			w.records = append(w.records, cellRecord(k, column, 0, value))
		}
	}
	w.cql = fmt.Sprintf("INSERT INTO %s (%s) VALUES (%s)%s", t.FullName(), names, values, usingMark)
	return w
}

func assignment(t *model.Table, k model.Key, set string, records ...model.Record) tableWrite {
	where := whereKey(t, k)
	if records[0].Column == model.StaticColumn {
		where = fmt.Sprint("WHERE p = ", k.P)
	}
	return tableWrite{table: t, records: records, cql: fmt.Sprintf("UPDATE %s%s SET %s %s", t.FullName(), usingMark, set, where)}
}

// deletion deletes a row, the rows from it on, its partition, or its column v.
func deletion(t *model.Table, k model.Key, what string) tableWrite {
	record, columns, where := cellRecord(k, "", 0, model.Null), "", whereKey(t, k)
	switch {
	case what == "range":
		record.To, where = math.MaxInt, fmt.Sprintf("WHERE p = %d AND %s >= %d", k.P, t.Clustering, k.C)
	case what == "partition":
		record.From, record.To, where = math.MinInt, math.MaxInt, fmt.Sprintf("WHERE p = %d", k.P)
	case what == "column" && t.HasColumn("v"):
		record.Column, columns = "v", "v "
	}
	cql := fmt.Sprintf("DELETE %sFROM %s%s %s", columns, t.FullName(), usingMark, where)
	return tableWrite{table: t, cql: cql, records: []model.Record{record}}
}

// apply gives the model a write that was made between begun and now.
func (r *productRun) apply(w tableWrite, timestamp int64, ttl int, begun time.Time, unsure bool) {
	records := slices.Clone(w.records)
	for i := range records {
		x := &records[i]
		x.Timestamp, x.Unsure = x.Timestamp+timestamp, unsure
		switch {
		case x.Value == model.Null:
			x.Dies, x.Dead = begun, begun
		case ttl > 0: // the database counts whole seconds
			x.Dies = begun.Add(time.Duration(ttl-1) * time.Second)
			x.Dead = time.Now().Add(time.Duration(ttl+1) * time.Second)
		}
	}
	w.table.Rows.Write(time.Now(), records...)
	r.leap()
}

// statementOf returns one write, or a batch of several, with the timestamp that the model gives it.
func (r *productRun) statementOf(o writeOptions, writes []tableWrite) (s history.Statement, timestamp int64) {
	timestamp = time.Now().UnixMicro()
	var using []string
	if version, err := strconv.Atoi(o.time); err == nil {
		timestamp = int64(version) * 10000
		if o.ttl > 0 { // which of two TTLs wins a tie depends on the second in which each was written
			timestamp += int64(r.next())
		}
		using = append(using, fmt.Sprint("TIMESTAMP ", timestamp))
	} else if o.time == "now" {
		s.Timestamp = timestamp
	}
	if o.ttl > 0 {
		using = append(using, fmt.Sprint("TTL ", o.ttl))
	}
	clause := ""
	if using != nil {
		clause = " USING " + strings.Join(using, " AND ")
	}
	var texts []string
	for _, w := range writes {
		texts = append(texts, strings.Replace(w.cql, usingMark, clause, 1))
	}
	s.CQL = strings.Join(texts, "; ")
	if len(writes) > 1 && o.unlogged {
		s.CQL = "BEGIN UNLOGGED BATCH " + s.CQL + " APPLY BATCH"
	} else if len(writes) > 1 {
		s.CQL = "BEGIN BATCH " + s.CQL + " APPLY BATCH"
	}
	return s, timestamp
}

// write runs writes to tables of one replication as one statement. A write that ends with an unknown outcome is repeated with the
// same timestamp until it succeeds, so the model stays exact. One that can't be repeated is recorded as unsure.
func (r *productRun) write(via int, o writeOptions, writes ...tableWrite) stepOutcome {
	t := writes[0].table
	level := r.level(t)
	if r.fault.leapt { // the nodes' own time is a year ahead
		o.ttl, o.time = 0, strings.Replace(o.time, "server", "now", 1)
	}
	if o.time == "server" || o.ttl > 0 {
		r.awaitClocks()
	}
	if o.any && r.setup.text("hints") == "long" && r.seenDown() && !r.moves.running {
		level, r.fault.hinted = consistency.Any, true
	}
	s, timestamp := r.statementOf(o, writes)
	s.Level = level
	begun := time.Now()
	_, err := r.send(via, s)
	unsure := false
	switch {
	case err == nil:
	case rejected(err):
		r.failf("refused", "%s: %v", s.CQL, err)
	case hasCode(err, wire.CodeUnavailable) && len(writes) == 1 && !r.tolerates(t):
		return stepRefused // and later checks prove that it had no effect
	case o.time == "server" || writes[0].once:
		r.needFault(s.CQL, err)
		unsure = true
	default:
		r.insist(via, t, s)
	}
	for _, w := range writes {
		r.apply(w, timestamp, o.ttl, begun, unsure)
	}
	return stepRan
}

// needFault fails the run if a request has failed although nothing is wrong and nothing moves.
func (r *productRun) needFault(request string, err error) {
	if rejected(err) || r.healthy() && !r.moves.running {
		r.failf("refused", "%s: %v", request, err)
	}
}

// fill writes one row to every partition, so that every range of a table has data.
func (r *productRun) fill(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", anyTable)
	if t == nil {
		return stepSkipped
	}
	outcome, via := stepRefused, r.coordinator(s)
	for p := range productPartitions {
		k := model.Key{P: p, C: p / 4}
		var one stepOutcome
		if t.Kind == model.Counter {
			one = r.count(via, t, 100, k)
		} else {
			one = r.write(via, optionsOf(s), r.insertion(t, k, r.next(), "v", "u", "x", "j", vectorColumn, model.StaticColumn))
		}
		if one == stepRan {
			outcome = stepRan
		}
	}
	return outcome
}

func (r *productRun) valueOf(s productStep) int {
	switch s.text("value") {
	case "null":
		return model.Null
	case "negative":
		return -r.next()
	}
	return r.next()
}

func (r *productRun) insert(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", rowTable)
	if t == nil {
		return stepSkipped
	}
	w := r.insertion(t, keyOf(s), r.valueOf(s), "v")
	switch value := s.text("value"); {
	case value == "none":
		w = r.insertion(t, keyOf(s), 0)
	case value == "negative" && t.Has[model.Check]:
		statement, _ := r.statementOf(optionsOf(s), []tableWrite{w})
		statement.Level = r.level(t)
		_, err := r.send(r.coordinator(s), statement)
		return r.judge(model.Refuse, statement.CQL, err)
	}
	return r.write(r.coordinator(s), optionsOf(s), w)
}

func (r *productRun) update(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", plainTable)
	if t == nil {
		return stepSkipped
	}
	if !t.HasColumn(s.text("column")) {
		s.args["column"] = "v"
	}
	column, k, value := s.text("column"), keyOf(s), r.valueOf(s)
	w := assignment(t, k, column+" = "+r.literal(t, column, value), cellRecord(k, column, 0, value))
	return r.write(r.coordinator(s), optionsOf(s), w)
}

// collection changes a set, a map or a list. Each list element is a new number, which is also its name in the model.
func (r *productRun) collection(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", plainTable)
	if t == nil {
		return stepSkipped
	}
	column, k, element, value := s.text("column"), keyOf(s), s.number("element"), r.next()
	literal := fmt.Sprintf("{%d: %d}", element, value)
	switch column {
	case "s":
		value, literal = element, fmt.Sprintf("{%d}", element)
	case "l":
		element, literal = value, fmt.Sprintf("[%d]", value)
	}
	added, cleared := cellRecord(k, column, element, value), cellRecord(k, column, model.Whole, model.Null)
	var w tableWrite
	switch op := s.text("op"); {
	case op == "add":
		w = assignment(t, k, fmt.Sprintf("%s = %[1]s + %s", column, literal), added)
	case op == "replace":
		cleared.Timestamp = -1
		w = assignment(t, k, column+" = "+literal, cleared, added)
	case column == "l":
		w = assignment(t, k, "l = null", cleared)
	default:
		w = assignment(t, k, fmt.Sprintf("%s = %[1]s - {%d}", column, element), cellRecord(k, column, element, model.Null))
	}
	w.once = column == "l" && s.text("op") != "remove"
	return r.write(r.coordinator(s), optionsOf(s), w)
}

func (r *productRun) delete(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", anyTable)
	if t == nil {
		return stepSkipped
	}
	if t.Kind != model.Counter {
		return r.write(r.coordinator(s), optionsOf(s), deletion(t, keyOf(s), s.text("what")))
	}
	r.heal() // an increment that is still on its way could arrive after the deletion
	r.awaitClocks()
	cql := fmt.Sprintf("DELETE FROM %s %s", t.FullName(), whereKey(t, keyOf(s)))
	r.insist(r.coordinator(s), t, history.Statement{CQL: cql, Level: r.level(t)})
	t.Counters.Delete(keyOf(s))
	return stepRan
}

// batch inserts into two partitions, one of them in the keyspace's last table, and deletes a row of a third.
func (r *productRun) batch(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", rowTable)
	if t == nil {
		return stepSkipped
	}
	other := t
	for _, candidate := range r.db.Tables() {
		if candidate.Keyspace == t.Keyspace && candidate.Everywhere == t.Everywhere && rowTable(candidate) {
			other = candidate
		}
	}
	key := func(i int) model.Key { return model.Key{P: (s.number("p") + i) % productPartitions, C: s.number("c")} }
	return r.write(r.coordinator(s), optionsOf(s),
		r.insertion(t, key(0), r.next(), "v"), r.insertion(other, key(1), r.next(), "v"), deletion(t, key(2), "row"))
}

func (r *productRun) increment(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", counterTable)
	if t == nil {
		return stepSkipped
	}
	keys := []model.Key{keyOf(s)}
	if s.is("batch") {
		keys = append(keys, model.Key{P: (keys[0].P + 1) % productPartitions, C: keys[0].C})
	}
	return r.count(r.coordinator(s), t, s.number("by"), keys...)
}

func incrementCQL(t *model.Table, k model.Key, by int) string {
	return fmt.Sprintf("UPDATE %s SET n = n + %d %s", t.FullName(), by, whereKey(t, k))
}

// count adds to counters, in a batch if there are several.
func (r *productRun) count(via int, t *model.Table, by int, keys ...model.Key) stepOutcome {
	if slices.ContainsFunc(keys, t.Counters.Deleted) {
		return stepSkipped
	}
	cql := incrementCQL(t, keys[0], by)
	if len(keys) > 1 {
		cql = "BEGIN COUNTER BATCH " + cql + "; " + incrementCQL(t, keys[1], by) + " APPLY BATCH"
	}
	_, err := r.send(via, history.Statement{CQL: cql, Level: r.level(t)})
	if err != nil {
		r.needFault(cql, err)
	}
	if hasCode(err, wire.CodeUnavailable) && len(keys) == 1 {
		return stepRefused
	}
	for _, k := range keys {
		t.Counters.Add(r.next(), model.Increment{Key: k, Delta: by, Unsure: err != nil})
	}
	return stepRan
}
