package hardware

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestEffectiveLimits(t *testing.T) {
	const (
		ram     = 16 << 10
		v1None  = "9223372036854771712"
		v2      = "30 1 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw\n"
		docker1 = "31 1 0:27 /docker/1f /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n" +
			"32 1 0:28 /docker/1f /sys/fs/cgroup/cpu,cpuacct ro - cgroup cgroup rw,cpu,cpuacct\n" +
			"33 1 0:29 /docker/1f /sys/fs/cgroup/cpuset ro - cgroup cgroup rw,cpuset\n"
		inDocker1 = "6:cpuset:/docker/1f\n5:cpu,cpuacct:/docker/1f\n4:memory:/docker/1f\n0::/"
	)
	type files = map[string]string // relative to /sys/fs/cgroup, or absolute
	for name, c := range map[string]struct {
		groups, mounts string
		files          files
		mib            int64
		quota          float64
	}{
		"no cgroups":   {"", "", nil, ram, 0},
		"v2, no limit": {"0::/a", v2, files{"a/memory.max": "max", "a/cpu.max": "max 100000"}, ram, 0},
		"v2, in a namespace": {"0::/", v2,
			files{"memory.max": "536870912", "cpu.max": "150000 100000"}, 512, 1.5},
		"v2, memory.high": {"0::/system.slice/nodedb.service", v2,
			files{"system.slice/nodedb.service/memory.max": "max", "system.slice/nodedb.service/memory.high": "1073741824"}, 1024, 0},
		"v2, the parent": {"0::/a/b", v2,
			files{"a/b/memory.max": "max", "a/memory.max": "1073741824", "a/b/cpu.max": "300000 100000", "a/cpu.max": "50000 100000"}, 1024, 0.5},
		"v2, mounted elsewhere": {"0::/a", `30 1 0:26 / /my\040groups rw - cgroup2 none rw`,
			files{"/my groups/a/memory.max": "536870912", "/my groups/a/cpu.max": "200000 100000"}, 512, 2},
		"v2, a subtree is mounted": {"0::/pod/app", "30 1 0:26 /pod /sys/fs/cgroup rw - cgroup2 cgroup2 rw",
			files{"app/memory.max": "536870912", "pod/memory.max": "1"}, 512, 0},
		"v2, another cgroup is mounted too": {"0::/ab", v2 + "31 1 0:26 /a /other rw - cgroup2 cgroup2 rw",
			files{"/other/memory.max": "1"}, ram, 0},
		"v2, the host's mount in a namespace": {"0::/", "30 1 0:26 /../.. /sys/fs/cgroup rw - cgroup2 cgroup2 rw",
			files{"a/x/cgroup.procs": "77", "a/x/memory.max": "1", "b/y/cgroup.procs": "0\n7", "b/memory.max": "536870912"}, 512, 0},
		"v2, mounts are not listed": {"0::/of/the/host", "", files{"cpu.max": "150000 100000"}, ram, 1.5},
		"v1, no limit": {inDocker1, docker1, files{
			"memory/memory.limit_in_bytes": v1None, "memory/memory.stat": "hierarchical_memory_limit " + v1None,
			"cpu,cpuacct/cpu.cfs_quota_us": "-1", "cpu,cpuacct/cpu.cfs_period_us": "10000"}, ram, 0},
		"v1, combined controllers": {inDocker1, docker1, files{"memory/memory.limit_in_bytes": "1610612736",
			"cpu,cpuacct/cpu.cfs_quota_us": "20000", "cpu,cpuacct/cpu.cfs_period_us": "10000"}, 1536, 2},
		"v1, a hidden parent": {inDocker1, docker1, files{"memory/memory.limit_in_bytes": v1None,
			"memory/memory.stat": "rss 1\nhierarchical_memory_limit 536870912\nhierarchical_memsw_limit 1"}, 512, 0},
		"v1, a service in a container": {"4:memory:/docker/1f/nodedb.service", docker1,
			files{"memory/nodedb.service/memory.limit_in_bytes": "536870912"}, 512, 0},
		"v1, mounts are not listed": {inDocker1, "", files{"memory/memory.limit_in_bytes": "536870912"}, 512, 0},
	} {
		root := fstest.MapFS{
			"proc/meminfo":        {Data: []byte("MemTotal:       16777216 kB\nMemFree:  1 kB\n")},
			"proc/self/cgroup":    {Data: []byte(c.groups + "\n")},
			"proc/self/mountinfo": {Data: []byte(c.mounts + "\n")},
		}
		for file, text := range c.files {
			file, absolute := strings.CutPrefix(file, "/")
			if !absolute {
				file = "sys/fs/cgroup/" + file
			}
			root[file] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		s := system{root, 7}
		if memory, quota := s.memory(), s.cpuQuota(); memory != c.mib<<20 || quota != c.quota {
			t.Errorf("%s: %d MiB and %v cores, want %d and %v", name, memory>>20, quota, c.mib, c.quota)
		}
	}
}

func TestCoresFollowTheQuota(t *testing.T) {
	for quota, want := range map[float64]int{0: 16, 0.5: 2, 3.2: 4, 64: 16} {
		if got := coresWithin(16, quota); got != want {
			t.Errorf("a quota of %v: %d cores, want %d", quota, got, want)
		}
	}
}
