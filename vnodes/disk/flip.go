package disk

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// FlipBit changes one bit of a file in place, as a failing disk does, for tests and the demo. at, from 0 to 1, is its
// place in the file.
func FlipBit(fs FS, path string, at float64) error {
	info, err := fs.Stat(path)
	if err != nil {
		return err
	}
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	bit, b := int64(at*float64(8*info.Size()-1)), []byte{0}
	if _, err = f.ReadAt(b, bit/8); err == nil {
		b[0] ^= 1 << (bit % 8)
		_, err = f.WriteAt(b, bit/8)
	}
	return errors.Join(err, f.Sync(), f.Close())
}
