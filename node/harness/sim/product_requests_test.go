package sim

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

var columnV, columnZ = model.Cell{Column: "v"}, model.Cell{Column: model.StaticColumn}

// steadyView prepares for a request that reads a table and writes with the coordinator's timestamp. It returns what the
// table holds, and will hold while the request runs; ok is false if the request has to be skipped.
func (r *productRun) steadyView(t *model.Table) (view model.View, ok bool) {
	if t == nil || r.fault.leapt {
		return nil, false
	}
	r.deliverHints()
	r.level(t)
	r.awaitClocks()
	for t.Rows.Expiring(time.Now(), time.Now().Add(time.Minute)) {
		r.sleep(time.Second)
	}
	return t.Read(time.Now(), time.Now()), true
}

// lwt runs a lightweight transaction, and judges whether it was applied.
func (r *productRun) lwt(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", plainTable)
	view, ok := r.steadyView(t)
	k, value := keyOf(s), r.next()
	row, exact := view.Row(k)
	if !ok || !exact || r.level(t) != consistency.Quorum {
		return stepSkipped
	}
	old, has := row[columnV]
	w, condition, want := assignment(t, k, fmt.Sprint("v = ", value), cellRecord(k, "v", 0, value)), "", false
	switch kind := s.text("if"); {
	case kind == "not-exists":
		w, condition, want = r.insertion(t, k, value, "v"), "NOT EXISTS", row == nil
	case kind == "exists":
		w, condition, want = deletion(t, k, "row"), "EXISTS", row != nil
	case kind == "equal" && has:
		condition, want = fmt.Sprint("v = ", old), true
	default:
		condition = fmt.Sprint("v = ", value)
	}
	cql, via, begun := strings.Replace(w.cql, usingMark, "", 1)+" IF "+condition, r.coordinator(s), time.Now()
	rows, err := r.send(via, history.Statement{CQL: cql, Level: consistency.Quorum})
	applied := err == nil && strings.HasPrefix(strings.ToLower(rows[0]), "true")
	if err != nil { // a serial read decides a transaction that was left open
		r.needFault(cql, err)
		read := fmt.Sprintf("SELECT v FROM %s %s", t.FullName(), whereKey(t, k))
		rows = r.insist(via, t, history.Statement{CQL: read, Level: consistency.Serial})
		applied = slices.Equal(rows, []string{fmt.Sprint(value)}) || condition == "EXISTS" && want && len(rows) == 0
	}
	if applied && !want || !applied && want && err == nil {
		r.failf("wrong data", "%s: applied is %t, but the row was %v", cql, applied, row)
	}
	if applied {
		r.apply(w, time.Now().UnixMicro(), 0, begun, false)
	} else if err != nil {
		return stepRefused
	}
	return stepRan
}

// repeatKeyed sends a request again with its Idempotency-Key, through all nodes in turn, until the answer is final. It
// reports whether the request was done. If not, the database has said that it can't know. kept says that the first
// attempt succeeded without a fault, so that the database has to know.
func (r *productRun) repeatKeyed(route string, body any, key string, kept bool) (done bool) {
	kept = kept && !r.moves.running
	r.await("unavailable", retryBound, func() string {
		answer := r.request(r.usable()[r.next()%len(r.usable())], route, body, key)
		if done = answer.status == http.StatusOK; done || answer.status == http.StatusConflict {
			return ""
		}
		r.heal()
		return fmt.Sprintf("%s %v: %v", route, body, answer.err())
	})
	if kept && !done {
		r.failf("refused", "%s %v succeeded, and its repeat was answered with a conflict", route, body)
	}
	r.adoptKeyspaces()
	return done
}

// httpWrite sends a write that is not idempotent over HTTP, at least twice with one Idempotency-Key.
func (r *productRun) httpWrite(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", func(t *model.Table) bool { return t.Kind != model.Keys })
	k, value := keyOf(s), r.next()
	if _, ok := r.steadyView(t); !ok || t.Counters.Deleted(k) {
		return stepSkipped
	}
	if s.text("route") == "load" && t.Kind == model.Plain {
		return r.load(s, t)
	}
	w := assignment(t, k, fmt.Sprintf("l = l + [%d]", value), cellRecord(k, "l", value, value))
	cql, kind := strings.Replace(w.cql, usingMark, "", 1), "logged"
	if t.Kind == model.Counter {
		cql, kind = incrementCQL(t, k, 1), "counter"
	}
	route, body := "POST /v1/query", map[string]any{"cql": cql}
	if s.text("route") == "batch" {
		route, body = "POST /v1/batch", map[string]any{"type": kind, "statements": []any{body}}
	}
	body["consistency"] = r.level(t).String()
	key, begun := fmt.Sprint("key-", value), time.Now()
	first := r.request(r.coordinator(s), route, body, key)
	if first.status != http.StatusOK {
		r.needFault(cql, first.err())
	}
	unsure := !r.repeatKeyed(route, body, key, r.healthy() && first.status == http.StatusOK) && first.status != http.StatusOK
	if t.Kind == model.Counter {
		t.Counters.Add(value, model.Increment{Key: k, Delta: 1, Unsure: unsure})
	} else {
		r.apply(w, time.Now().UnixMicro(), 0, begun, unsure)
	}
	return stepRan
}

