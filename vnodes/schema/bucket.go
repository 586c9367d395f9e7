package schema

import "slices"

// This file has the columns of an S3 bucket's two tables (query/objectstore). Released data depends on them.
// A table is recognised by its columns, so another layout has to differ in a column's name or type.

// BucketKeyspace holds the buckets that S3's API serves.
const BucketKeyspace = "s3"

// ChunksSuffix follows the name of a bucket's main table in the name of its table of chunks.
const ChunksSuffix = "__chunks"

const textMap = "frozen<map<text, text>>"

// A Layout lists the columns that a table requires, with its primary key first.
type Layout []ColumnDef

// BucketRecords are the columns of a bucket's main table.
var BucketRecords = Layout{
	{Name: "shard", Type: "int", Kind: PartitionKey},
	{Name: "kind", Type: "text", Kind: Clustering},
	{Name: "key", Type: "text", Kind: Clustering},
	{Name: "id", Type: "text", Kind: Clustering},
	{Name: "number", Type: "int", Kind: Clustering},
	{Name: "closing", Type: "blob", Kind: Static}, // set while the bucket is being deleted
	{Name: "size", Type: "bigint", Kind: Regular}, // null unless the record is an object
	{Name: "etag", Type: "text", Kind: Regular},
	{Name: "modified", Type: "timestamp", Kind: Regular},
	{Name: "content_type", Type: "text", Kind: Regular},
	{Name: "metadata", Type: textMap, Kind: Regular},
	{Name: "headers", Type: textMap, Kind: Regular},
	{Name: "checksum", Type: "text", Kind: Regular},
	{Name: "writer", Type: "text", Kind: Regular},
	{Name: "upload", Type: "text", Kind: Regular},
	{Name: "version", Type: "blob", Kind: Regular},
	{Name: "parts", Type: "blob", Kind: Regular},
	{Name: "data", Type: "blob", Kind: Regular},
}

// BucketChunks are the columns of a bucket's table of chunks.
var BucketChunks = Layout{
	{Name: "part", Type: "blob", Kind: PartitionKey},
	{Name: "number", Type: "int", Kind: PartitionKey}, // from 0
	{Name: "crc32c", Type: "int", Kind: Regular},
	{Name: "data", Type: "blob", Kind: Regular},
}

// Fits reports whether a table has the layout's columns and primary key. It may have more columns.
func (layout Layout) Fits(t *Table) bool {
	if len(t.Columns) < len(layout) || t.Columns[0].Name != layout[0].Name {
		return false
	}
	key := slices.Concat(t.PartitionKey, t.Clustering)
	for i, want := range layout {
		c, ok := t.Column(want.Name)
		if !ok || c.Kind != want.Kind || c.Desc || c.Type.String() != want.Type || i < len(key) && key[i] != c {
			return false
		}
	}
	return true
}
