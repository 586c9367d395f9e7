package tablespace

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
)

func wantRefusal(t *testing.T, err error, refusal string) {
	t.Helper()
	if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
		t.Errorf("got %v, want %q", err, refusal)
	}
}

// A store on the copy would delete the files that the original has written since.
func TestCopyOfADataDirectoryLeavesTheTablespaceAlone(t *testing.T) {
	fs, root := disk.Real(), t.TempDir()
	at := func(name string) string { return filepath.Join(root, name) }
	attach := func(data, cold string) error { return Attach(fs, at(data), []Tablespace{{"cold", at(cold)}}) }
	wantRefusal(t, errors.Join(os.Mkdir(at("cold"), 0o700), attach("data", "cold")), "")
	for to, from := range map[string]string{"copy": "data", "second": "data", "second-cold": "cold"} {
		wantRefusal(t, os.CopyFS(at(to), os.DirFS(at(from))), "")
	}

	_, err := Recorded(fs, at("copy"))
	wantRefusal(t, err, "is a copy of that")
	wantRefusal(t, attach("copy", "cold"), "is a copy of that")
	wantRefusal(t, attach("second", "second-cold"), "")
	wantRefusal(t, errors.Join(os.Symlink(at("data"), at("link")), attach("link", "cold")), "")

	// The copy replaces the original, which must not take the tablespace back.
	wantRefusal(t, errors.Join(os.Rename(at("data"), at("old")), attach("copy", "cold")), "")
	wantRefusal(t, errors.Join(os.Rename(at("old"), at("data")), attach("data", "cold")), "is a copy of that")
}

func TestTablespaceServesOneStoreAtATime(t *testing.T) {
	fs, cold := disk.Crashable(), []Tablespace{{"cold", "/cold"}}
	wantRefusal(t, errors.Join(disk.MakeDir(fs, "/cold"), disk.MakeDir(fs, "/a/store"), disk.MakeDir(fs, "/b/store")), "")
	lock, err := Over(fs, "/a", cold).Lock("/a/store/LOCK")
	wantRefusal(t, err, "")
	wantRefusal(t, Attach(fs, "/b", cold), "another node is using /cold")
	_, err = Over(fs, "/b", cold).Lock("/b/store/LOCK")
	wantRefusal(t, err, "another node is using /cold")
	wantRefusal(t, errors.Join(lock.Close(), Attach(fs, "/b", cold)), "")
}

func TestNestedTablespaces(t *testing.T) {
	for dir, refusal := range map[string]string{
		"/data/warm": "", "/data/spill": "inside /data/spill", "/data/snapshots/warm": "inside /data/snapshots",
		"/cold/warm": "", "/cold/store/warm": "inside /cold/store",
	} {
		fs := disk.Crashable()
		wantRefusal(t, errors.Join(disk.MakeDir(fs, dir), disk.MakeDir(fs, "/cold")), "")
		wantRefusal(t, Attach(fs, "/data", []Tablespace{{"cold", "/cold"}, {"warm", dir}}), refusal)
	}
}
