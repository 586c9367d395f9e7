package tablespace

import (
	"errors"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/vnodes/disk"
)

func TestAttach(t *testing.T) {
	fs := disk.Crashable()
	want := func(err error, refusal string) {
		t.Helper()
		if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Fatalf("got %v, want %q", err, refusal)
		}
	}
	attach := func(data string, settings ...string) error {
		list, err := Parse(settings)
		if err != nil {
			return err
		}
		return Attach(fs, data, list)
	}
	want(attach("/data"), "")
	want(attach("/data", "cold"), "expected a name")
	want(attach("/data", "cold=relative"), "absolute path")
	want(attach("/data", "default=/cold"), "choose another")
	want(attach("/data", "a=/cold", "b=/cold/"), "repeats")
	want(attach("/data", "cold=/cold"), "create the directory")
	want(attach("/data", "cold=/data"), "choose an empty directory")

	want(fs.MkdirAll("/cold", 0o755), "")
	want(attach("/data", "cold=/cold"), "")
	want(attach("/other", "cold=/cold"), "another node")
	want(Forget(fs, "/data", "cold"), "is not lost")

	want(disk.WriteJSON(fs, "/cold/store", "000001.sst", 1), "")
	want(attach("/data"), "still has 1 of its files")

	// The disk is mounted elsewhere, and leaves an empty mount point.
	want(errors.Join(fs.Rename("/cold", "/moved"), fs.MkdirAll("/cold", 0o755)), "")
	want(attach("/data", "cold=/cold"), "tablespace cold is missing from /cold")
	want(attach("/data"), "tablespace cold is missing from /cold")
	_, err := Recorded(fs, "/data")
	want(err, "--lost-tablespace cold")
	want(attach("/data", "cold=/moved"), "")

	want(fs.Remove("/moved/store/000001.sst"), "")
	want(attach("/data"), "")
	want(attach("/data", "cold=/moved"), "")

	want(fs.RemoveAll("/moved"), "")
	want(Forget(fs, "/data", "cold"), "")
	want(attach("/data", "cold=/cold"), "")
}
