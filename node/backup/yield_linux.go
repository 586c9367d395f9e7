package backup

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// yield gives this process the lowest priority: it may share its machine with a node. New threads inherit that.
func yield() {
	threads, _ := os.ReadDir("/proc/self/task")
	for _, thread := range threads {
		if id, err := strconv.Atoi(thread.Name()); err == nil {
			_ = unix.Setpriority(unix.PRIO_PROCESS, id, 19) // else it runs as others do
		}
	}
}
