package hardware

import (
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
)

// system reads what Linux reports about a process. A file that is missing sets no limit.
//
// The Go runtime reads only the CPU quota of the process's own cgroup. It needs no help with cpusets, which the kernel
// applies to the affinity mask.
type system struct {
	root fs.FS
	pid  int
}

func (s system) read(elements ...string) string {
	text, _ := fs.ReadFile(s.root, path.Join(".", path.Join(elements...)))
	return string(text)
}

// memory returns the least of the RAM and the limits of the process's cgroup and its ancestors.
func (s system) memory() int64 {
	least := int64(unknownMemory)
	if kib := numberAfter("MemTotal:", s.read("proc/meminfo")); kib > 0 {
		least = kib << 10
	}
	for _, dir := range s.cgroups("memory") {
		for _, limit := range []int64{
			numberAfter("", s.read(dir, "memory.max")),
			numberAfter("", s.read(dir, "memory.high")),
			numberAfter("", s.read(dir, "memory.limit_in_bytes")),
			numberAfter("hierarchical_memory_limit", s.read(dir, "memory.stat")), // v1, also of ancestors that are hidden
		} {
			if limit > 0 {
				least = min(least, limit)
			}
		}
	}
	return least
}

// cpuQuota returns the least quota of the process's cgroup and its ancestors, in cores, or 0 if there is none.
func (s system) cpuQuota() (least float64) {
	for _, dir := range s.cgroups("cpu") {
		text := s.read(dir, "cpu.max") + s.read(dir, "cpu.cfs_quota_us") + s.read(dir, "cpu.cfs_period_us") // v2 or v1
		var quota, period float64
		if _, err := fmt.Sscan(text, &quota, &period); err != nil || quota <= 0 || period <= 0 { // "max" or -1
			continue
		}
		if least == 0 || quota/period < least {
			least = quota / period
		}
	}
	return least
}

// coresWithin lowers a number of cores to a quota, as the Go runtime does: it rounds up, and leaves at least two.
func coresWithin(cores int, quota float64) int {
	if quota == 0 {
		return cores
	}
	return min(cores, max(2, int(math.Ceil(quota))))
}

// numberAfter returns the number that follows a key at the start of a line, or 0 if there is none, as with "max".
func numberAfter(key, text string) (number int64) {
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(line, key); ok {
			_, _ = fmt.Sscan(rest, &number)
			break
		}
	}
	return number
}

// cgroups returns the directories that may have a controller's limits: the process's cgroup and its visible ancestors,
// in v1 and in v2. A machine may have both.
func (s system) cgroups(controller string) (dirs []string) {
	for line := range strings.Lines(s.read("proc/self/cgroup")) { // number:controllers:path
		parts := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3)
		switch {
		case len(parts) != 3:
		case parts[1] == "":
			dirs = append(dirs, s.directories("", parts[2])...)
		case lists(parts[1], controller):
			dirs = append(dirs, s.directories(controller, parts[2])...)
		}
	}
	return dirs
}

func lists(names, name string) bool { return slices.Contains(strings.Split(names, ","), name) }

// unescape decodes a path in mountinfo.
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace

// directories finds a cgroup and its ancestors in the mounts of a v1 controller, or in those of v2 for "".
func (s system) directories(controller, group string) (dirs []string) {
	for line := range strings.Lines(s.read("proc/self/mountinfo")) {
		// id parent device root mountpoint options [tags] - type source options
		before, after, _ := strings.Cut(strings.TrimSpace(line), " - ")
		mount, kind := strings.Split(before, " "), strings.Split(after, " ")
		if len(mount) < 5 || len(kind) < 3 {
			continue
		}
		if controller == "" && kind[0] == "cgroup2" || kind[0] == "cgroup" && lists(kind[2], controller) {
			point := unescape(mount[4])
			if below, ok := s.locate(group, unescape(mount[3]), point); ok {
				dirs = append(dirs, withAncestors(point, below)...)
			}
		}
	}
	if len(dirs) == 0 { // a sandbox may not list its mounts
		return withAncestors(path.Join("/sys/fs/cgroup", controller), group)
	}
	return dirs
}

// locate returns the path of the process's cgroup below a mount point. root is the cgroup that is mounted there.
func (s system) locate(group, root, point string) (below string, ok bool) {
	if below, ok = strings.CutPrefix(group+"/", strings.TrimSuffix(root, "/")+"/"); ok {
		return below, true
	}
	if strings.ReplaceAll(root, "/..", "") != "" {
		return "", false
	}
	// The mount is from above the cgroup namespace, which hides the names of the levels in between.
	top := path.Join(".", point)
	candidates, _ := fs.Glob(s.root, top+strings.ReplaceAll(root, "..", "*")) // none after an error
	for _, dir := range candidates {
		if slices.Contains(strings.Fields(s.read(dir, group, "cgroup.procs")), strconv.Itoa(s.pid)) {
			return path.Join(strings.TrimPrefix(dir, top), group), true
		}
	}
	return "", false
}

func withAncestors(point, group string) (dirs []string) {
	for group = path.Clean("/" + group); group != "/"; group = path.Dir(group) {
		dirs = append(dirs, path.Join(point, group))
	}
	return append(dirs, point)
}
