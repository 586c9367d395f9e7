package backup

import (
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// niceness gives a thread a tenth of the CPU time of a busy one. 19 gives it a seventieth, with which a backup hardly moves.
const niceness = 10

// yield lowers the priority of a process's threads. New ones inherit it.
func yield(pid int) {
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, thread := range threads {
		if id, err := strconv.Atoi(thread.Name()); err == nil {
			_ = unix.Setpriority(unix.PRIO_PROCESS, id, niceness) // else it runs as others do
		}
	}
}
