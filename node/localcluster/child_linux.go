package localcluster

import "syscall"

// ChildAttributes make a server die with the process that started it, even when that is killed.
func ChildAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
