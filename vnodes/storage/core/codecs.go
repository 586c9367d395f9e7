package core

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

// DefaultCompression is Pebble's balanced choice of codecs for each level, for blocks that are worth it.
var DefaultCompression = func() pebble.DBCompressionSettings {
	settings := pebble.DBCompressionBalanced
	for i, shared := range settings.Levels {
		profile := *shared
		profile.MinReductionPercent = minSavedPercent
		settings.Levels[i] = &profile
	}
	return settings
}()

// setCodecs gives the tables of a change, and their indexes, the codecs of their kinds. former is the indexes that they had.
func (s *TableSet) setCodecs(old *TableSet, change *TableChange, former []*Index) {
	s.Codecs = cloneOrMake(old.Codecs)
	stale := slices.AppendSeq(slices.Clone(change.Dropped), maps.Keys(change.Tables))
	for _, x := range former {
		stale = append(stale, x.ID)
	}
	slices.Sort(stale)
	for _, id := range stale {
		delete(s.Codecs, id)
	}
	s.Coded = slices.DeleteFunc(slices.Clone(old.Coded), func(id row.StorageID) bool {
		_, found := slices.BinarySearch(stale, id)
		return found
	})
	for id, kind := range change.Tables {
		codec := Codecs[kind]
		if codec != nil {
			s.Codecs[id] = codec
		}
		if codec != nil || s.Get(id).Series != nil {
			s.Coded = append(s.Coded, id)
		}
	}
	for _, x := range change.Indexes {
		if codec := s.Codecs[x.Table]; codec != nil && s.Indexes[x.ID] != nil {
			s.Codecs[x.ID], s.Coded = codec, append(s.Coded, x.ID)
		}
	}
	slices.Sort(s.Coded)
}

// Codecs are those of the kinds that have one of their own. Files of the other tables have their level's.
var Codecs = map[TableKind]*block.CompressionProfile{
	Uncompressed: block.NoCompression, InBlobFiles: block.NoCompression, Snappy: block.SnappyCompression, Zstd: block.ZstdCompression,
}

// LastCodec returns a table's codec on the last level.
func (s *TableSet) LastCodec(id row.StorageID) *block.CompressionProfile {
	return cmp.Or(s.Codecs[id], DefaultCompression.Levels[LastLevel])
}
