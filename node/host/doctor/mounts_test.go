package doctor

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/nodedb/nodedb/node/config"
)

func TestNoStoreIsCreatedUnderAMountPoint(t *testing.T) {
	dir := resolved(t.TempDir())
	if err := errors.Join(os.MkdirAll(dir+"/disk/old/store", 0o755), os.Symlink(dir+"/disk", dir+"/link")); err != nil {
		t.Fatal(err)
	}
	const late = "UUID=1 DIR/disk/ xfs defaults,nofail 0 2"
	for name, c := range map[string]struct {
		data, tablespace, fstab, mounted string
		refused                          bool
	}{
		"not mounted":           {"disk/new", "", late, "", true},
		"the mount point":       {"disk", "", late, "", true},
		"through a link":        {"link/new", "", late, "", true},
		"a link in fstab":       {"disk/new", "", "UUID=1 DIR/link xfs", "/dev/b DIR/disk xfs rw 0 0", false},
		"a tablespace":          {"data", "disk/cold", late, "", true},
		"no mount point yet":    {"a b/new", "", `UUID=1 DIR/a\040b xfs`, "", true},
		"mounted":               {"disk/new", "", late, "/dev/b DIR/disk xfs rw 0 0", false},
		"mounted further down":  {"disk/new/db", "", late, "/dev/b DIR/disk/new xfs rw 0 0", false},
		"mounted beside it":     {"disk/new", "", late, "/dev/b DIR/disk/other xfs rw 0 0", true},
		"mounted further up":    {"disk/new", "", late, "/dev/b DIR xfs rw 0 0", true},
		"a store that is there": {"disk/old", "", late, "", false},
		"another directory":     {"disk2", "", late, "", false},
		"not mounted at boot":   {"disk/new", "", "UUID=1 DIR/disk xfs rw,noauto", "", false},
		"a comment":             {"disk/new", "", "#" + late + "\n\nUUID=2 / ext4\n/swap none swap sw", "", false},
	} {
		settings := config.Default()
		if settings.Data = dir + "/" + c.data; c.tablespace != "" {
			settings.Tablespaces = []string{"cold=" + dir + "/" + c.tablespace}
		}
		place := strings.NewReplacer("DIR", dir).Replace
		if err := checkMounts(settings, place(c.fstab), "proc /proc proc rw 0 0\n"+place(c.mounted)); (err != nil) != c.refused {
			t.Errorf("%s: got %v, want refused: %t", name, err, c.refused)
		}
	}
}
