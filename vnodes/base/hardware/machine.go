// Package hardware finds the memory and cores that a process may use, and derives the sizes of a node's parts from
// them. Start reading at Machine.Shares.
package hardware

import (
	"cmp"
	"math"
	"os"
	"path"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
)

// unknownMemory is taken where nothing tells.
const unknownMemory = 2 << 30

// Machine is what a node may use.
type Machine struct {
	Memory int64 // bytes
	Cores  int
}

// Local returns the machine of this process. Its memory is the least of the RAM, the limit of the cgroup (v1 or v2) and
// Go's memory limit. Its cores are GOMAXPROCS, which follows the cgroup's quota.
func Local() Machine { return Machine{Memory: localMemory(), Cores: runtime.GOMAXPROCS(0)} }

// OrLocal fills the zero fields from Local.
func (m Machine) OrLocal() Machine {
	local := Local()
	return Machine{Memory: cmp.Or(m.Memory, local.Memory), Cores: cmp.Or(m.Cores, local.Cores)}
}

// localMemory is read once, so the limit that a node derives from it and gives to Go does not change it.
var localMemory = sync.OnceValue(func() int64 { return min(memoryUnder("/"), debug.SetMemoryLimit(-1)) })

// memoryUnder reads the files of the system that lies under root.
func memoryUnder(root string) int64 {
	memory := int64(unknownMemory)
	for line := range strings.Lines(read(root, "proc/meminfo")) {
		if rest, ok := strings.CutPrefix(line, "MemTotal:"); ok {
			if kib, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64); err == nil {
				memory = kib << 10
			}
		}
	}
	for line := range strings.Lines(read(root, "proc/self/cgroup")) { // number:controllers:path
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		switch {
		case len(parts) != 3:
		case parts[1] == "":
			memory = min(memory, cgroupLimit(root, "sys/fs/cgroup", parts[2], "memory.max"), cgroupLimit(root, "sys/fs/cgroup", parts[2], "memory.high"))
		case strings.Contains(","+parts[1]+",", ",memory,"):
			memory = min(memory, cgroupLimit(root, "sys/fs/cgroup/memory", parts[2], "memory.limit_in_bytes"))
		}
	}
	return memory
}

// cgroupLimit is the least limit of a group and those above it. Inside a container the path is often the machine's and isn't there, while the container's own group is what
// is mounted.
func cgroupLimit(root, mount, group, file string) int64 {
	least := int64(math.MaxInt64)
	for group = path.Clean("/" + group); ; group = path.Dir(group) {
		if limit, err := strconv.ParseInt(strings.TrimSpace(read(root, path.Join(mount, group, file))), 10, 64); err == nil && limit > 0 { // "max" is no number
			least = min(least, limit)
		}
		if group == "/" {
			return least
		}
	}
}

func read(root, name string) string {
	b, err := os.ReadFile(path.Join(root, name))
	if err != nil {
		return ""
	}
	return string(b)
}
