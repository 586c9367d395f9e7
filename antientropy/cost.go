package antientropy

import (
	"encoding/binary"
	"fmt"
	"time"
)

// Cost is what a range's last session took of the node that drove it. That node alone knows, until it stops.
type Cost struct {
	Scanned uint64        // bytes read there; each other owner reads about as many
	Took    time.Duration // rests included; to the microsecond
	Read    time.Time     // beginning of the last session that read the range; zero: no cost is known
}

// Status is what is known of a range.
type Status struct {
	Record
	Cost
}

// The bytes of a status, which is not stored:
//
//	| scanned u64 | took i64 µs | read i64 ms | record |
const costBytes = 3 * 8

func (s *Status) append(dst []byte) []byte {
	for _, v := range []uint64{s.Scanned, uint64(s.Took.Microseconds()), uint64(millis(s.Read))} {
		dst = binary.LittleEndian.AppendUint64(dst, v)
	}
	return s.Append(dst)
}

func decodeStatus(b []byte) (s Status, err error) {
	if len(b) < costBytes {
		return s, fmt.Errorf("%w: %d bytes", errRecord, len(b))
	}
	le := binary.LittleEndian
	s.Cost = Cost{Scanned: le.Uint64(b), Took: time.Duration(le.Uint64(b[8:])) * time.Microsecond, Read: atMillis(int64(le.Uint64(b[16:])))}
	s.Record, err = DecodeRecord(b[costBytes:])
	return s, err
}
