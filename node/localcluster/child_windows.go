package localcluster

import (
	"errors"
	"fmt"
	"syscall"
)

// ChildAttributes keep a terminal's Ctrl-C from the nodes.
func ChildAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
}

// Pause is not possible on Windows.
func (m *Node) Pause() error {
	return fmt.Errorf("pausing node %d: %w", m.Index, errors.ErrUnsupported)
}

// Resume is not possible on Windows.
func (m *Node) Resume() error {
	return fmt.Errorf("resuming node %d: %w", m.Index, errors.ErrUnsupported)
}
