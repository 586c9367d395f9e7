package history

import (
	"context"
	"fmt"
	"strings"
)

// sets are things that are a set of small numbers, changed where the whole set is as it was seen, or isn't.
type sets struct{ *things }

// elementCount is how many elements a set can have.
const elementCount = 6

// members is a set, a bit an element. None: there is no row, or the column is null.
type members uint8

// setChange changes one element.
type setChange struct {
	kind    byte // 'a'dd or 'd'elete where the set is as seen, 'o': add where it isn't, 'r'ead
	element int
	seen    members
}

func newSets(s *Suite) sets { return sets{newThings(s, "sets", members(0))} }

func (w sets) tables() []string {
	return []string{"CREATE TABLE IF NOT EXISTS " + w.suite.table("sets") + " (k int PRIMARY KEY, s set<int>)"}
}

func (w sets) prepare(context.Context, *Session) error { return nil }

func (w sets) step(ctx context.Context, s *Session) {
	k, history := w.draw(s)
	c := setChange{kind: "aaaddorr"[s.rand.IntN(8)], element: s.rand.IntN(elementCount)}
	for i := len(history) - 1; i >= 0; i-- {
		a, last := history[i].Output.(told), history[i].Input.(setChange)
		if seen, ok := a.thing.(members); ok {
			c.seen = seen
			break
		}
		if a.applied && last.kind != 'o' {
			_, after := last.on(last.seen)
			c.seen = after.(members)
			break
		}
	}
	w.ask(ctx, s, k, c, c.kind == 'r')
}

func (w sets) final(ctx context.Context, s *Session) { w.judge(ctx, s, setChange{kind: 'r'}) }

func (m members) String() string {
	var all []string
	for e := range elementCount {
		if m&(1<<e) != 0 {
			all = append(all, fmt.Sprint(e))
		}
	}
	if all == nil {
		return "null"
	}
	return "{" + strings.Join(all, ", ") + "}"
}

func (c setChange) cql(table string, k int) string {
	sign, condition := "+", "="
	switch c.kind {
	case 'r':
		return fmt.Sprintf("SELECT s FROM %s WHERE k = %d", table, k)
	case 'd':
		sign = "-"
	case 'o':
		condition = "!="
	}
	return fmt.Sprintf("UPDATE %s SET s = s %s {%d} WHERE k = %d IF s %s %s", table, sign, c.element, k, condition, c.seen)
}

func (c setChange) on(thing any) (holds bool, after any) {
	switch m := thing.(members); c.kind {
	case 'a':
		return m == c.seen, m | 1<<c.element
	case 'o':
		return m != c.seen, m | 1<<c.element
	case 'd':
		return m == c.seen, m &^ (1 << c.element)
	}
	return true, thing
}

func (c setChange) read(rows []string) (thing any, err error) {
	if len(rows) == 0 {
		return members(0), nil
	}
	list, ok := elements(rows[0])
	if !ok {
		return nil, fmt.Errorf("%q was read: that is no set", rows)
	}
	var m members
	for _, e := range list {
		if e < 0 || e >= elementCount || m&(1<<e) != 0 {
			return nil, fmt.Errorf("%q was read: %d was never added, or is there twice", rows, e)
		}
		m |= 1 << e
	}
	return m, nil
}
