package zones

import (
	"bytes"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/nodedb/nodedb/vnodes/row"
)

// Saved zones are a version, and then the msgpack of Saved, with structs as arrays.
const savedVersion = 1

// Saved is the zones of a table, as an earlier process has saved them.
type Saved struct {
	Dropped []row.ColumnID
	Hidden  row.Hidden
	Zones   []*zone
}

func (s *Saved) encode() []byte {
	buf := bytes.NewBuffer([]byte{savedVersion})
	e := msgpack.NewEncoder(buf)
	e.UseArrayEncodedStructs(true)
	e.UseCompactInts(true)
	_ = e.Encode(s) // numbers and bytes, into memory
	return buf.Bytes()
}

// Decode returns nil for an entry that this release can't read.
func Decode(b []byte) *Saved {
	var s Saved
	if len(b) == 0 || b[0] != savedVersion || msgpack.Unmarshal(b[1:], &s) != nil || len(s.Zones) == 0 {
		return nil
	}
	return &s
}

// Encode returns the bytes to save. Unless always is set, it returns nil if nothing has changed since the last call.
// REQUIRES: no zone is being swept.
func (zm *Map) Encode(always bool) []byte {
	zm.mu.Lock()
	defer zm.mu.Unlock()
	if !zm.mu.changed && !always {
		return nil
	}
	zm.mu.changed = false
	columns := zm.columns.Load()
	return (&Saved{columns.Dropped, columns.Hidden, zm.mu.zones}).encode()
}

// Outdates reports whether a mutation has a tombstone or an expiry, which saved zones must never lack.
func (zm *Map) Outdates(m *row.Mutation) bool {
	columns, due := zm.columns.Load(), row.Never
	if len(m.Header) > 0 {
		h, _ := row.DecodeHeader(m.Header) // a sweep reports a header that can't be decoded
		_, due = columns.HeaderDue(&h)
	}
	for i := 0; i < len(m.Rows) && due == row.Never; i++ {
		_, due = columns.Due(m.Rows[i].Fragment)
	}
	return due != row.Never
}
