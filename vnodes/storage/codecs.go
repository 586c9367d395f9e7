package storage

import (
	"cmp"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/nodedb/nodedb/vnodes/row"
)

// minSavedPercent is what compression must save of a block, or the block is stored as it is. Reading a compressed block
// costs half as much again, whatever it saved.
const minSavedPercent = 20

// defaultCompression is Pebble's balanced choice of codecs for each level, for blocks that are worth it.
var defaultCompression = func() pebble.DBCompressionSettings {
	settings := pebble.DBCompressionBalanced
	for i, shared := range settings.Levels {
		profile := *shared
		profile.MinReductionPercent = minSavedPercent
		settings.Levels[i] = &profile
	}
	return settings
}()

// setCodecs gives the tables of a change, and their indexes, the codecs of their kinds. former is the indexes that they had.
func (s *tableSet) setCodecs(old *tableSet, change *TableChange, former []*index) {
	s.codecs = cloneOrMake(old.codecs)
	stale := slices.AppendSeq(slices.Clone(change.Dropped), maps.Keys(change.Tables))
	for _, x := range former {
		stale = append(stale, x.ID)
	}
	slices.Sort(stale)
	for _, id := range stale {
		delete(s.codecs, id)
	}
	s.coded = slices.DeleteFunc(slices.Clone(old.coded), func(id row.StorageID) bool {
		_, found := slices.BinarySearch(stale, id)
		return found
	})
	for id, kind := range change.Tables {
		codec := codecs[kind]
		if codec != nil {
			s.codecs[id] = codec
		}
		if codec != nil || s.get(id).series != nil {
			s.coded = append(s.coded, id)
		}
	}
	for _, x := range change.Indexes {
		if codec := s.codecs[x.Table]; codec != nil && s.indexes[x.ID] != nil {
			s.codecs[x.ID], s.coded = codec, append(s.coded, x.ID)
		}
	}
	slices.Sort(s.coded)
}

// codecs are those of the kinds that have one of their own. Files of the other tables have their level's.
var codecs = map[TableKind]*block.CompressionProfile{
	Uncompressed: block.NoCompression, InBlobFiles: block.NoCompression, Snappy: block.SnappyCompression, Zstd: block.ZstdCompression,
}

// lastCodec returns a table's codec on the last level.
func (s *tableSet) lastCodec(id row.StorageID) *block.CompressionProfile {
	return cmp.Or(s.codecs[id], defaultCompression.Levels[lastLevel])
}
