package timeline

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/vmihailenco/msgpack/v5"
)

// The file is a snapshot of a Store, followed by what was added to it since. Integers are big-endian.
//
//	file    "NDBHIST" | version (1) | record…
//	record  length of the body (4) | CRC-32C of the body (4) | body: an entry in msgpack
//
// The first record has the snapshot, and is synced. The others are not, so a power failure may cut them off anywhere.
const (
	fileMagic    = "NDBHIST"
	fileVersion  = 1
	recordHeader = 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errTail says that a file is intact only up to some record after the snapshot.
var errTail = errors.New("the end of the file is damaged")

type entry struct {
	Snapshot *Store  `msgpack:"snapshot,omitempty"`
	Sample   *Point  `msgpack:"sample,omitempty"`
	Events   []Event `msgpack:"events,omitempty"`
}

// Marshal encodes this package's types in msgpack, with integers as short as their values allow.
func Marshal(v any) ([]byte, error) {
	var b bytes.Buffer
	encoder := msgpack.NewEncoder(&b)
	encoder.UseCompactInts(true)
	err := encoder.Encode(v)
	return b.Bytes(), err
}

func appendRecord(dst []byte, e entry) ([]byte, error) {
	body, err := Marshal(e)
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(body)))
	dst = binary.BigEndian.AppendUint32(dst, crc32.Checksum(body, castagnoli))
	return append(dst, body...), err
}

func encodeFile(s *Store) ([]byte, error) {
	return appendRecord(append([]byte(fileMagic), fileVersion), entry{Snapshot: s})
}

func nextRecord(b []byte) (e entry, rest []byte, ok bool) {
	if len(b) < recordHeader || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-recordHeader) {
		return e, nil, false
	}
	body := b[recordHeader:][:binary.BigEndian.Uint32(b)]
	ok = crc32.Checksum(body, castagnoli) == binary.BigEndian.Uint32(b[4:]) && msgpack.Unmarshal(body, &e) == nil
	return e, b[recordHeader+len(body):], ok
}

// decodeFile returns what is intact: nothing with any error but errTail.
func decodeFile(b []byte) (Store, error) {
	b, ok := bytes.CutPrefix(b, []byte(fileMagic))
	if !ok || len(b) == 0 {
		return Store{}, errors.New("the file's header is damaged")
	}
	if b[0] != fileVersion {
		return Store{}, fmt.Errorf("the file has version %d, and this release reads version %d", b[0], fileVersion)
	}
	e, b, ok := nextRecord(b[1:])
	if !ok || e.Snapshot == nil {
		return Store{}, errors.New("the file is damaged")
	}
	s := *e.Snapshot
	for len(b) > 0 {
		if e, b, ok = nextRecord(b); !ok {
			return s, errTail
		}
		if e.Sample != nil {
			s.Add(*e.Sample)
		}
		for _, event := range e.Events {
			s.Note(event)
		}
	}
	return s, nil
}
