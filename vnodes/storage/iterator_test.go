package storage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestKeptKeysAndValuesOfPebbleAreSpoiled(t *testing.T) {
	db := must(pebble.Open("", &pebble.Options{FS: vfs.NewMem()}))
	defer func() { _ = db.Close() }()
	for _, key := range []string{"first", "second"} {
		if err := db.Set([]byte(key), []byte("value of "+key), nil); err != nil {
			t.Fatal(err)
		}
	}
	for name, move := range map[string]func(iterator){
		"Next":   func(it iterator) { it.Next() },
		"Prev":   func(it iterator) { it.Prev() },
		"SeekGE": func(it iterator) { it.SeekGE([]byte("second")) },
		"Close":  func(it iterator) { _ = it.Close() },
	} {
		it := must(lending(db.NewIter(nil)))
		it.First()
		key, value := it.Key(), it.Value()
		if string(key) != "first" || string(value) != "value of first" {
			t.Fatalf("the iterator is at %q, %q", key, value)
		}
		move(it)
		if string(key) == "first" || string(value) == "value of first" {
			t.Errorf("after %s, the kept entry is %q, %q", name, key, value)
		}
		if name != "Close" {
			_ = it.Close()
		}
	}
	value, closer, err := lendingValue(db.Get([]byte("first")))
	if err != nil || string(value) != "value of first" {
		t.Fatalf("Get gives %q, %v", value, err)
	}
	if err := closer.Close(); err != nil || string(value) == "value of first" {
		t.Errorf("after Close, the kept value is %q, %v", value, err)
	}
}
