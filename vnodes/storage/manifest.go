package storage

import (
	"slices"

	"github.com/nodedb/nodedb/vnodes/storage/direct"
)

// manifestFiles returns the sizes that a locked store's manifest gives its SSTables, and the data files that are missing.
func manifestFiles(o *Options) (sizes map[string]int64, missing []string, err error) {
	needed, sizes, err := direct.LiveFiles(o.Dir, inspectionOptions(withoutLogs{o.FS}))
	if err != nil {
		return nil, nil, err
	}
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return nil, nil, err
	}
	slices.Sort(names)
	return sizes, slices.DeleteFunc(needed, func(name string) bool {
		_, found := slices.BinarySearch(names, name)
		return found
	}), nil
}

// lacksSSTable reports whether an SSTable is missing or has the wrong size. Pebble does not mark that as corruption.
func lacksSSTable(o *Options) bool {
	if o.scrubbing || o.Still { // such a store opens without that check
		return false
	}
	sizes, missing, _ := manifestFiles(o) // the caller has an error to report already
	for name, size := range sizes {
		if info, err := o.FS.Stat(o.FS.PathJoin(o.Dir, name)); err == nil && info.Size() != size {
			return true
		}
	}
	return len(missing) > 0
}
