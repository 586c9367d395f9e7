package sim

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/consistency"
	"github.com/nodedb/nodedb/node/harness/damage"
)

// This file has the checks of TestDamageOnAgedStores.

// agedRows is an answer: "g|pad" by row.
type agedRows map[agedRowID]string

func groupOf(value string) int {
	text, _, _ := strings.Cut(value, "|")
	g, _ := strconv.Atoi(text) // checkRows reports a value that nobody wrote
	return g
}

func (r *agedRun) read(via int, level consistency.Level, t agedTable, where string) (agedRows, error) {
	result := r.through(via, level, t.statement("SELECT p, c, g, pad FROM %s%s", t.name, where))
	rows := agedRows{}
	for _, line := range result.Rows {
		columns := strings.SplitN(line, "|", 3)
		rows[agedRowID{t.name, groupOf(columns[0]), groupOf(columns[1])}] = columns[2]
	}
	if len(rows) != len(result.Rows) {
		r.t.Fatalf("WRONG: %s%s has a row twice", t.name, where)
	}
	return rows, result.Err
}

// damagedOn reports whether a machine has a damaged block of some kind.
func (r *agedRun) damagedOn(machine int, is func(*damage.Block) bool) bool {
	return slices.ContainsFunc(r.faults, func(f agedFault) bool {
		return f.machine == machine && slices.ContainsFunc(f.blocks, is)
	})
}

// soundOn returns the machines among some that had no entry of a row in a damaged block.
func (r *agedRun) soundOn(row agedRow, machines []int) []int {
	return slices.DeleteFunc(slices.Clone(machines), func(i int) bool {
		return r.damagedOn(i, func(b *damage.Block) bool { return b.Holds(row.key) || b.Holds(row.header) })
	})
}

// mayLose is the invariant: a write is lost only if all its copies were in damaged blocks.
// If no replica is whole, that also requires the operator's consent.
func (r *agedRun) mayLose(row agedRow, w agedWrite) bool {
	return len(r.soundOn(row, w.holders)) == 0 && (r.accepted || len(w.holders) < len(row.replicas))
}

// isUndecidable reports whether one replica has lost the purge of a deletion, and no other replica can tell whether it
// lacks the row because of its own damage. Any earlier version of the row may then return.
func (r *agedRun) isUndecidable(t agedTable, row agedRow, w agedWrite) bool {
	sound := r.soundOn(row, w.holders)
	covers := func(b *damage.Block) bool {
		return overlap(b.Bounds, damage.KeyRange{First: row.key, Last: row.key}, tokenEnd)
	}
	return r.accepted && w.value == "" && t.purges && len(sound) < len(w.holders) &&
		!slices.ContainsFunc(sound, func(i int) bool { return !r.damagedOn(i, covers) })
}

// checkRows compares a scan with the model. Below ALL, it may miss the writes that only one replica got.
func (r *agedRun) checkRows(when string, level consistency.Level, t agedTable, got agedRows) {
	var wrong []string
	for id, row := range r.rows {
		if id.table != t.name {
			continue
		}
		for _, w := range slices.Backward(row.writes) {
			if w.value == got[id] || r.isUndecidable(t, row, w) {
				break
			}
			if mayMiss := level != consistency.All && len(w.holders) < len(row.replicas); !mayMiss && !r.mayLose(row, w) {
				wrong = append(wrong, fmt.Sprintf("(%d, %d) is %.8q, want %.8q, written to %v, sound on %v, key %x",
					id.p, id.c, got[id], w.value, w.holders, r.soundOn(row, w.holders), row.key[:tokenEnd]))
				break
			}
		}
	}
	for id, value := range got {
		if !slices.ContainsFunc(r.rows[id].writes, func(w agedWrite) bool { return w.value == value }) {
			wrong = append(wrong, fmt.Sprintf("(%d, %d) is %.8q, which nobody wrote", id.p, id.c, value))
		}
	}
	if slices.Sort(wrong); wrong != nil {
		r.t.Errorf("WRONG %s: %s has %d rows at %v, and %d differ from the model (loss accepted: %t):\n%s",
			when, t.name, len(got), level, len(wrong), r.accepted, strings.Join(wrong[:min(len(wrong), 4)], "\n"))
	}
}

