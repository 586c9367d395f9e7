package soak

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// The violations that a check reports.
var (
	errLost     = errors.New("an acknowledged write is lost")
	errReturned = errors.New("a deleted row has returned")
	errWrong    = errors.New("wrong answer")
)

// A stage is one of the three writes in a row's life.
type stage int

const (
	inserted stage = iota
	updated
	deleted
	stages
)

func (s stage) String() string { return [...]string{"insert", "update", "delete"}[s] }

// progress has the highest id that has reached each stage.
type progress [stages]int

// model computes a table's rows from the number of steps. Step n inserts row n, updates row n-window/2, and deletes
// row n-window. No id is used again, so a row that returns is recognised however long ago it was deleted.
type model struct {
	seed       uint64
	window     int
	permanent  int // the rows up to this id are never deleted, and so live through all faults
	valueBytes int
}

func (m model) after(step int) progress { return progress{step, step - m.window/2, step - m.window} }

// gets reports whether a row ever gets the write of a stage.
func (m model) gets(id int, s stage) bool { return id > 0 && (s != deleted || id > m.permanent) }

// value returns what the insert or the update of a row writes.
func (m model) value(id int, s stage) string {
	random := rand.NewPCG(m.seed, uint64(id)*uint64(stages)+uint64(s))
	var raw []byte
	for 2*len(raw) < m.valueBytes {
		raw = binary.LittleEndian.AppendUint64(raw, random.Uint64())
	}
	return hex.EncodeToString(raw)
}

// live returns the rows that are inserted at least, and not deleted at most.
func (m model) live(least, most progress) (ids []int) {
	for id := 1; id <= min(m.permanent, least[inserted]); id++ {
		ids = append(ids, id)
	}
	for id := max(m.permanent, most[deleted]) + 1; id <= least[inserted]; id++ {
		ids = append(ids, id)
	}
	return ids
}

// check verifies all rows of a table, each as ID|VALUE. They must show the writes up to least, and none beyond most.
func (m model) check(rows []string, least, most progress) error {
	seen := make(map[int]bool, len(rows))
	for _, row := range rows {
		key, value, _ := strings.Cut(row, "|")
		id, err := strconv.Atoi(key)
		switch {
		case err != nil || id < 1 || id > most[inserted]:
			return fmt.Errorf("%w: row %s was never written", errWrong, key)
		case seen[id]:
			return fmt.Errorf("%w: row %d appears twice", errWrong, id)
		case id > m.permanent && id <= least[deleted]:
			return fmt.Errorf("%w: row %d, although the rows up to %d are deleted", errReturned, id, least[deleted])
		case value == m.value(id, inserted):
			if id <= least[updated] {
				return fmt.Errorf("%w: the update of row %d", errLost, id)
			}
		case value != m.value(id, updated) || id > most[updated]:
			return fmt.Errorf("%w: row %d has the value %.40q, which was never written", errWrong, id, value)
		}
		seen[id] = true
	}
	missing := slices.DeleteFunc(m.live(least, most), func(id int) bool { return seen[id] })
	if len(missing) > 0 {
		return fmt.Errorf("%w: row %d and %d more, after step %d", errLost, missing[0], len(missing)-1, least[inserted])
	}
	return nil
}

// stepsKept is how far back a stepLog can answer. It exceeds a TTL and the longest check together.
const stepsKept = lifetime + 2*patience

// stepLog counts acknowledged steps, and remembers the times of the recent ones. It is safe for concurrent use.
type stepLog struct {
	mu        sync.Mutex
	forgotten int
	times     []time.Time
}

func (l *stepLog) add(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.times = append(l.times, now)
	for now.Sub(l.times[0]) > stepsKept {
		l.times = l.times[1:]
		l.forgotten++
	}
}

func (l *stepLog) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.forgotten + len(l.times)
}

// before returns the number of steps that were acknowledged before a time.
func (l *stepLog) before(t time.Time) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	i, _ := slices.BinarySearchFunc(l.times, t, time.Time.Compare)
	return l.forgotten + i
}
