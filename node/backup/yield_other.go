//go:build !linux

package backup

import "os"

func yield()                  {}
func writeOut(*os.File) error { return nil }
func uncache(*os.File)        {}
