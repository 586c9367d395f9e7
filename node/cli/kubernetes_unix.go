//go:build unix

package cli

import (
	"errors"
	"os"
	"syscall"
)

// quitFirstProcess ends the container's first process, if that is nodedb. From inside a container, the kernel doesn't
// deliver SIGKILL to that process. Go's runtime handles SIGQUIT: it logs the stacks of all goroutines, and exits.
func quitFirstProcess() error {
	first, firstErr := os.Stat("/proc/1/exe")
	own, ownErr := os.Stat("/proc/self/exe")
	if firstErr != nil || ownErr != nil || !os.SameFile(first, own) {
		return errors.New("it is not the container's first process")
	}
	if err := syscall.Kill(1, syscall.SIGQUIT); err != nil {
		return err
	}
	return syscall.Kill(1, syscall.SIGCONT) // a stopped process handles no signal
}
