package history

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/query/wire"
)

// things are a few objects, such as rows, that all sessions change by statements with conditions and read at SERIAL. What they were told of one has to be the history of a thing that does
// one change at a time (porcupine). A statement that ended in a timeout may have been done at any moment since, until somebody was told of the thing again: what isn't there then never
// will be. Where the answer never came, the statement may still lie before a node that stands still, and be done any time later.
type things struct {
	suite *Suite
	name  string // of the workload and its table
	start any    // what a thing is at first, comparable
	mu    struct {
		sync.Mutex
		at   [thingCount]int // the numbers of those that sessions turn to now
		told [][]porcupine.Operation
	}
}

const (
	thingCount = 24
	// thingSteps bounds the operations on one: how long it takes to find their order grows with them.
	thingSteps = 150
	// judgement bounds the search for an order. One that isn't found in time counts as none.
	judgement = 60 * time.Second
)

// change is what a session asked of a thing.
type change interface {
	cql(table string, thing int) string
	// on says whether its conditions hold, and what the thing is after it. One that only looks leaves it as it is.
	on(thing any) (holds bool, after any)
	// read says what an answer tells of the thing before the change; nil: nothing. row is what follows [applied], or the rows of a SELECT.
	read(rows []string) (thing any, err error)
}

// told is the answer.
type told struct {
	unknown bool
	ended   int64 // with unknown: when the coordinator said that it has given up; 0: it never did
	settled bool  // with unknown: it was done until a known moment, or never will be
	applied bool
	thing   any // nil: not told
}

func newThings(s *Suite, name string, start any) *things {
	t := &things{suite: s, name: name, start: start}
	for i := range t.mu.at {
		t.mu.at[i] = i
	}
	t.mu.told = make([][]porcupine.Operation, thingCount)
	return t
}

func (t *things) key(thing int) string { return fmt.Sprintf("%s %d", t.name, thing) }

// draw gives a thing, and what was told of it so far.
func (t *things) draw(s *Session) (thing int, history []porcupine.Operation) {
	place := s.rand.IntN(thingCount)
	t.mu.Lock()
	defer t.mu.Unlock()
	if thing = t.mu.at[place]; len(t.mu.told[thing]) >= thingSteps {
		thing = len(t.mu.told)
		t.mu.told = append(t.mu.told, nil)
		t.mu.at[place] = thing
	}
	return thing, t.mu.told[thing]
}

// ask runs a change and notes its answer. looks: it is a SELECT.
func (t *things) ask(ctx context.Context, s *Session, thing int, c change, looks bool) {
	st := &Statement{CQL: c.cql(t.suite.table(t.name), thing), Level: t.suite.o.Level}
	if looks {
		st.Level = consistency.Serial
	}
	begun := time.Now().UnixNano()
	r := s.do(ctx, t.key(thing), st)
	ended := time.Now().UnixNano()
	if r.Outcome == Refused || r.Outcome == Unknown && looks {
		return
	}
	var a told
	var err error
	switch {
	case r.Outcome == Unknown:
		a.unknown = true
		if errors.As(r.Err, new(*wire.Error)) {
			a.ended = ended
		}
		ended = math.MaxInt64
	case looks:
		a.applied = true
		a.thing, err = c.read(r.Rows)
	default:
		err = a.read(c, r.Rows)
	}
	if err != nil {
		t.suite.violation(t.name, "invented", t.key(thing), err.Error())
		return
	}
	t.note(thing, porcupine.Operation{ClientId: s.id, Input: c, Output: a, Call: begun, Return: ended})
}

// read takes the answer to a statement with conditions: [applied] and, where that is false and there is a row, its columns.
func (a *told) read(c change, rows []string) error {
	if len(rows) == 0 {
		return fmt.Errorf("%q answers a conditional statement", rows)
	}
	applied, row, columns := strings.Cut(rows[0], "|")
	a.applied = strings.EqualFold(applied, "true")
	if a.applied || !strings.EqualFold(applied, "false") {
		return nil
	}
	rest := []string{row}
	if !columns {
		rest = nil
	}
	var err error
	a.thing, err = c.read(rest)
	return err
}

func (t *things) note(thing int, op porcupine.Operation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.told[thing] = append(t.mu.told[thing], op)
}

// oneAtATime is how a thing behaves that does one change at a time.
func (t *things) oneAtATime() porcupine.Model {
	model := porcupine.NondeterministicModel{
		Init: func() []any { return []any{t.start} },
		Step: func(thing, input, output any) []any {
			a := output.(told)
			holds, after := input.(change).on(thing)
			if !holds {
				after = thing
			}
			switch {
			case a.unknown && a.settled && after != thing:
				return []any{thing, after}
			case a.unknown:
				return []any{after} // never is the same as last
			case a.applied != holds || a.thing != nil && a.thing != thing:
				return nil
			}
			return []any{after}
		},
	}
	return model.ToModel()
}

// settle gives what was given up an end: before all that was asked since and answered.
func settle(history []porcupine.Operation) []porcupine.Operation {
	out := append([]porcupine.Operation(nil), history...)
	for i := range out {
		a := out[i].Output.(told)
		if a.ended == 0 {
			continue
		}
		for _, later := range history {
			if later.Call > a.ended && !later.Output.(told).unknown {
				out[i].Return, a.settled = min(out[i].Return, later.Call-1), true
			}
		}
		out[i].Output = a
	}
	return out
}

// judge reads each thing for the last time, and looks for an order of all that was told of it.
func (t *things) judge(ctx context.Context, s *Session, look change) {
	model := t.oneAtATime()
	for thing := range t.mu.told {
		begun := time.Now().UnixNano()
		r := s.insist(ctx, "final "+t.name, &Statement{CQL: look.cql(t.suite.table(t.name), thing), Level: consistency.Serial})
		if r.Outcome != Done {
			t.suite.violation(t.name, RuleUnreadable, t.key(thing), r.Err.Error())
			continue
		}
		is, err := look.read(r.Rows)
		if err != nil {
			t.suite.violation(t.name, "invented", t.key(thing), err.Error())
			continue
		}
		t.note(thing, porcupine.Operation{ClientId: s.id, Input: look, Output: told{applied: true, thing: is}, Call: begun, Return: time.Now().UnixNano()})
		if result := porcupine.CheckOperationsTimeout(model, settle(t.mu.told[thing]), judgement); result != porcupine.Ok {
			t.suite.violation(t.name, "order", t.key(thing), fmt.Sprintf("no order of %d operations gives these answers (%s)", len(t.mu.told[thing]), result))
		}
	}
}
