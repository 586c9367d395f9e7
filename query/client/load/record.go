package load

import "encoding/binary"

// A record is a row that waits to be sorted. All of its numbers are uvarints:
//
//	| number | line | length | raw text | for each marker: 0 if unset, 1 if null, or else 2 + length | value |
const (
	unsetTag = iota
	nullTag
	valueTag
)

func (w *row) appendRecord(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(w.number)), uint64(w.line))
	dst = append(binary.AppendUvarint(dst, uint64(len(w.raw))), w.raw...)
	for marker, v := range w.values {
		switch {
		case w.unset[marker]:
			dst = append(dst, unsetTag)
		case v == nil:
			dst = append(dst, nullTag)
		default:
			dst = append(binary.AppendUvarint(dst, uint64(valueTag+len(v))), v...)
		}
	}
	return dst
}

// decodeRecords returns the rows of so many records, which keep pointing into data.
func decodeRecords(data []byte, count, markers int) []*row {
	list, rows := make([]*row, count), make([]row, count)
	values, unset := make([][]byte, count*markers), make([]bool, count*markers)
	text, fields := string(data), fieldReader{data: data}
	for i := range rows {
		w := &rows[i]
		w.number, w.line = fields.number(), fields.number()
		start, end := fields.span(fields.number())
		w.raw, w.values, w.unset = text[start:end], values[i*markers:][:markers], unset[i*markers:][:markers]
		for marker := range markers {
			tag := fields.number()
			if w.unset[marker] = tag == unsetTag; tag >= valueTag {
				start, end := fields.span(tag - valueTag)
				w.set(marker, data[start:end:end])
			}
		}
		list[i] = w
	}
	return list
}

// fieldReader reads bytes that this process has written.
type fieldReader struct {
	data []byte
	at   int
}

func (r *fieldReader) number() int64 {
	n, size := binary.Uvarint(r.data[r.at:])
	r.at += size
	return int64(n)
}

// span skips so many bytes, and returns where they are.
func (r *fieldReader) span(length int64) (start, end int) {
	start, r.at = r.at, r.at+int(length)
	return start, r.at
}
