package sim

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/query/changes/changefeed"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// productLog is a consumer of one table's change log, and what the table held at some moments of its history.
type productLog struct {
	start     string // the first position after the snapshot; "": the snapshot has not been read
	position  string
	delivered []string        // the positions of the events after start
	seen      map[string]bool // those events, without their places in the log
	columns   map[string]changefeed.Column
	copy      model.Rows
	moments   []productMoment
	window    time.Time // where the next read of the CDC table begins
	gap       int64     // the time of the last loss that the consumer knows of, in microseconds
}

type productMoment struct {
	at   time.Time
	rows model.Rows
}

// logOptions returns the options that give a table a change log, and notes them in the model.
func logOptions(s productStep, t *model.Table) string {
	keep := historyOf(s, t)
	t.Has[model.ChangeLog], t.Has[model.History] = true, keep != "off"
	return fmt.Sprintf("cdc = {'enabled': true, 'streams': %d} AND history = '%s'", s.number("streams"), keep)
}

func mayBeLogged(t *model.Table) bool { return rowTable(t) && !t.Everywhere }
func loggedTable(t *model.Table) bool { return t.Has[model.ChangeLog] }

// enableChangeLog gives a table a change log, also under a fault. A table that has one gets another history.
func (r *productRun) enableChangeLog(s productStep) stepOutcome {
	return r.onTable(s, mayBeLogged, func(t *model.Table) stepOutcome {
		if loggedTable(t) {
			r.logOf(t).moments, t.Has[model.History] = nil, historyOf(s, t) != "off"
			return r.ddl(model.Accept, "ALTER TABLE %s WITH history = '%s'", t.FullName(), historyOf(s, t))
		}
		r.ddl(model.Accept, "ALTER TABLE %s WITH %s", t.FullName(), logOptions(s, t))
		r.consume(r.coordinator(s), t)
		return stepRan
	})
}

func (r *productRun) disableChangeLog(s productStep) stepOutcome {
	return r.onTable(s, loggedTable, func(t *model.Table) stepOutcome {
		position := r.logOf(t).position
		t.Has[model.ChangeLog], t.Has[model.History] = false, false
		delete(r.logs, t)
		r.ddl(model.Accept, "ALTER TABLE %s WITH cdc = false AND history = 'off'", t.FullName())
		if r.healthy() {
			r.judge(model.Refuse, "reading a deleted log", r.feed(r.coordinator(s), t, position).err())
		}
		return stepRan
	})
}

// renewLogs replaces the logs that may have lost their only replica, as the manual advises.
func (r *productRun) renewLogs() {
	for _, t := range r.db.Tables() {
		if r.lostLogs[t] && loggedTable(t) {
			delete(r.logs, t)
			t.Has[model.History] = false
			r.ddl(model.Accept, "ALTER TABLE %s WITH cdc = false AND history = 'off'", t.FullName())
			r.ddl(model.Accept, "ALTER TABLE %s WITH cdc = {'enabled': true, 'streams': 2}", t.FullName())
		}
	}
	clear(r.lostLogs)
}

func (r *productRun) logOf(t *model.Table) *productLog {
	if r.logs[t] == nil {
		r.logs[t] = &productLog{position: "snapshot", seen: map[string]bool{}}
	}
	return r.logs[t]
}

// logIn returns a table's log as a node knows it.
func (r *productRun) logIn(via int, t *model.Table) *schema.ChangeLog {
	if table, ok := r.metadata(via).Catalog.Table(t.Keyspace, t.Name); ok {
		return table.Log
	}
	return nil
}

// publishes reports whether a table has the quorums that its log requires, once all nodes are up.
func (r *productRun) publishes(t *model.Table) bool {
	return loggedTable(t) && !r.lostLogs[t] && r.level(t) == consistency.Quorum
}

func (r *productRun) feed(via int, t *model.Table, from string) httpAnswer {
	return r.request(via, "GET /v1/changes/"+t.FullName()+"?to=now&from="+from, nil, "")
}

// consumeStep reads a log under the present fault, as far as that gets.
func (r *productRun) consumeStep(s productStep) stepOutcome {
	return r.onTable(s, r.publishes, func(t *model.Table) stepOutcome {
		if r.consume(r.coordinator(s), t) != "" {
			return stepRefused
		}
		return stepRan
	})
}

// consume resumes a table's consumer. It returns "" if that has caught up, or else why not.
func (r *productRun) consume(via int, t *model.Table) string {
	if !r.publishes(t) {
		return "the table has no quorum"
	}
	c := r.logOf(t)
	if c.start == "" {
		c.copy, c.columns = model.Rows{Grace: math.MaxInt64}, nil
	}
	answer := r.feed(via, t, c.position)
	if answer.status != http.StatusOK {
		if answer.status > 0 && answer.status < http.StatusInternalServerError && r.logIn(via, t) != nil {
			r.failf("wrong log", "%s from %s through node %d: %v", t.FullName(), c.position, via, answer.err())
		}
		return answer.err().Error()
	}
	for _, line := range r.feedLines(answer.body) {
		if err := c.take(&line); err != nil {
			r.failf("wrong log", "%s through node %d: %v: %+v", t.FullName(), via, err, line.Event)
		}
		if line.End {
			return ""
		}
	}
	return fmt.Sprintf("the feed of %s ends with %s", t.FullName(), answer.body[max(0, len(answer.body)-400):])
}

