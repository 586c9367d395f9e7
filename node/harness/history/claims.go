package history

import (
	"context"
	"fmt"
	"strings"
)

// claims are things that are a few names, each of which somebody has or nobody: rows of one partition, inserted if they aren't there, one or two by one statement.
type claims struct{ *things }

// nameCount is how many names there are to have.
const nameCount = 4

// owners are who has each name; 0: nobody.
type owners [nameCount]int

// claim takes names, or gives one back.
type claim struct {
	kind  byte // 'c'laim one, claim 'b'oth or none, 'g'ive back what is one's own, 'r'ead
	names [2]int
	who   int
}

func newClaims(s *Suite) claims { return claims{newThings(s, "claims", owners{})} }

func (w claims) tables() []string {
	return []string{"CREATE TABLE IF NOT EXISTS " + w.suite.table("claims") + " (k int, name int, who int, PRIMARY KEY (k, name))"}
}

func (w claims) prepare(context.Context, *Session) error { return nil }

func (w claims) step(ctx context.Context, s *Session) {
	k, history := w.draw(s)
	first := s.rand.IntN(nameCount)
	c := claim{kind: "ccbbgggr"[s.rand.IntN(8)], names: [2]int{first, (first + 1 + s.rand.IntN(nameCount-1)) % nameCount}, who: 1 + s.id*thingSteps*thingSteps + len(history)}
	if c.kind == 'g' { // what the last one took that is known to have taken it
		for i := len(history) - 1; i >= 0; i-- {
			if last := history[i].Input.(claim); history[i].Output.(told).applied && (last.kind == 'c' || last.kind == 'b') {
				c.names, c.who = last.names, last.who
				break
			}
		}
	}
	w.ask(ctx, s, k, c, c.kind == 'r')
}

func (w claims) final(ctx context.Context, s *Session) { w.judge(ctx, s, claim{kind: 'r'}) }

func (c claim) cql(table string, k int) string {
	insert := func(name int) string {
		return fmt.Sprintf("INSERT INTO %s (k, name, who) VALUES (%d, %d, %d) IF NOT EXISTS", table, k, name, c.who)
	}
	switch c.kind {
	case 'c':
		return insert(c.names[0])
	case 'b':
		return "BEGIN BATCH " + insert(c.names[0]) + "; " + insert(c.names[1]) + "; APPLY BATCH"
	case 'g':
		return fmt.Sprintf("DELETE FROM %s WHERE k = %d AND name = %d IF who = %d", table, k, c.names[0], c.who)
	}
	return fmt.Sprintf("SELECT name, who FROM %s WHERE k = %d", table, k)
}

func (c claim) on(thing any) (holds bool, after any) {
	o := thing.(owners)
	one, other := &o[c.names[0]], &o[c.names[1]]
	switch c.kind {
	case 'c':
		holds, *one = *one == 0, c.who
	case 'b':
		holds, *one, *other = *one == 0 && *other == 0, c.who, c.who
	case 'g':
		holds, *one = *one == c.who, 0
	default:
		holds = true
	}
	return holds, o
}

// read takes the rows of a SELECT. What a claim in vain is told is a part of the names: that says little, and isn't looked at.
func (c claim) read(rows []string) (thing any, err error) {
	if c.kind != 'r' {
		return nil, nil
	}
	var o owners
	for _, r := range rows {
		var name, who int
		if _, err := fmt.Sscanf(strings.ReplaceAll(r, "|", " "), "%d %d", &name, &who); err != nil || name < 0 || name >= nameCount || who == 0 || o[name] != 0 {
			return nil, fmt.Errorf("%q was read: nobody wrote that", rows)
		}
		o[name] = who
	}
	return o, nil
}
