package message

import "testing"

func FuzzDecodeBatch(f *testing.F) {
	(&BatchMessage{Clock: 7, ID: BatchID{1}, Entry: []byte{batchEntryVersion, 1, 2, 3}}).Encode(func(b []byte) { f.Add(append([]byte(nil), b...)) })
	EncodeBatchDone([]BatchID{{1}, {2}}, func(b []byte) { f.Add(append([]byte(nil), b...)) })
	f.Fuzz(func(t *testing.T, body []byte) {
		if m, err := DecodeBatch(body); err == nil {
			m.Encode(func(again []byte) {
				if n, err := DecodeBatch(again); err != nil || n.ID != m.ID || n.Clock != m.Clock || string(n.Entry) != string(m.Entry) {
					t.Errorf("%+v reads back as %+v, %v", m, n, err)
				}
			})
			if list, err := DecodeBatchEntry(m.Entry); err == nil && string(AppendBatchEntry(nil, list)) != string(m.Entry) {
				t.Errorf("entry %x is not its mutations", m.Entry)
			}
		}
		if ids, err := DecodeBatchDone(body); err == nil {
			EncodeBatchDone(ids, func(again []byte) {
				if more, err := DecodeBatchDone(again); err != nil || len(more) != len(ids) {
					t.Errorf("%v reads back as %v, %v", ids, more, err)
				}
			})
		}
	})
}
