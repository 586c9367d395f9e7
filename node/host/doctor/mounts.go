package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/node/config"
	"github.com/nodedb/nodedb/vnodes/disk/tablespace"
)

// mount is a line of /etc/fstab or /proc/self/mounts, which have the same format.
type mount struct {
	point, kind string
	options     []string
}

var unescapeMount = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace

func parseMounts(text string) (mounts []mount) {
	for line := range strings.Lines(text) {
		if f := append(strings.Fields(line), ""); len(f) > 3 && f[0][0] != '#' && filepath.IsAbs(f[1]) {
			mounts = append(mounts, mount{filepath.Clean(unescapeMount(f[1])), f[2], strings.Split(f[3], ",")})
		}
	}
	return mounts
}

func (m mount) contains(dir string) bool {
	return strings.HasPrefix(dir+"/", strings.TrimSuffix(m.point, "/")+"/")
}

func fileSystemOf(dir, mounts string) (kind string) {
	longest := 0
	for _, m := range parseMounts(mounts) {
		if len(m.point) >= longest && m.contains(dir) {
			longest, kind = len(m.point), m.kind
		}
	}
	return kind
}

// CheckMounts returns an error if a node would create its store or a tablespace under the mount point of a disk that
// /etc/fstab mounts at boot, and that is not mounted yet. The node would come up empty, and the disk would then hide its files.
func CheckMounts(c *config.Config) error {
	return checkMounts(c, textOf("/etc/fstab"), textOf("/proc/self/mounts"))
}

func checkMounts(c *config.Config, fstab, mounts string) error {
	mounted := parseMounts(mounts)
	if len(mounted) == 0 { // not Linux
		return nil
	}
	tablespaces, _ := tablespace.Parse(c.Tablespaces) // the start reports that error
	for _, t := range append(tablespaces, tablespace.Tablespace{Dir: c.Data}) {
		store := filepath.Join(t.Dir, "store")
		if _, err := os.Stat(store); err == nil {
			continue
		}
		for _, m := range parseMounts(fstab) {
			if m.point == "/" || slices.Contains(m.options, "noauto") {
				continue
			}
			m.point = resolved(m.point)
			// The disk that counts is the innermost: with /mnt/data mounted, the store doesn't belong on /mnt.
			holdsStore := func(o mount) bool { return m.contains(o.point) && o.contains(resolved(store)) }
			if m.contains(resolved(store)) && !slices.ContainsFunc(mounted, holdsStore) {
				return fmt.Errorf("%s belongs on the disk that /etc/fstab lists for %s, which is not mounted: "+
					"mount the disk, or remove its line from /etc/fstab", t.Dir, m.point)
			}
		}
	}
	return nil
}

// resolved returns an absolute path without symbolic links. The end of the path need not exist.
func resolved(path string) string {
	path, _ = filepath.Abs(path)
	if found, err := filepath.EvalSymlinks(path); err == nil {
		return found
	}
	if path == filepath.Dir(path) {
		return path
	}
	return filepath.Join(resolved(filepath.Dir(path)), filepath.Base(path))
}
