//go:build unix

package localcluster

import "syscall"

// Pause stops the process where it is (SIGSTOP) until Resume or Kill; the kernel goes on taking connections and bytes for it.
func (m *Node) Pause() error { return m.signal(syscall.SIGSTOP) }

// Resume lets a paused process go on.
func (m *Node) Resume() error { return m.signal(syscall.SIGCONT) }
