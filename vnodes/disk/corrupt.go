package disk

import "errors"

// ErrCorrupt is in every error about a damaged or incomplete data directory. Package storage exports it under the same
// name. A wrong encryption key and a disk that is not mounted are not damage.
var ErrCorrupt = errors.New("storage: corrupt data")
