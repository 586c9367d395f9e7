package history

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/nodedb/nodedb/coordinator/consistency"
)

const (
	// liveLists is how many lists the sessions use at a time, and listAppends how many appends retire one.
	liveLists   = 6
	listAppends = 48

	transactional = " WITH transactional_mode = 'mixed_reads'"
)

// lists are read and appended to by transactions over two tables, by lightweight transactions and plain updates, and
// are read at SERIAL. All of that together must be strictly serializable.
type lists struct {
	suite *Suite
	mu    struct {
		sync.Mutex
		listHistory
		live    [liveLists]int // keys
		appends [liveLists]int
	}
}

func newLists(s *Suite) *lists {
	w := &lists{suite: s}
	w.mu.longest = make([][]int, liveLists)
	for i := range w.mu.live {
		w.mu.live[i] = i
	}
	return w
}

func (w *lists) table(key int) string { return w.suite.table("lists" + strconv.Itoa(key%2)) }

func (w *lists) tables() (list []string) {
	for key := range 2 { // nothing sets the column never
		list = append(list, "CREATE TABLE IF NOT EXISTS "+w.table(key)+" (k int PRIMARY KEY, v list<int>, never int)"+transactional)
	}
	return list
}

func (w *lists) prepare(context.Context, *Session) error { return nil }

// listStep is what a session is about to do.
type listStep struct {
	op             int
	reads, appends []int // keys
}

// draw picks count lists. It appends to the first ones and reads the last ones, which may overlap.
func (w *lists) draw(s *Session, count, appends, reads int) (step listStep) {
	places := s.rand.Perm(liveLists)[:count]
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, place := range places {
		if w.mu.appends[place] >= listAppends {
			w.mu.live[place], w.mu.appends[place] = len(w.mu.longest), 0
			w.mu.longest = append(w.mu.longest, nil)
		}
		if i < appends {
			step.appends = append(step.appends, w.mu.live[place])
			w.mu.appends[place]++
		}
		if i >= count-reads {
			step.reads = append(step.reads, w.mu.live[place])
		}
	}
	step.op = w.mu.begin(step.appends)
	return step
}

func (w *lists) step(ctx context.Context, s *Session) {
	st := &Statement{Level: w.suite.o.Level}
	var step listStep
	switch count, kind := 2+s.rand.IntN(3), s.rand.IntN(12); kind {
	case 0, 1:
		step = w.draw(s, 1, 0, 1)
		st = w.serialRead(step.reads[0])
	case 2:
		step = w.draw(s, 1, 1, 0)
		st.CQL = w.update(step.appends[0], step.op) + " IF never = null"
	case 3:
		step = w.draw(s, 1, 1, 0)
		st.CQL = w.update(step.appends[0], step.op)
	case 4, 5:
		step = w.draw(s, count, 0, count)
		st.CQL = w.transaction(step, "")
	case 6: // its condition fails, and so it only reads
		step = w.draw(s, count, 0, count)
		st.CQL = w.transaction(step, "IF r0.never = 1 THEN "+w.update(step.reads[0], -1)+"; END IF ")
	default:
		appends := 1 + s.rand.IntN(count)
		step = w.draw(s, count, appends, count-s.rand.IntN(appends+1))
		st.CQL = w.transaction(step, "")
	}
	w.note(step, st, s.do(ctx, w.key(slices.Concat(step.appends, step.reads)[0]), st))
}

func (w *lists) key(key int) string { return "lists " + strconv.Itoa(key) }

func (w *lists) serialRead(key int) *Statement {
	return &Statement{CQL: fmt.Sprintf("SELECT v FROM %s WHERE k = %d", w.table(key), key), Level: consistency.Serial}
}

func (w *lists) update(key, value int) string {
	return fmt.Sprintf("UPDATE %s SET v = v + [%d] WHERE k = %d", w.table(key), value, key)
}

func (w *lists) transaction(step listStep, last string) string {
	text := "BEGIN TRANSACTION "
	var selected []string
	for i, key := range step.reads {
		text += fmt.Sprintf("LET r%d = (SELECT v, never FROM %s WHERE k = %d); ", i, w.table(key), key)
		selected = append(selected, fmt.Sprintf("r%d.v", i))
	}
	if len(selected) > 0 {
		text += "SELECT " + strings.Join(selected, ", ") + "; "
	}
	for _, key := range step.appends {
		text += w.update(key, step.op) + "; "
	}
	return text + last + "COMMIT TRANSACTION"
}

func (w *lists) note(step listStep, st *Statement, r Result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.end(step.op, r.Outcome)
	w.mu.ops[step.op].cql = st.CQL
	if r.Outcome != Done || len(step.reads) == 0 {
		return
	}
	values := []string{"null"} // a SELECT of no row
	if len(r.Rows) > 0 {
		values = strings.Split(r.Rows[0], "|")
	}
	for i, key := range step.reads {
		list, ok := parseList(values[min(i, len(values)-1)])
		if !ok || len(values) != len(step.reads) {
			w.report(&anomaly{"invented", key, fmt.Sprintf("%q answers %s", r.Rows, st.CQL)})
			return
		}
		w.report(w.mu.read(step.op, key, list))
	}
}

func parseList(text string) (list []int, ok bool) {
	if text == "null" {
		return nil, true
	}
	text = strings.ReplaceAll(strings.Trim(text, "[]"), ", ", "|")
	return integers(text, 1+strings.Count(text, "|"))
}

func (w *lists) report(a *anomaly) {
	if a != nil {
		w.suite.violation("lists", a.rule, w.key(a.key), a.why)
	}
}

func (w *lists) final(ctx context.Context, s *Session) {
	for key := range w.mu.longest {
		step, st := listStep{op: w.mu.begin(nil), reads: []int{key}}, w.serialRead(key)
		r := s.insist(ctx, "final lists", st)
		if r.Outcome != Done {
			w.report(&anomaly{RuleUnreadable, key, r.Err.Error()})
			return
		}
		w.note(step, st, r)
	}
	w.report(w.mu.check())
}
