package hardware

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// A container that may use a part of the machine's memory gets caches and memtables for that part.
func TestMemoryOfContainers(t *testing.T) {
	const machine = "MemTotal:       16777216 kB\nMemFree:  1 kB\n"
	for name, c := range map[string]struct {
		files map[string]string
		mib   int64
	}{
		"none":                        {map[string]string{"proc/self/cgroup": "0::/\n"}, 16 << 10},
		"v2, seen from inside":        {map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "536870912\n"}, 512},
		"v2, no limit":                {map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "max\n"}, 16 << 10},
		"v2, a service":               {map[string]string{"proc/self/cgroup": "0::/system.slice/nodedb.service\n", "sys/fs/cgroup/system.slice/nodedb.service/memory.max": "max\n", "sys/fs/cgroup/system.slice/nodedb.service/memory.high": "1073741824\n"}, 1024},
		"v2, the group above":         {map[string]string{"proc/self/cgroup": "0::/pod/nodedb\n", "sys/fs/cgroup/pod/nodedb/memory.max": "max\n", "sys/fs/cgroup/pod/memory.max": "1073741824\n"}, 1024},
		"v1, with the machine's path": {map[string]string{"proc/self/cgroup": "5:cpu,cpuacct:/docker/1f\n4:memory:/docker/1f\n0::/\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "1610612736\n"}, 1536},
		"v1, no limit":                {map[string]string{"proc/self/cgroup": "4:memory:/\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n"}, 16 << 10},
	} {
		root := t.TempDir()
		c.files["proc/meminfo"] = machine
		for file, text := range c.files {
			path := filepath.Join(root, file)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
				t.Fatal(err)
			}
		}
		if got := memoryUnder(root); got != c.mib<<20 {
			t.Errorf("%s: %d MiB, want %d", name, got>>20, c.mib)
		}
	}
}
