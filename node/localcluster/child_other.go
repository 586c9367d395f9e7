//go:build unix && !linux

package localcluster

import "syscall"

// ChildAttributes keep a terminal's Ctrl-C from the nodes.
func ChildAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
