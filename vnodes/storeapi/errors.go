package storeapi

import (
	"errors"
	"fmt"
)

// Sentinel errors; operations wrap them with what they did.
var (
	ErrClosed   = errors.New("storage: closed")
	ErrDiskFull = errors.New("storage: disk full, writes are refused until space is free")
	ErrDropped  = errors.New("storage: table was dropped or truncated")
	ErrTooLarge = errors.New("storage: mutation is larger than the limit")
)

// ErrCorrupt is in every error about a damaged or incomplete data directory. A wrong encryption key and a disk that is
// not mounted are not damage.
var ErrCorrupt = errors.New("storage: corrupt data")

// ErrBadFile says that an SSTable was damaged on its way, or holds what wasn't asked for. Nothing of it was taken.
var ErrBadFile = errors.New("storage: invalid SSTable")

// ErrFull says that a row, or what a partition holds beside its rows, may not grow any more.
var ErrFull = errors.New("storage: size limit reached")

// ErrLost refuses a read of a span that was cut out and is not regained yet.
var ErrLost = errors.New("storage: damaged rows are being rebuilt")

// ErrDamaged is the ErrCorrupt of an operation that met a damaged SSTable or blob file, and changed nothing. The engine
// goes on (storage.Options.Heal).
var ErrDamaged = fmt.Errorf("%w in one file", ErrCorrupt)

// ErrReopened ends a sweep whose table's horizon was lowered meanwhile: the table may hold new tombstones
// below the sweep's horizon.
var ErrReopened = errors.New("the table was reopened for old timestamps during the sweep")

// ErrBuilding says that a view is asked before all rows have their entries.
var ErrBuilding = errors.New("the materialized view is still being built: try again later")
