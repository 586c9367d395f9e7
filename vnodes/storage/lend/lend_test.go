package lend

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
	for name, move := range map[string]func(Iterator){
		"Next":   func(it Iterator) { it.Next() },
		"Prev":   func(it Iterator) { it.Prev() },
		"SeekGE": func(it Iterator) { it.SeekGE([]byte("second")) },
		"Close":  func(it Iterator) { _ = it.Close() },
	} {
		it := must(Iter(db.NewIter(nil)))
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
	value, closer, err := Value(db.Get([]byte("first")))
	if err != nil || string(value) != "value of first" {
		t.Fatalf("Get gives %q, %v", value, err)
	}
	if err := closer.Close(); err != nil || string(value) == "value of first" {
		t.Errorf("after Close, the kept value is %q, %v", value, err)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