// nearDamage reports whether a scan of a table may need a damaged part of a file.
func (r *agedRun) nearDamage(t agedTable) bool {
	near := func(b *damage.Block) bool { return overlap(b.Bounds, r.keysOf(t), storageBytes) }
	return slices.ContainsFunc(r.faults, func(f agedFault) bool {
		return !holdsRows(f.file) || slices.ContainsFunc(f.blocks, near) ||
			f.metadata && overlap(f.file.Bounds, r.keysOf(t), storageBytes)
	})
}

// checkDuringRecovery requires reads to be right. They may fail near the damage, or while a node is down.
func (r *agedRun) checkDuringRecovery() {
	via := pick(r.random, r.machines...).i
	level := pick(r.random, consistency.One, consistency.Quorum, consistency.All)
	allUp := r.unquiet() == ""
	for _, t := range agedTables {
		rows, err := r.read(via, level, t, "")
		if err == nil {
			r.checkRows(fmt.Sprintf("during the recovery, through machine %d", via), level, t, rows)
		} else if allUp && !r.nearDamage(t) && r.unquiet() == "" {
			r.t.Errorf("DISTURBED: %s is far from the damage, and a scan at %v fails: %v", t.name, level, err)
		}
	}
	r.endIfFailed()
}

func (r *agedRun) endIfFailed() {
	if r.t.Failed() {
		r.t.FailNow()
	}
}

// eventually repeats an attempt while indexes may still be rebuilt.
func (r *agedRun) eventually(what string, attempt func() error) {
	r.t.Helper()
	for begun := time.Now(); ; time.Sleep(poll + time.Since(begun)/2) {
		err := attempt()
		if err == nil {
			return
		}
		if time.Since(begun) > stuckAfter {
			r.t.Fatalf("FAILS after the recovery: %s: %v; by machine: %q", what, err, r.complaints())
		}
	}
}

func (r *agedRun) mustRead(via int, level consistency.Level, t agedTable, where string) (rows agedRows) {
	r.eventually("read "+t.name+where, func() (err error) {
		rows, err = r.read(via, level, t, where)
		return err
	})
	return rows
}

func (r *agedRun) checkRecovered() {
	via, scans := pick(r.random, r.faults...).machine, map[string]agedRows{}
	when := fmt.Sprintf("after the recovery, through machine %d", via)
	for _, t := range agedTables {
		if len(r.machines) > 1 && r.nearDamage(t) { // before a read at ALL repairs the replica
			r.checkRows(when, consistency.One, t, r.mustRead(via, consistency.One, t, ""))
		}
		scans[t.name] = r.mustRead(via, consistency.All, t, "")
		r.checkRows(when, consistency.All, t, scans[t.name])
	}
	r.endIfFailed()
	for _, t := range agedTables {
		if t.index != "" || t.sql {
			r.checkIndex(via, t, scans[t.name])
		}
	}
	r.checkBrokenRowsAreNamed(via, scans[agedParents], scans[agedChildren])
	r.checkWrites(via)
}

