package soak

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// filledValue is the bytes of a filled table's value. They are random, and so don't compress.
	filledValue = 1000
	// partitionRows is the number of rows in a partition of filled_partitions.
	partitionRows = 20
	// Of ten operations, so many read a row, and so many overwrite it. The others replace it by a new row.
	readsInTen, overwritesInTen = 5, 4
	// scanRows is about how many rows one query of a full check returns.
	scanRows = 2000
	// lookedUpRows is about how many rows a full check also reads through each index.
	lookedUpRows = 1000
)

// A filledTable has a fixed number of slots, each with one live row. A row is overwritten, and in the end deleted. Its
// slot then gets a row with a new id. So the live data stays constant, and a row that returns is always recognised.
type filledTable struct {
	name    string
	sql     bool   // it is in the database, and uses the PostgreSQL port
	percent int    // of the fill, and of the operations
	key     string // the partition key
	// The statements are templates; see expand.
	schema []string
	writes [stages]string
	reads  []string // each returns a row's ID|VALUE

	seed  uint64
	slots []slot
}

// A slot's row is in the state acknowledged, or in the state sent while a write is in flight. Only one worker changes it.
type slot struct{ acknowledged, sent atomic.Uint32 }

// A rowState has the number of the slot's deleted rows, and in its lowest byte the revision of the current row. Revision 0
// means that the row is not inserted yet. Every write raises the state.
type rowState uint32

const firstRevision, lastRevision = 1, math.MaxUint8

func stateOf(generation, revision int) rowState { return rowState(generation<<8 | revision) }
func (s rowState) generation() int              { return int(s >> 8) }
func (s rowState) revision() int                { return int(s & lastRevision) }

// newFilledTables returns tables whose values take fill bytes together.
func newFilledTables(seed uint64, fill int64, grace time.Duration) []*filledTable {
	const (
		columns = " (part, id, tag, v) VALUES ($part, $id, $id, $value)"
		create  = "CREATE TABLE IF NOT EXISTS $table (part bigint, id bigint, tag bigint"
		read    = "SELECT id, v FROM $table WHERE "
	)
	option := graceOption(grace)
	plainWrites := func(key string) [stages]string {
		return [stages]string{
			"INSERT INTO $table" + columns + " USING TIMESTAMP $now",
			"UPDATE $table USING TIMESTAMP $now SET v = $value WHERE " + key,
			"DELETE FROM $table USING TIMESTAMP $now WHERE " + key,
		}
	}
	const byID, byPartition, byTag = "id = $id", "part = $part AND id = $id", "tag = $id"
	tables := []*filledTable{
		{name: "filled_rows", percent: 60, key: "id", writes: plainWrites(byID), reads: []string{read + byID},
			schema: []string{create + ", v blob, PRIMARY KEY (id)) WITH " + option}},
		{name: "filled_partitions", percent: 30, key: "part", writes: plainWrites(byPartition),
			reads: []string{read + byPartition, read + byTag},
			schema: []string{create + ", v blob, PRIMARY KEY (part, id)) WITH " + option,
				"CREATE INDEX IF NOT EXISTS ON $table (tag) USING 'sai'"}},
		{name: "filled_transactions", sql: true, percent: 10, key: "id", reads: []string{read + byID, read + byTag},
			schema: []string{create + " UNIQUE, v bytea, PRIMARY KEY (id)) WITH (" + option + ")"},
			writes: [stages]string{"INSERT INTO $table" + columns + " ON CONFLICT DO NOTHING",
				sqlWrites[updated], sqlWrites[deleted]}},
	}
	for i, t := range tables {
		t.seed, t.slots = seed+uint64(i), make([]slot, fill*int64(t.percent)/100/filledValue)
		for s := range t.slots {
			t.slots[s].acknowledged.Store(firstRevision)
			t.slots[s].sent.Store(firstRevision)
		}
	}
	return tables
}