func (r *productRun) feedLines(body string) (lines []feedLine) {
	for text := range strings.Lines(body) {
		var line feedLine
		decoder := json.NewDecoder(strings.NewReader(text))
		if decoder.UseNumber(); decoder.Decode(&line) != nil || strings.Contains(string(line.Error), `"status":410`) {
			r.failf("wrong log", "a feed has the line %s", text)
		}
		lines = append(lines, line)
	}
	return lines
}

// take checks a line's place in the log, and applies it to the copy.
func (c *productLog) take(line *feedLine) error {
	if line.Schema != nil {
		return c.followSchema(line.Schema)
	}
	if line.Op != "" && line.Position != "" {
		content := line.Event
		content.Position, content.TsMs, content.Source = "", 0, changefeed.Source{TxID: line.Source.TxID}
		text, _ := json.Marshal(content) // it was JSON
		if c.seen[string(text)] || c.start != "" && line.Position <= c.position {
			return fmt.Errorf("an event is repeated, or not after %s", c.position)
		}
		if c.seen[string(text)] = true; c.start != "" {
			c.delivered = append(c.delivered, line.Position)
		}
	}
	if line.Position != "" {
		if c.position = line.Position; c.start == "" {
			c.start = line.Position
		}
	}
	if line.Op == "t" {
		c.copy = model.Rows{Grace: c.copy.Grace}
	} else if line.Op != "" {
		c.copy.Write(time.Time{}, recordsOf(&line.Event)...)
	}
	return nil
}

// followSchema drops the values of the columns that were dropped, even if they have been added again.
func (c *productLog) followSchema(text json.RawMessage) error {
	var line changefeed.Schema
	err := json.Unmarshal(text, &line.Schema)
	columns := map[string]changefeed.Column{}
	for _, column := range line.Schema.Columns {
		if columns[column.Name] = column; column.DroppedUpTo != nil {
			c.copy.DropCells(column.Name, *column.DroppedUpTo)
		}
	}
	for name, was := range c.columns {
		if columns[name].ID != was.ID {
			c.copy.DropColumn(name)
		}
	}
	c.columns = columns
	return err
}

// modelValue returns the number that a column's value stands for in the model.
func modelValue(value any) int {
	if fields, ok := value.(map[string]any); ok { // the names of a type's fields have digits
		value = slices.Collect(maps.Values(fields))
	}
	text, _ := json.Marshal(value) // it was JSON
	return append(numbersIn(string(text)), model.Null)[0]
}

// clusteringOf returns the clustering value in a key or a bound, whichever name the column has.
func clusteringOf(key map[string]any, missing int) int {
	for _, name := range []string{"c", "d"} {
		if value, ok := key[name]; ok {
			return modelValue(value)
		}
	}
	return missing
}

// recordsOf translates an event as the manual tells consumers to.
func recordsOf(e *changefeed.Event) (records []model.Record) {
	k := model.Key{P: modelValue(e.Key["p"]), C: clusteringOf(e.Key, model.Static)}
	add := func(column string, element, value int, earlier int64) {
		record := cellRecord(k, column, element, value)
		if record.Timestamp = e.Timestamp - earlier; e.ExpiresAt != 0 && value != model.Null {
			record.Dies, record.Dead = time.Unix(e.ExpiresAt, 0), time.Unix(e.ExpiresAt, 0)
		}
		records = append(records, record)
	}
	if e.Op == "d" {
		add("", 0, model.Null, 0)
		records[0].From, records[0].To = deletedRows(e, k.C)
		return records
	}
	if e.Op == "c" || e.Inserted {
		add(model.Marker, 0, 0, 0)
	}
	for column, value := range e.After {
		_, inKey := e.Key[column]
		if _, collection := e.Elements[column]; !inKey && !collection {
			add(column, 0, modelValue(value), 0)
		}
	}
	for column, elements := range e.Elements {
		if elements.Cleared {
			add(column, model.Whole, model.Null, 1)
		}
		for _, put := range elements.Put {
			element, value := put, put
			if pair, ok := put.([]any); ok {
				element, value = pair[map[string]int{"m": 0, "l": 1}[column]], pair[1]
			}
			add(column, modelValue(element), modelValue(value), 0)
		}
		for _, element := range elements.Removed {
			if column != "l" { // scripts remove no single element of a list; in a snapshot it has expired
				add(column, modelValue(element), model.Null, 0)
			}
		}
	}
	return records
}

