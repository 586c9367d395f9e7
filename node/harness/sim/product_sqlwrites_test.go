package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/history"
	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// sqlChange is what a SQL write does to one row.
type sqlChange struct {
	key   model.Key
	write tableWrite
	value int // of v afterwards, which differs from the one before; model.Null if there is none
}

// sqlWrite runs an INSERT, UPDATE or DELETE that only SQL has, and judges its row count.
func (r *productRun) sqlWrite(s productStep) stepOutcome {
	t := r.chooseTable(s, "table", plainTable)
	view, ok := r.steadyView(t)
	if !ok || !view.Exact() || r.level(t) != consistency.Quorum {
		return stepSkipped
	}
	if t.Rows.Expiring(time.Now(), time.Now().Add(2*time.Hour)) {
		return stepSkipped // an UPDATE keeps expiry times, which the model does not show
	}
	text, changes := r.sqlChanges(s, t, view)
	via, begun := r.coordinator(s), time.Now()
	rows, err := r.send(via, history.Statement{CQL: chooseSQL + text, Level: consistency.Quorum})
	if err != nil {
		r.needFault(text, err)
	} else if r.result.statements[text] = true; !slices.Equal(rows, []string{fmt.Sprint(len(changes))}) {
		r.failf("wrong data", "%s: it reports %v rows, but the model has %d", text, rows, len(changes))
	}
	for _, c := range changes {
		plain := s.text("how") == "values"
		if err == nil || plain || r.wasChanged(via, t, c) {
			r.apply(c.write, time.Now().UnixMicro(), 0, begun, err != nil && plain)
		}
	}
	return stepRan
}

// wasChanged decides a transaction that a failed statement may have left open, by a serial read.
func (r *productRun) wasChanged(via int, t *model.Table, c sqlChange) bool {
	read := fmt.Sprintf("SELECT v FROM %s %s", t.FullName(), whereKey(t, c.key))
	rows := r.insist(via, t, history.Statement{CQL: read, Level: consistency.Serial})
	if c.value == model.Null {
		return len(rows) == 0 || len(numbersIn(rows[0])) == 0
	}
	return slices.Equal(rows, []string{fmt.Sprint(c.value)})
}

func (r *productRun) sqlChanges(s productStep, t *model.Table, view model.View) (text string, changes []sqlChange) {
	how, offset := s.text("how"), 1000*r.next()
	if how == "values" || how == "upsert" || how == "do-nothing" {
		return r.sqlInsertions(s, t, view)
	}
	for _, k := range view.Keys() {
		row, _ := view.Row(k)
		if k.P > s.number("p") || row[columnV] <= 0 {
			continue
		}
		switch how {
		case "add":
			value := row[columnV] + offset
			changes = append(changes, sqlChange{k, assignment(t, k, "", cellRecord(k, "v", 0, value)), value})
		case "null":
			w := assignment(t, k, "", cellRecord(k, "v", 0, model.Null))
			if _, marked := row[model.Cell{Column: model.Marker}]; !marked { // it gets one, so that it stays
				w = r.insertion(t, k, model.Null, "v")
			}
			changes = append(changes, sqlChange{k, w, model.Null})
		default:
			changes = append(changes, sqlChange{k, deletion(t, k, "row"), model.Null})
		}
	}
	head := map[string]string{
		"add":    fmt.Sprintf("UPDATE %s SET v = v + %d", t.FullName(), offset),
		"null":   "UPDATE " + t.FullName() + " SET v = NULL",
		"delete": "DELETE FROM " + t.FullName(),
	}
	return fmt.Sprintf("%s WHERE p <= %d AND v > 0", head[how], s.number("p")), changes
}

// sqlInsertions inserts into two partitions.
func (r *productRun) sqlInsertions(s productStep, t *model.Table, view model.View) (text string, changes []sqlChange) {
	how := s.text("how")
	text = fmt.Sprintf("INSERT INTO %s AS old (p, %s, v) VALUES ", t.FullName(), t.Clustering)
	for i, separator := range []string{", ", " "} {
		k, value := model.Key{P: (s.number("p") + i) % productPartitions, C: s.number("c")}, r.next()
		text += fmt.Sprintf("(%d, %s, %d)%s", k.P, t.Written(k.C), value, separator)
		switch row, _ := view.Row(k); {
		case row == nil || how == "values":
			changes = append(changes, sqlChange{k, r.insertion(t, k, value, "v"), value})
		case how == "upsert":
			value += 1000 * max(0, row[columnV]%1000)
			changes = append(changes, sqlChange{k, assignment(t, k, "", cellRecord(k, "v", 0, value)), value})
		}
	}
	switch how {
	case "upsert":
		text += fmt.Sprintf("ON CONFLICT (p, %s) DO UPDATE SET v = excluded.v + 1000 * greatest(0, old.v %% 1000)", t.Clustering)
	case "do-nothing":
		text += "ON CONFLICT DO NOTHING"
	}
	return text, changes
}
