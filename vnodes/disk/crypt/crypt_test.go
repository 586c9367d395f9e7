package crypt

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/disk"
)

var one, two = Key(strings.Repeat("1", 32)), Key(strings.Repeat("2", 32))

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func content(fs disk.FS, path string) string {
	f := must(fs.Open(path))
	return string(must(must(io.ReadAll(f)), f.Close()))
}

func options(fs disk.FS, dir string, keys ...Key) Options {
	return Options{FS: fs, Dir: dir, Folders: []string{"store", "absent"}, Lock: dir + "/store/LOCK", Keys: keys}
}

// The text was encrypted by Python's hmac and `openssl enc -aes-256-ctr`.
func TestFormat(t *testing.T) {
	fs, raw := disk.Crashable(), must(hex.DecodeString("6e6f646564624531cf573a8ba6e34b81000102030405060708090a0b0c0d0e0f101112131415161718191a1b0cb662e7a447e5830bd5bd85f4b8f8a2889739fab93af61c4efad6c10cade74508c7789ff527cce7a7ee4d45"))
	must(0, replace(fs, "f", bytes.NewReader(raw)))
	const want = "forty bytes that lie over three blocks.."
	f := must(one.over(fs).Open("f"))
	for at := range len(want) {
		got := make([]byte, len(want)-at)
		if must(f.ReadAt(got, int64(at))); string(got) != want[at:] {
			t.Errorf("from %d: %q", at, got)
		}
	}
	for bit := range 8 * headerBytes {
		flipped := bytes.Clone(raw)
		flipped[bit/8] ^= 1 << (bit % 8)
		must(0, replace(fs, "g", bytes.NewReader(flipped)))
		got := make([]byte, len(want))
		if must(must(one.over(fs).Open("g")).ReadAt(got, 0)); string(got) != want {
			t.Errorf("bit %d: %q", bit, got)
		}
		flipped[bit/8] ^= 1 << ((bit + 1) % 8)
		must(0, replace(fs, "g", bytes.NewReader(flipped)))
		if _, err := one.over(fs).Open("g"); !errors.Is(err, ErrHeader) {
			t.Errorf("bit %d: %v", bit, err)
		}
	}
}

func TestKeysChangeThroughPowerLosses(t *testing.T) {
	text := func(i int) string { return strings.Repeat("secret", i*i*i*i*i*i) }
	for cut := range 7 {
		fs := disk.Crashable()
		must(0, disk.MakeDir(fs, "/d/store/deep"))
		for i := range 8 {
			must(0, errors.Join(replace(fs, fmt.Sprint("/d/store/deep/", i), strings.NewReader(text(i))), disk.SyncDir(fs, "/d/store/deep")))
		}
		for _, keys := range [][]Key{{one}, {two, one}, {None, two}} {
			ctx, stop := context.WithCancel(t.Context())
			o, files := options(fs, "/d", keys...), 0
			o.Rewritten = func(string) {
				if files++; files == cut+1 {
					fs = fs.CrashClone(vfs.CrashCloneCfg{})
					stop()
				}
			}
			_, _ = Open(ctx, o)
			if _, err := Open(t.Context(), options(fs, "/d", keys[1:]...)); keys[0] != None && !errors.Is(err, ErrKey) {
				t.Errorf("half way, without the new key: %v", err)
			}
			must(Open(t.Context(), options(fs, "/d", keys...)))
			fs = fs.CrashClone(vfs.CrashCloneCfg{})
			opened := must(Open(t.Context(), options(fs, "/d", keys[0])))
			for i := range 8 {
				path := fmt.Sprint("/d/store/deep/", i)
				if content(opened, path) != text(i) || must(opened.Stat(path)).Size() != int64(len(text(i))) || keys[0] != None && strings.Contains(content(fs, path), "secret") {
					t.Fatalf("cut %d, keys %v: %s is wrong or plain", cut, keys, path)
				}
			}
			stop()
		}
	}
}

func TestLinksStayLinks(t *testing.T) {
	dir := t.TempDir()
	a, b := filepath.Join(dir, "store", "a"), filepath.Join(dir, "store", "b")
	must(0, errors.Join(os.Mkdir(filepath.Dir(a), 0o700), os.WriteFile(a, []byte("rows"), 0o600), os.Link(a, b)))
	if fs := must(Open(t.Context(), options(disk.Real(), dir, one))); content(fs, a) != "rows" || !os.SameFile(must(os.Stat(a)), must(os.Stat(b))) {
		t.Error("they are two files")
	}
}

func TestNoKeyStreamIsUsedTwice(t *testing.T) {
	fs := disk.Crashable()
	must(0, replace(one.over(fs), "old", strings.NewReader("the same text")))
	before, f := content(fs, "old"), must(one.over(fs).ReuseForWrite("old", "new", ""))
	must(f.Write([]byte("the same text")))
	if _, err := f.WriteAt([]byte("x"), 20); err == nil || content(fs, "new")[headerBytes:] == before[headerBytes:] {
		t.Error("it is")
	}
}

func TestParseKeys(t *testing.T) {
	if keys, err := ParseKeys("\ufeff# new\r\n" + string(two) + " \r\n\r\nnone"); err != nil || len(keys) != 2 || keys[0] != two || keys[1] != None {
		t.Error(keys, err)
	}
	for _, bad := range []string{"", "hunter2", "Error: permission denied by the vault at hunter2"} {
		if _, err := ParseKeys(bad); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

func TestCachesAreDeletedOnlyWhenTheKeyChanges(t *testing.T) {
	fs := disk.Crashable()
	for i, key := range []Key{None, one, one, two, None} {
		o := options(fs, "data", key, one, two)
		o.Caches = []string{"cache"}
		opened := must(Open(t.Context(), o))
		if _, err := fs.Stat("data/cache/f"); (err == nil) != (i == 2) {
			t.Errorf("start %d: the cached file: %v", i, err)
		}
		must(0, fs.MkdirAll("data/cache", 0o700))
		must(0, replace(opened, "data/cache/f", strings.NewReader("rows")))
	}
}
