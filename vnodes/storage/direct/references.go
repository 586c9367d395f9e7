package direct

import (
	"reflect"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Reference is the part of a blob file that an SSTable refers to.
type Reference struct {
	File  uint64
	Bytes int64 // on disk, rounded down
}

// References returns an SSTable's references. Pebble doesn't export their sizes, so CheckPebble verifies them.
func References(f *pebble.TableInfo) []Reference {
	files := f.GetBlobReferenceFiles()
	if len(files) == 0 {
		return nil
	}
	references := make([]Reference, len(files))
	for i, id := range files {
		references[i].File = uint64(id)
	}
	list := reflect.ValueOf(f).Elem().FieldByName("blobReferences")
	if list.Kind() != reflect.Slice || list.Len() != len(files) || list.Type().Elem().Kind() != reflect.Struct {
		return references
	}
	if size, ok := list.Type().Elem().FieldByName("EstimatedPhysicalSize"); ok && size.Type.Kind() == reflect.Uint64 {
		for i := range references {
			references[i].Bytes = int64(list.Index(i).FieldByIndex(size.Index).Uint())
		}
	}
	return references
}

// LiveFiles returns the names of a store's SSTables and blob files, ascending, and the sizes of the SSTables. Unlike
// DB.SSTables, it works while files are missing. REQUIRES: o.ReadOnly, because nothing pins the version.
func LiveFiles(dir string, o *pebble.Options) (names []string, sizes map[string]int64, err error) {
	db, err := pebble.Open(dir, o)
	if err != nil {
		return nil, nil, err
	}
	version, sizes := db.DebugCurrentVersion(), map[string]int64{}
	for _, level := range version.Levels {
		for f := range level.All() {
			name := f.TableBacking.DiskFileNum.String() + ".sst"
			names, sizes[name] = append(names, name), int64(f.TableBacking.Size)
		}
	}
	for f := range version.BlobFiles.All() {
		names = append(names, f.Physical.FileNum.String()+".blob")
	}
	slices.Sort(names)
	return slices.Compact(names), sizes, db.Close()
}
