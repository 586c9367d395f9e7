//go:build !linux

package destination

import "os"

func writeOut(*os.File) error { return nil }
func uncache(*os.File)        {}