// load uploads a CSV file with a row for each partition, which the loader sorts. The step's key comes a second time, and that
// last line must win. In every third file it has a null, which must clear the old value. Every other file is sent twice,
// as if the first response had been lost, and is resumed the second time.
func (r *productRun) load(s productStep, t *model.Table) stepOutcome {
	if r.settle(); !r.localIsQuorum(r.placed(t)) {
		return stepSkipped
	}
	k, value, begun := keyOf(s), r.next(), time.Now()
	route := fmt.Sprintf("POST /v1/load/%s/%s", t.Keyspace, t.Name)
	w, field := r.insertion(t, k, value, "v"), fmt.Sprint(value)
	if value%3 == 0 {
		w, field = r.insertion(t, k, value), ""
		w.records = append(w.records, cellRecord(k, "v", 0, model.Null))
	}
	file := fmt.Sprintf("p,%s,v\n", t.Clustering)
	for p := range productPartitions {
		earlier := r.next()
		file += fmt.Sprintf("%d,%s,%d\n", p, t.Written(k.C), earlier)
		if p != k.P {
			w.records = append(w.records, r.insertion(t, model.Key{P: p, C: k.C}, earlier, "v").records...)
		}
	}
	file += fmt.Sprintf("%d,%s,%s\n", k.P, t.Written(k.C), field)
	for _, query := range []string{"", "?resume=true"}[:1+value%2] {
		r.judge(model.Accept, route+query, r.request(r.coordinator(s), route+query, file, "").err())
	}
	r.apply(w, time.Now().UnixMicro(), 0, begun, false)
	return stepRan
}

// insertSelect copies the values of v from one table to another, or to itself, and adds a number to each. A node may be
// down meanwhile, so that only some of the rows can be written.
func (r *productRun) insertSelect(s productStep) stepOutcome {
	if s.text("how") != "up" && r.healthy() {
		r.down(s)
	}
	from, into := r.chooseTable(s, "table", plainTable), r.chooseTable(s, "into", plainTable)
	view, ok := r.steadyView(from)
	if !ok || !view.Exact() {
		return stepSkipped
	}
	if r.level(from) != r.level(into) || from.Decimal != into.Decimal {
		into = from
	}
	offset := 1000 * r.next()
	cql := fmt.Sprintf("INSERT INTO %s (p, %s, v) SELECT p, %s, v + %d FROM %s WHERE v > 0",
		into.FullName(), into.Clustering, from.Clustering, offset, from.FullName())
	begun, level := time.Now(), r.level(from)
	var done bool
	if s.is("key") {
		done = r.keyedInsertSelect(r.coordinator(s), into, map[string]any{"cql": cql, "consistency": level.String()})
	} else if _, err := r.send(r.coordinator(s), history.Statement{CQL: cql, Level: level}); err != nil {
		r.needFault(cql, err)
	} else {
		done = true
	}
	for _, k := range view.Keys() {
		if row, _ := view.Row(k); row[columnV] > 0 {
			r.apply(r.insertion(into, k, row[columnV]+offset, "v"), time.Now().UnixMicro(), 0, begun, !done)
		}
	}
	return stepRan
}

// keyedInsertSelect sends the request twice. What the first attempt has written must not be written again.
func (r *productRun) keyedInsertSelect(via int, into *model.Table, body map[string]any) (done bool) {
	const route = "POST /v1/query"
	key, begun := fmt.Sprint("key-", r.next()), time.Now().UnixMicro()
	first := r.request(via, route, body, key)
	if first.status != http.StatusOK {
		r.needFault(fmt.Sprint(body), first.err())
	}
	healthy := r.healthy()
	r.heal()
	r.awaitClocks()
	written := func() []string {
		cql := fmt.Sprintf("SELECT p, %s, writetime(v) FROM %s", into.Clustering, into.FullName())
		rows := r.insist(via, into, history.Statement{CQL: cql, Level: r.level(into)})
		return slices.DeleteFunc(rows, func(row string) bool {
			numbers := numbersIn(row)
			return len(numbers) < 3 || int64(numbers[2]) < begun
		})
	}
	before := written()
	done = r.repeatKeyed(route, body, key, healthy && first.status == http.StatusOK) || first.status == http.StatusOK
	after := written()
	for _, row := range before {
		if !slices.Contains(after, row) {
			r.failf("done twice", "%v wrote %v (p, c, write time). After a repeat with its key there is %v", body, before, after)
		}
	}
	return done
}
