//go:build unix && !linux

package cluster

import "syscall"

// childAttributes keep a terminal's Ctrl-C from the nodes.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
