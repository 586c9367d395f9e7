package disk

import (
	"errors"
	"fmt"
)

// ErrSync is in the error of a failed sync. A write can return it too: an encrypted file syncs its header first.
var ErrSync = errors.New("sync failed")

// FailedSync wraps the error of a sync in ErrSync. It returns nil for nil.
func FailedSync(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrSync, err)
}