func (t *filledTable) fullName() string {
	if t.sql {
		return database + "." + t.name
	}
	return keyspace + "." + t.name
}

func (t *filledTable) id(slot int, s rowState) int { return s.generation()*len(t.slots) + slot }

// appendValue appends one revision of a row's value as hexadecimal digits. Its first byte is the revision.
func (t *filledTable) appendValue(to []byte, id, revision int) []byte {
	random := rand.NewPCG(t.seed, uint64(id)<<8|uint64(revision))
	var raw [filledValue]byte
	for at := 0; at < len(raw); at += 8 {
		binary.LittleEndian.PutUint64(raw[at:], random.Uint64())
	}
	raw[0] = byte(revision)
	return hex.AppendEncode(to, raw[:])
}

// expand fills in a template for one state of a slot.
func (t *filledTable) expand(template string, slot int, s rowState) string {
	id, table := t.id(slot, s), t.fullName()
	if t.sql {
		table = t.name
	}
	pairs := []string{"$table", table, "$id", strconv.Itoa(id), "$part", strconv.Itoa(slot / partitionRows),
		"$now", strconv.FormatInt(time.Now().UnixMicro(), 10)}
	for i := 0; i < len(pairs); i += 2 {
		template = strings.ReplaceAll(template, pairs[i], pairs[i+1])
	}
	before, after, ok := strings.Cut(template, "$value")
	switch {
	case !ok:
		return template
	case t.sql:
		return before + `'\x` + string(t.appendValue(nil, id, s.revision())) + "'" + after
	}
	return before + "0x" + string(t.appendValue(nil, id, s.revision())) + after
}

// operate reads, overwrites or replaces the row of a slot.
func (t *filledTable) operate(ctx context.Context, c *client, slot int, random *rand.Rand) error {
	now := rowState(t.slots[slot].acknowledged.Load())
	switch choice := random.IntN(10); {
	case choice < readsInTen:
		return t.read(ctx, c, t.reads[random.IntN(len(t.reads))], slot, now)
	case choice < readsInTen+overwritesInTen && now.revision() < lastRevision:
		return t.write(ctx, c, slot, now+1, t.expand(t.writes[updated], slot, now+1))
	}
	empty := stateOf(now.generation()+1, 0)
	if err := t.write(ctx, c, slot, empty, t.expand(t.writes[deleted], slot, now)); err != nil {
		return err
	}
	return t.write(ctx, c, slot, empty+1, t.expand(t.writes[inserted], slot, empty+1))
}

func (t *filledTable) write(ctx context.Context, c *client, slot int, next rowState, statement string) error {
	t.slots[slot].sent.Store(uint32(next))
	if _, _, err := c.run(ctx, t.sql, statement); err != nil {
		return err
	}
	t.slots[slot].acknowledged.Store(uint32(next))
	if next.revision() > 0 {
		c.traffic.written.Add(filledValue)
	}
	return nil
}

// read requires the slot's row, and that the row before it is still deleted.
func (t *filledTable) read(ctx context.Context, c *client, template string, slot int, now rowState) error {
	rows, _, err := c.run(ctx, t.sql, t.expand(template, slot, now))
	if err != nil {
		return err
	}
	if len(rows) == 0 {
		return fmt.Errorf("%w: %s returns nothing", errLost, t.expand(template, slot, now))
	}
	if now.generation() > 0 {
		earlier, _, err := c.run(ctx, t.sql, t.expand(template, slot, stateOf(now.generation()-1, 0)))
		if err != nil {
			return err
		}
		rows = append(rows, earlier...)
	}
	for i, row := range rows {
		gotSlot, got, err := t.parse(row)
		switch {
		case err != nil:
			return err
		case gotSlot != slot || (i > 0 && got == now):
			return fmt.Errorf("%w: %s returns row %.20s", errWrong, t.expand(template, slot, now), row)
		}
		if err := t.compare(slot, got, now, now); err != nil {
			return err
		}
	}
	return nil
}