func deletedRows(e *changefeed.Event, row int) (from, to int) {
	switch e.Scope {
	case "row":
		return row, row
	case "partition":
		return math.MinInt, math.MaxInt
	}
	from, to = clusteringOf(e.Range.Start, model.Static+1), clusteringOf(e.Range.End, math.MaxInt)
	if !e.Range.StartInclusive {
		from++
	}
	if !e.Range.EndInclusive {
		to--
	}
	return from, to
}

// awaitLog waits until a table's log has started and its history has begun. That requires all nodes.
func (r *productRun) awaitLog(via int, t *model.Table) {
	starting := func() string {
		if log := r.logIn(via, t); log == nil || log.Starting || log.Filling() != nil {
			return fmt.Sprintf("the log of %s has not started: %+v", t.FullName(), log)
		}
		return ""
	}
	if starting() != "" {
		r.withdrawWish()
		r.settle()
		r.await("wrong log", quietBound, starting)
	}
}

// checkChangeLog compares the replayed log with the model, and reads of the past with the model's past.
func (r *productRun) checkChangeLog(via int, t *model.Table) {
	if log := r.logIn(via, t); (log != nil) != loggedTable(t) || log != nil && (log.Keep > 0) != t.Has[model.History] {
		r.failf("wrong schema", "%s through node %d has the change log %+v", t.FullName(), via, log)
	}
	if !r.publishes(t) {
		return
	}
	r.awaitLog(via, t)
	begun := time.Now()
	if (r.hasFault("hang", "deaf") || r.fault.failover.acceptedLoss) && !r.tolerates(t) {
		r.heal() // the feed would wait for a quorum, or get a gap when a later request heals the fault
	}
	catchUp := func() string {
		why := r.consume(via, t)
		if why != "" && !r.tolerates(t) {
			r.heal()
		}
		return why
	}
	if r.tolerates(t) || catchUp() != "" { // the feed's wait for a quorum that is down does not count towards the bound
		r.await("unavailable", retryBound, catchUp)
	}
	c := r.logOf(t)
	if differences := r.viewSince(t, begun).DifferencesOfCopy(c.copy.Read(time.Now(), time.Now())); len(differences) > 0 {
		r.failf("wrong log", "the replayed log of %s: %s", t.FullName(), strings.Join(differences, "; "))
	}
	r.checkCDCTable(via, t)
	for _, m := range c.moments[max(0, len(c.moments)-4):] {
		r.checkMoment(via, t, m)
	}
}

func (r *productRun) checkMoment(via int, t *model.Table, m productMoment) {
	if r.fault.leapt || time.Since(m.at) > time.Duration(r.logIn(via, t).Keep)*time.Second-retryBound-clockLead {
		return
	}
	cql := r.selectAll(t) + " AS OF SYSTEM TIME '" + m.at.UTC().Format(time.RFC3339Nano) + "'"
	rows := r.insist(via, t, history.Statement{CQL: cql, Level: consistency.Quorum})
	r.compareRows(fmt.Sprintf("%s through node %d", cql, via), t, rows, m.rows.Read(m.at, m.at))
}

// remember notes what a table holds now. Later checks read it as of this moment.
func (r *productRun) remember(s productStep) stepOutcome {
	return r.onTable(s, func(t *model.Table) bool { return t.Has[model.History] && r.publishes(t) }, func(t *model.Table) stepOutcome {
		r.deliverHints()
		r.awaitLog(r.coordinator(s), t)
		r.awaitClocks()
		r.sleep(time.Millisecond)
		c := r.logOf(t)
		c.moments = append(c.moments, productMoment{time.Now(), t.Rows.Clone(time.Now())})
		return stepRan
	})
}

// rereadLog requires that a log still has exactly the events that were delivered. One that was added below a watermark
// shows only here.
func (r *productRun) rereadLog(via int, t *model.Table) {
	c := r.logs[t]
	if c == nil || c.start == "" || !r.publishes(t) {
		return
	}
	var positions []string
	r.await("unavailable", retryBound, func() string {
		answer := r.feed(via, t, c.start)
		if answer.err() != nil || !strings.Contains(answer.body, `"end":true`) {
			return fmt.Sprintf("reading the log of %s again: %d %s", t.FullName(), answer.status, answer.body)
		}
		for _, line := range r.feedLines(answer.body) {
			if line.Op != "" && line.Position <= c.position {
				positions = append(positions, changeOf(line.Position))
			}
		}
		return ""
	})
	for _, position := range positions { // events of dropped columns have disappeared
		if !slices.ContainsFunc(c.delivered, func(p string) bool { return changeOf(p) == position }) && position > c.start {
			r.failf("wrong log", "the change %s of %s has appeared below a watermark", position, t.FullName())
		}
	}
}

// changeOf cuts the number of the event, which depends on the schema, off a position.
func changeOf(position string) string { return position[:len(position)-14] }
