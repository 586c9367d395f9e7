package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
	"github.com/nodedb/nodedb/query/changes/changefeed"
)

// checkCDCTable replays the next window of a table's CDC table, if its log has an odd number of streams. That has to
// write exactly the cells and tombstones of the feed, whose copy is compared with the model. The CDC table alone can't
// make such a copy, because its format has no snapshot, and no time at which a TTL ends.
func (r *productRun) checkCDCTable(via int, t *model.Table) {
	c, log := r.logOf(t), r.logIn(via, t)
	if log.Streams%2 == 0 {
		return
	}
	if c.window.IsZero() {
		c.window = time.UnixMicro(max(log.Began, c.gap)).Truncate(time.Millisecond).Add(time.Millisecond)
	}
	events, end := r.feedWindow(via, t, c.window)
	if !end.After(c.window) {
		return
	}
	cql := fmt.Sprintf("SELECT JSON %s FROM %s_scylla_cdc_log WHERE %s", cdcSelection(t), t.FullName(), cdcWindow(c.window, end))
	rows, refused := r.readCDCWindow(via, t, cql)
	truncated := slices.ContainsFunc(events, func(e changefeed.Event) bool { return e.Op == "t" })
	switch {
	case refused != truncated:
		r.failf("wrong log", "%s: refused for a TRUNCATE: %v; the feed has one: %v", cql, refused, truncated)
	case !refused:
		if got, want := replayed(r.cdcEvents(t, rows)), replayed(events); !slices.Equal(got, want) {
			r.failf("wrong log", "%s replays to\n%s\nbut the feed to\n%s", cql, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
	c.window = end
}

// feedWindow returns the events from a time on, and before end. That is the last whole millisecond that is complete.
func (r *productRun) feedWindow(via int, t *model.Table, start time.Time) (events []changefeed.Event, end time.Time) {
	var lines []feedLine
	r.await("unavailable", retryBound, func() string {
		answer := r.feed(via, t, start.Add(-time.Microsecond).UTC().Format(time.RFC3339Nano))
		if answer.err() == nil && strings.Contains(answer.body, `"end":true`) {
			lines = r.feedLines(answer.body)
			return ""
		}
		if !r.tolerates(t) {
			r.heal()
		}
		return fmt.Sprintf("reading the log of %s from %v: %d %s", t.FullName(), start, answer.status, answer.body)
	})
	end = lines[len(lines)-1].Resolved.Truncate(time.Millisecond)
	for _, line := range lines {
		if line.Op != "" && line.Source.TsUs < end.UnixMicro() {
			events = append(events, line.Event)
		}
	}
	return events, end
}

// readCDCWindow repeats a query as the libraries do, unless its window passes a TRUNCATE.
func (r *productRun) readCDCWindow(via int, t *model.Table, cql string) (rows []string, truncated bool) {
	r.await("unavailable", retryBound, func() string {
		var err error
		rows, err = r.send(via, history.Statement{CQL: cql, Level: consistency.Quorum})
		if truncated = err != nil && strings.Contains(err.Error(), "was truncated"); err == nil || truncated {
			return ""
		}
		if rejected(err) {
			r.failf("refused", "%s: %v", cql, err)
		}
		if !r.tolerates(t) {
			r.heal()
		}
		return fmt.Sprintf("%s through node %d: %v", cql, via, err)
	})
	return rows, truncated
}

func isCollection(column string) bool { return column == "s" || column == "m" || column == "l" }

func cdcSelection(t *model.Table) string {
	list := `"cdc$operation" AS op, toUnixTimestamp("cdc$time") AS ms, "cdc$ttl" AS seconds, writetime(p) AS written, p, ` + t.Clustering
	for _, column := range t.Columns {
		if list += fmt.Sprintf(`, %s, "cdc$deleted_%[1]s" AS deleted_%[1]s`, column); isCollection(column) {
			list += fmt.Sprintf(`, "cdc$deleted_elements_%s" AS removed_%[1]s`, column)
		}
	}
	return list
}

// cdcEvents translates rows of cdcSelection as the manual tells consumers to.
func (r *productRun) cdcEvents(t *model.Table, rows []string) (events []changefeed.Event) {
	for _, text := range rows {
		var row map[string]any
		decoder := json.NewDecoder(strings.NewReader(text))
		if decoder.UseNumber(); decoder.Decode(&row) != nil {
			r.failf("wrong log", "a CDC table has the row %s", text)
		}
		e := changefeed.Event{Op: "d", Key: map[string]any{"p": row["p"]}, Timestamp: int64(number(row["written"]))}
		if e.Source.TsUs = int64(number(row["ms"])) * 1000; row[t.Clustering] != nil {
			e.Key[t.Clustering] = row[t.Clustering]
		}
		switch op := number(row["op"]); op {
		case 1, 2:
			e.Op, e.Inserted = "u", op == 2
			setWritten(&e, t, row)
		case 3:
			e.Scope = "row"
		case 4:
			e.Scope = "partition"
		case 5, 6:
			e.Scope, e.Range = "range", &changefeed.Range{Start: e.Key, StartInclusive: op == 5}
		default:
			rows := events[len(events)-1].Range
			rows.End, rows.EndInclusive = e.Key, op == 7
			continue
		}
		events = append(events, e)
	}
	return events
}

func setWritten(e *changefeed.Event, t *model.Table, row map[string]any) {
	if e.After, e.Elements = map[string]any{}, map[string]changefeed.Elements{}; row["seconds"] != nil {
		e.TTL = int32(number(row["seconds"]))
	}
	for _, column := range t.Columns {
		deleted := row["deleted_"+column] == true
		if !isCollection(column) {
			if deleted || row[column] != nil {
				e.After[column] = row[column]
			}
			continue
		}
		elements := changefeed.Elements{Cleared: deleted}
		elements.Put, _ = row[column].([]any)
		elements.Removed, _ = row["removed_"+column].([]any)
		pairs, _ := row[column].(map[string]any)
		for key, value := range pairs {
			elements.Put = append(elements.Put, []any{key, value})
		}
		e.Elements[column] = elements
	}
}

// replayed lists what events write, each with its time in the log, sorted.
func replayed(events []changefeed.Event) (lines []string) {
	for _, e := range events {
		for _, w := range recordsOf(&e) {
			lines = append(lines, fmt.Sprintf("at %d ms: partition %d, rows %d to %d, %v = %d, timestamp %d, TTL %d",
				e.Source.TsUs/1000, w.P, w.From, w.To, w.Cell, w.Value, w.Timestamp, e.TTL))
		}
	}
	slices.Sort(lines)
	return lines
}