// parse returns the slot and the state of a row, if its value is one that the row can have.
func (t *filledTable) parse(row string) (slot int, s rowState, _ error) {
	key, value, _ := strings.Cut(row, "|")
	_, digits, _ := strings.Cut(value, "x")
	id, errID := strconv.Atoi(key)
	revision, errRevision := strconv.ParseUint(digits[:min(2, len(digits))], 16, 8)
	if errID != nil || errRevision != nil || id < 0 || digits != string(t.appendValue(nil, id, int(revision))) {
		return 0, 0, fmt.Errorf("%w: row %.60s was never written", errWrong, row)
	}
	return id % len(t.slots), stateOf(id/len(t.slots), int(revision)), nil
}

// compare requires that a row has the writes up to least, and none beyond most.
func (t *filledTable) compare(slot int, got, least, most rowState) error {
	id := t.id(slot, got)
	switch {
	case got.generation() < least.generation():
		return fmt.Errorf("%w: row %d", errReturned, id)
	case got < least:
		return fmt.Errorf("%w: row %d has revision %d instead of %d", errLost, id, got.revision(), least.revision())
	case got > most:
		return fmt.Errorf("%w: revision %d of row %d was never written", errWrong, got.revision(), id)
	}
	return nil
}

// stateRange says that a read or a backup has, in each slot, all writes up to least, and none beyond most.
type stateRange struct{ least, most []rowState }

func (t *filledTable) acknowledged() []rowState {
	return t.states(func(s *slot) uint32 { return s.acknowledged.Load() })
}

func (t *filledTable) sent() []rowState {
	return t.states(func(s *slot) uint32 { return s.sent.Load() })
}

func (t *filledTable) states(of func(*slot) uint32) []rowState {
	states := make([]rowState, len(t.slots))
	for i := range t.slots {
		states[i] = rowState(of(&t.slots[i]))
	}
	return states
}

// verify reads the whole table by CQL, in slices of the ring.
func (t *filledTable) verify(ctx context.Context, c *client, want stateRange) error {
	seen := make([]bool, len(t.slots))
	slices := uint64(1 + len(t.slots)/scanRows)
	for i, width := uint64(0), math.MaxUint64/slices; i < slices; i++ {
		query := fmt.Sprintf("SELECT id, v FROM %s WHERE token(%s) >= %d", t.fullName(), t.key, int64(1<<63+i*width))
		if i+1 < slices {
			query += fmt.Sprintf(" AND token(%s) < %d", t.key, int64(1<<63+(i+1)*width))
		}
		rows, _, err := c.run(ctx, false, query)
		if err != nil {
			return err
		}
		for _, row := range rows {
			if err := t.checkRow(row, want, seen); err != nil {
				return err
			}
		}
	}
	for slot, least := range want.least {
		if !seen[slot] && least.revision() > 0 && least.generation() == want.most[slot].generation() {
			return fmt.Errorf("%w: row %d", errLost, t.id(slot, least))
		}
	}
	return nil
}

// verifyLookups reads a sample of the rows whose state is certain, by their key and through the index.
func (t *filledTable) verifyLookups(ctx context.Context, c *client, want stateRange) error {
	for slot := 0; slot < len(t.slots); slot += 1 + len(t.slots)/lookedUpRows {
		if state := want.least[slot]; state == want.most[slot] && state.revision() > 0 {
			for _, template := range t.reads {
				if err := t.read(ctx, c, template, slot, state); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (t *filledTable) checkRow(row string, want stateRange, seen []bool) error {
	slot, got, err := t.parse(row)
	if err != nil {
		return err
	}
	if got.generation() == want.least[slot].generation() {
		if seen[slot] {
			return fmt.Errorf("%w: row %d appears twice", errWrong, t.id(slot, got))
		}
		seen[slot] = true
	}
	return t.compare(slot, got, want.least[slot], want.most[slot])
}
