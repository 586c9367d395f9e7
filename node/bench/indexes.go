package bench

import (
	"encoding/binary"
	"fmt"
)

// Row n of indexTable has own = n, few = n % fewValues, and block = n / fewValues % blocks.
const (
	indexRows = 1_000_000
	fewValues = 1000
	blocks    = 100
)

// The statements of indexTable.
const (
	byFew = insertRow + 1 + iota
	byOwn
	byRange
	byTwo
)

var indexTable = &Table{
	Name: "indexed", Keys: []string{"id bigint"}, Fields: []string{"v"}, key: numberKey, indexes: []string{"own", "few", "block"},
	make: func(keyspace string) string {
		return "CREATE TABLE " + keyspace + ".indexed (id bigint PRIMARY KEY, v blob, own int, few int, block int)"
	},
	more: func(o *op, n int64) {
		o.addInt(int(n))
		o.addInt(int(n % fewValues))
		o.addInt(int(n / fewValues % blocks))
	},
	fixed: []string{
		insertRow: "INSERT INTO %s (id, v, own, few, block) VALUES (?, ?, ?, ?, ?)",
		byFew:     "SELECT id, v FROM %s WHERE few = ? LIMIT ?",
		byOwn:     "SELECT id, v FROM %s WHERE own = ?",
		byRange:   "SELECT id, v FROM %s WHERE own >= ? AND own < ?",
		byTwo:     "SELECT id, v FROM %s WHERE block = ? AND few = ?",
	},
}

// The kinds of operation on it. Each leaves the least number that matches in o.row.
var (
	findFew = &kind{"one of 1,000 values", func(o *op) {
		o.row = o.draw() % fewValues
		o.ask(byFew, o.row, sliceRows)
	}, func(o *op, a answer) (bool, error) { return false, o.every(a, fewValues, o.w.run.rows, sliceRows) }}

	findOwn = &kind{"a row's own value", func(o *op) { o.ask(byOwn, o.draw()) }, read.step}

	findRange = &kind{"range", func(o *op) {
		first := o.draw()
		o.ask(byRange, first, first+sliceRows)
	}, func(o *op, a answer) (bool, error) {
		return false, o.every(a, 1, min(o.row+sliceRows, o.w.run.rows), MaxRows)
	}}

	findTwo = &kind{"two indexes", func(o *op) {
		o.row = o.draw() % (fewValues * blocks)
		o.ask(byTwo, o.row/fewValues, o.row%fewValues)
	}, func(o *op, a answer) (bool, error) { return false, o.every(a, fewValues*blocks, o.w.run.rows, MaxRows) }}
)

// searchesIndexes reports a workload that leaves indexTable as it found it. Those that follow each other share one: a peer takes minutes to fill it.
func searchesIndexes(w *Workload) bool { return w.Table == indexTable && w.Rows > 0 }

// ask calls a statement with ints.
func (o *op) ask(statement int, values ...int64) {
	o.call.statement = statement
	for _, v := range values {
		o.addInt(int(v))
	}
}

// every checks that an answer is the rows o.row, o.row + step, … below end, each once and in any order; or limit of them.
func (o *op) every(a answer, step, end, limit int64) error {
	want := min(limit, (end-o.row+step-1)/step)
	seen := make(map[int64]bool, want)
	for a.Next() {
		if err := o.checkRow(a.Row()); err != nil {
			return err
		}
		n := numberOf(o.key)
		if n < o.row || n >= end || (n-o.row)%step != 0 || seen[n] {
			return fmt.Errorf("%w: row number %d was not requested, or was returned twice", ErrWrong, n)
		}
		seen[n] = true
	}
	if a.Err() == nil && int64(len(seen)) != want {
		return fmt.Errorf("%w: %d rows instead of %d, from row number %d on", ErrWrong, len(seen), want, o.row)
	}
	return a.Err()
}

// numberOf undoes numberKey; -1: it is no such key.
func numberOf(key []byte) int64 {
	if len(key) != 8 {
		return -1
	}
	return int64(binary.BigEndian.Uint64(key))
}
