package direct

import (
	"reflect"

	"github.com/cockroachdb/pebble/v2"
)

// Reference is the part of a blob file that an SSTable refers to.
type Reference struct {
	File  uint64
	Bytes int64 // on disk, rounded down
}

// References returns an SSTable's references. Pebble doesn't export their sizes, which are 0 if it has renamed them.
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
