package wal

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

func TestRescueJoinsManyLostKeys(t *testing.T) {
	var keys []LostKeys
	for i := range maxLostKeys + 1 {
		key := []byte{0, 0, 0, 1, byte(i)}
		keys = append(keys, LostKeys{key, key})
	}
	if all := JoinLost(keys); len(JoinLost(keys[1:])) != maxLostKeys || len(all) != 1 || all[0].Last[4] != maxLostKeys {
		t.Error(all)
	}
}

// threeRecords returns a log of three batches that span several blocks, and the offset at which each ends.
func threeRecords(t *testing.T, number uint32) (log []byte, ends []int) {
	for i, key := range []string{"key a", "key b", "key c"} {
		var b pebble.Batch
		if err := b.Set([]byte(key), make([]byte, BlockBytes/2), nil); err != nil {
			t.Fatal(err)
		}
		batchrepr.SetSeqNum(b.Repr(), pebble.SeqNum(10+i))
		log = appendLogRecord(log, number, b.Repr())
		ends = append(ends, len(log))
	}
	return log, ends
}

func TestAFlippedBitLosesOneRecord(t *testing.T) {
	log, ends := threeRecords(t, 7)
	if sound, lost := Salvage(log, 7, len(log)); !bytes.Equal(sound, log) || len(lost) > 0 {
		t.Fatalf("a sound log keeps %d of %d bytes, and loses %q", len(sound), len(log), lost)
	}
	log[ends[0]+100] ^= 4
	if end := RecordsEnd(log, 7); end != ends[0] {
		t.Errorf("the records end at %d, want %d", end, ends[0])
	}
	sound, lost := Salvage(log, 7, len(log))
	if len(lost) != 1 || string(lost[0].First) != "key b" || string(lost[0].Last) != "key b" {
		t.Errorf("the lost keys are %q", lost)
	}
	if RecordsEnd(sound, 7) != len(sound) || !bytes.Contains(sound, []byte("key c")) || bytes.Contains(sound, []byte("key b")) {
		t.Error("the new log must have the records around the damage, and no other")
	}
}
