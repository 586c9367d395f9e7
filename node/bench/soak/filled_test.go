package soak

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/antientropy/purge"
)

// Each filled table runs on a real node. The test then changes the table behind the model's back.
func TestFilledTablesCatchLostWritesAndReturnedDeletes(t *testing.T) {
	c, ctx, random := startNode(t), t.Context(), rand.New(rand.NewPCG(1, 2))
	exec := func(sql bool, statement string) {
		_, _, err := c.run(ctx, sql, statement)
		want(t, statement, err, nil)
	}
	exec(false, "CREATE KEYSPACE soak WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	want(t, "create", createAll(ctx, c, nil), nil)
	// The largest table is read in two slices, and another has many partitions.
	for _, table := range newFilledTables(1, 2*scanRows*filledValue, time.Hour) {
		const slot = 0 // the sample of lookups has it
		write := func(statement stage, s rowState) { exec(table.sql, table.expand(table.writes[statement], slot, s)) }
		verify := func(what string, err error) {
			states := stateRange{table.acknowledged(), table.sent()}
			want(t, table.name+": "+what, table.verify(ctx, c, states), err)
			want(t, "lookups: "+what, table.verifyLookups(ctx, c, states), err)
			for _, read := range table.reads {
				want(t, read+": "+what, table.read(ctx, c, read, slot, states.least[slot]), err)
			}
		}
		for _, template := range table.schema {
			exec(table.sql, table.expand(template, 0, 0))
		}
		for s := range table.slots {
			exec(table.sql, table.expand(table.writes[inserted], s, firstRevision))
		}
		atFirst, now := table.acknowledged(), rowState(0)
		for now.generation() == 0 || now.revision() == firstRevision {
			want(t, table.name, table.operate(ctx, c, slot, random), nil)
			now = table.acknowledged()[slot]
		}
		verify("untouched", nil)
		want(t, "a backup that ran beside the writes", table.verify(ctx, c, stateRange{atFirst, table.sent()}), nil)
		want(t, "a backup with later writes", table.verify(ctx, c, stateRange{atFirst, atFirst}), errWrong)

		write(updated, now-1)
		verify("a lost update", errLost)
		exec(table.sql, strings.Replace(table.expand(table.writes[updated], slot, now), "x0", "x00000", 1))
		verify("a changed value", errWrong)
		write(updated, now)
		earlier := stateOf(now.generation()-1, firstRevision)
		write(inserted, earlier)
		verify("a returned row", errReturned)
		write(deleted, earlier)
		verify("deleted again", nil)
		write(deleted, now)
		verify("a lost insert", errLost)
	}
}

func TestARowIsReplacedBeforeItsRevisionOverflows(t *testing.T) {
	c, ctx := startNode(t), t.Context()
	_, _, err := c.run(ctx, false, "CREATE KEYSPACE soak WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}")
	table := newFilledTables(1, 10*filledValue, time.Hour)[0]
	_, _, errTable := c.run(ctx, false, table.expand(table.schema[0], 0, 0))
	want(t, "create", errors.Join(err, errTable), nil)
	for seed := range uint64(20) {
		last := stateOf(int(2*seed), lastRevision)
		want(t, "insert", table.write(ctx, c, 0, last, table.expand(table.writes[inserted], 0, last)), nil)
		want(t, "operate", table.operate(ctx, c, 0, rand.New(rand.NewPCG(seed, 0))), nil)
		if got := table.acknowledged()[0]; got != last && got != stateOf(last.generation()+1, firstRevision) {
			t.Fatalf("state %#x follows %#x", got, last)
		}
		_, _, err = c.run(ctx, false, table.expand(table.writes[deleted], 0, table.acknowledged()[0]))
		want(t, "delete", err, nil)
	}
}

func TestPurgingMustReachEveryFilledTable(t *testing.T) {
	filled, due := newFilledTables(1, 0, time.Hour), time.Now()
	for _, last := range []*time.Time{nil, new(due.Add(-time.Second)), &due} {
		var space purge.Space
		for _, table := range filled {
			space.Tables = append(space.Tables, purge.TableSpace{Table: table.name, Purged: &due})
		}
		space.Tables[len(filled)-1].Purged = last
		if err := purgedUpTo(&space, filled, due); (err == nil) != (last == &due) {
			t.Errorf("purged up to %v of %v: %v", last, due, err)
		}
	}
}

func TestScaleFollowsTheFill(t *testing.T) {
	s := scale{5 << 30}
	if s.day() != 20*time.Minute || s.cyclesOf(4*time.Hour) != quarters || s.environment()[0] != "GOMEMLIMIT=536870912" {
		t.Errorf("day %s, %d cycles, %s", s.day(), s.cyclesOf(4*time.Hour), s.environment())
	}
	want(t, "no fill", scale{}.checkRoom(t.TempDir()), nil)
	if err := (scale{1 << 55}).checkRoom(t.TempDir()); err == nil || !strings.Contains(err.Error(), "lower --fill") {
		t.Errorf("a fill beyond the disk: %v", err)
	}
}
