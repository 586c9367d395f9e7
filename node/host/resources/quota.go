package resources

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
)

// CPUQuota returns how many cores the process may use on average, by its cgroup (v1 or v2). 0 means no quota.
func CPUQuota() float64 { return quotaIn(os.DirFS("/")) }

// quotaIn returns the least quota of the process's group and those above it. Inside a container the group's path is
// often the host's and doesn't exist, while the container's own group is mounted as the root.
func quotaIn(root fs.FS) (least float64) {
	read := func(parts ...string) string {
		text, _ := fs.ReadFile(root, path.Join(parts...)) // a missing file sets no quota
		return string(text)
	}
	for line := range strings.Lines(read("proc/self/cgroup")) { // number:controllers:path
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) != 3 || parts[1] != "" && !strings.Contains(","+parts[1]+",", ",cpu,") {
			continue
		}
		for group, top := path.Clean("/"+parts[2]), false; !top; group, top = path.Dir(group), group == "/" {
			text := read("sys/fs/cgroup", group, "cpu.max")
			if parts[1] != "" {
				text = read("sys/fs/cgroup/cpu", group, "cpu.cfs_quota_us") + read("sys/fs/cgroup/cpu", group, "cpu.cfs_period_us")
			}
			var quota, period float64
			if _, err := fmt.Sscan(text, &quota, &period); err != nil || quota <= 0 || period <= 0 { // "max" or -1
				continue
			}
			if least == 0 || quota/period < least {
				least = quota / period
			}
		}
	}
	return least
}