// checkIndex looks up values of g, and tries to insert unique ones again.
func (r *agedRun) checkIndex(via int, t agedTable, scan agedRows) {
	groups := map[int]agedRows{}
	for id, row := range r.rows {
		for _, w := range row.writes {
			if id.table == t.name && w.value != "" {
				groups[groupOf(w.value)] = agedRows{}
			}
		}
	}
	for id, value := range scan {
		groups[groupOf(value)][id] = value
	}
	values := slices.Sorted(maps.Keys(groups))
	if t.sql && !r.accepted {
		values = []int{pick(r.random, values...), pick(r.random, values...)}
	}
	for _, g := range values {
		want, unique := groups[g], t.name == agedParents
		if unique && len(want) > 0 {
			r.checkDuplicateIsRefused(via, t, g)
		}
		if unique && len(want) > 1 {
			continue // a unique index has one row for a value, and doctor names the others
		}
		if got := r.mustRead(via, consistency.All, t, fmt.Sprintf(" WHERE g = %d", g)); !maps.Equal(got, want) {
			r.t.Fatalf("INDEX: %s has for g = %d the rows %v, and a scan has %v",
				t.name, g, slices.Collect(maps.Keys(got)), slices.Collect(maps.Keys(want)))
		}
	}
}

func (r *agedRun) checkDuplicateIsRefused(via int, t agedTable, g int) {
	insert := t.statement("INSERT INTO %s (p, g) VALUES (999, %d)", t.name, g)
	r.eventually(insert, func() error {
		err := r.through(via, consistency.Quorum, insert).Err
		if err == nil {
			r.t.Fatalf("UNIQUE: %s accepts a second row with g = %d", t.name, g)
		}
		if strings.Contains(err.Error(), "duplicate") {
			return nil
		}
		return err
	})
}

// checkBrokenRowsAreNamed requires doctor to name each orphan, and one of any two rows with the same unique value.
func (r *agedRun) checkBrokenRowsAreNamed(via int, parents, children agedRows) {
	var broken [][]agedRowID
	for id, value := range children {
		if parents[agedRowID{table: agedParents, p: groupOf(value)}] == "" {
			broken = append(broken, []agedRowID{id})
		}
	}
	owners := map[int]agedRowID{}
	for id, value := range parents {
		if other, taken := owners[groupOf(value)]; taken {
			broken = append(broken, []agedRowID{id, other})
		}
		owners[groupOf(value)] = id
	}
	if broken == nil {
		return
	}
	r.note("rows that break a constraint: %v", broken)
	r.eventually("doctor", func() error {
		findings, err := r.findings(via)
		named := func(id agedRowID) bool {
			row := regexp.MustCompile(fmt.Sprintf(`\bp\)? ?= ?\(?%d\b`, id.p))
			for _, f := range findings {
				if text := f.Subject + " " + f.Problem + " " + f.Fix; strings.Contains(text, id.table) && row.MatchString(text) {
					return true
				}
			}
			return false
		}
		for _, rows := range broken {
			if err == nil && !slices.ContainsFunc(rows, named) {
				return fmt.Errorf("no finding names %v: %+v", rows, findings)
			}
		}
		return err
	})
}

// checkWrites requires every table to take a write, and an LWT or a transaction, in a partition that it had before.
func (r *agedRun) checkWrites(via int) {
	for _, t := range agedTables {
		p := r.random.IntN(t.partitions)
		if t.name == agedTables[0].name {
			p = 500 + r.random.IntN(3) // these have Paxos state
		}
		id := agedRowID{t.name, p, 900}
		where := fmt.Sprintf(" WHERE p = %d AND c = 900", p)
		second := "UPDATE " + t.name + " SET pad = 'second'" + where + " IF pad = 'first'"
		if t.sql {
			id.p, where = 900, " WHERE p = 900"
			second = t.statement("UPDATE %s SET pad = 'second' WHERE p IN (900, %d)", t.name, p)
		}
		first := t.statement("INSERT INTO %s (p, c, g, pad) VALUES (%d, 900, 900, 'first')", t.name, id.p)
		for _, write := range []string{first, second} {
			r.eventually(write, func() error { return r.through(via, consistency.All, write).Err })
		}
		if got := r.mustRead(via, consistency.Quorum, t, where); got[id] != "900|second" {
			r.t.Errorf("WRONG: %s has %v after: %s", t.name, got, second)
		}
	}
}
