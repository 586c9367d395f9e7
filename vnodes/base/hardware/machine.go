// Package hardware finds the memory and cores that a process may use, and derives the sizes of a node's parts from
// them. Start reading at Machine.Shares.
package hardware

import (
	"cmp"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
)

// unknownMemory is taken where nothing tells.
const unknownMemory = 2 << 30

// Machine is what a node may use.
type Machine struct {
	Memory int64 // bytes
	Cores  int
}

// Local returns the machine of this process. Its memory is the least of the RAM, the limits of the cgroups (v1 or v2) and
// Go's memory limit. Its cores are GOMAXPROCS, lowered to CPUQuota unless the variable GOMAXPROCS is set.
func Local() Machine {
	m := Machine{Memory: localMemory(), Cores: runtime.GOMAXPROCS(0)}
	if os.Getenv("GOMAXPROCS") == "" {
		m.Cores = coresWithin(m.Cores, startQuota())
	}
	return m
}

// CPUQuota returns how many cores the process may use on average, by its cgroups. 0 means no quota.
func CPUQuota() float64 { return localSystem().cpuQuota() }

// OrLocal fills the zero fields from Local.
func (m Machine) OrLocal() Machine {
	local := Local()
	return Machine{Memory: cmp.Or(m.Memory, local.Memory), Cores: cmp.Or(m.Cores, local.Cores)}
}

// localMemory is read once, so the limit that a node derives from it and gives to Go does not change it.
var localMemory = sync.OnceValue(func() int64 { return min(localSystem().memory(), debug.SetMemoryLimit(-1)) })

var startQuota = sync.OnceValue(CPUQuota)

func localSystem() system { return system{os.DirFS("/"), os.Getpid()} }
