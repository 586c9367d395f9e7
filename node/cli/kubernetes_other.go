//go:build !unix

package cli

import "errors"

func quitFirstProcess() error { return errors.ErrUnsupported }
