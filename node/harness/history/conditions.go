package history

import (
	"context"
	"fmt"
	"strings"
)

// conditions are things that have a number: rows that are inserted, changed and deleted if they are there, or have it.
type conditions struct{ *things }

// number changes such a row. Its thing is n; 0: there is no row.
type number struct {
	kind   byte // 'i'nsert, 'u'pdate, 'a'dd one, 'd'elete, 'r'ead
	n, was int  // what it writes, and what the row has to have
}

func newConditions(s *Suite) conditions { return conditions{newThings(s, "conditions", 0)} }

func (w conditions) tables() []string {
	return []string{"CREATE TABLE IF NOT EXISTS " + w.suite.table("conditions") + " (k int PRIMARY KEY, n int)"}
}

func (w conditions) prepare(context.Context, *Session) error { return nil }

func (w conditions) step(ctx context.Context, s *Session) {
	k, history := w.draw(s)
	seen := 0
	for i := len(history) - 1; i >= 0 && seen == 0; i-- { // so that some conditions hold
		a := history[i].Output.(told)
		if n, ok := a.thing.(int); ok || a.applied {
			seen = max(n, history[i].Input.(number).n)
		}
	}
	c := number{kind: "iuuaadrr"[s.rand.IntN(8)], n: 1 + s.rand.IntN(1000), was: seen}
	if c.kind == 'r' || c.kind == 'd' || c.kind == 'a' {
		c.n = 0
	}
	w.ask(ctx, s, k, c, c.kind == 'r')
}

func (w conditions) final(ctx context.Context, s *Session) { w.judge(ctx, s, number{kind: 'r'}) }

func (c number) cql(table string, k int) string {
	switch c.kind {
	case 'i':
		return fmt.Sprintf("INSERT INTO %s (k, n) VALUES (%d, %d) IF NOT EXISTS", table, k, c.n)
	case 'u':
		return fmt.Sprintf("UPDATE %s SET n = %d WHERE k = %d IF n = %d", table, c.n, k, c.was)
	case 'a':
		return fmt.Sprintf("UPDATE %s SET n = n + 1 WHERE k = %d IF EXISTS", table, k)
	case 'd':
		return fmt.Sprintf("DELETE FROM %s WHERE k = %d IF n = %d", table, k, c.was)
	}
	return fmt.Sprintf("SELECT n FROM %s WHERE k = %d", table, k)
}

func (c number) on(thing any) (holds bool, after any) {
	switch n := thing.(int); c.kind {
	case 'i':
		return n == 0, c.n
	case 'a':
		return n != 0, n + 1
	case 'u':
		return n != 0 && n == c.was, c.n
	case 'd':
		return n != 0 && n == c.was, 0
	}
	return true, thing
}

func (c number) read(rows []string) (thing any, err error) {
	n := 0
	if len(rows) > 0 {
		_, err = fmt.Sscan(rows[0][strings.LastIndexByte(rows[0], '|')+1:], &n)
	}
	return n, err
}
