package resources

import (
	"testing"
	"testing/fstest"
)

func TestCPUQuota(t *testing.T) {
	for name, c := range map[string]struct {
		groups string
		files  map[string]string
		want   float64
	}{
		"none":          {"0::/a", map[string]string{"a/cpu.max": "max 100000"}, 0},
		"of the parent": {"0::/a/b", map[string]string{"a/b/cpu.max": "300000 100000", "a/cpu.max": "50000 100000"}, 0.5},
		"a container":   {"0::/of/the/host", map[string]string{"cpu.max": "150000 100000"}, 1.5},
		"v1":            {"3:cpu,cpuacct:/", map[string]string{"cpu/cpu.cfs_quota_us": "20000", "cpu/cpu.cfs_period_us": "10000"}, 2},
		"none in v1":    {"3:cpu:/", map[string]string{"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "10000"}, 0},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.groups + "\n")}}
		for file, text := range c.files {
			root["sys/fs/cgroup/"+file] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		if got := quotaIn(root); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
