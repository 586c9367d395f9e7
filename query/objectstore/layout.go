package objectstore

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/netip"
	"regexp"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/cql/build"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/dialect"
	"github.com/nodedb/nodedb/vnodes/base/fields"
	"github.com/nodedb/nodedb/vnodes/schema"
	"github.com/nodedb/nodedb/vnodes/types"
)

// This file is the stored layout. Released data depends on all of it, and testdata/layout.golden pins it. The
// columns are schema.BucketRecords and schema.BucketChunks.

// Keyspace holds the tables of all buckets.
const Keyspace = schema.BucketKeyspace

// shards is the number of partitions of a bucket's records.
const shards = 16

// The kinds of record.
//
//	kind      key   id          number   meaning
//	object    key   ""          0        an object's manifest
//	upload    key   upload ID   0        a multipart upload, with the attributes of its future object
//	part      ""    upload ID   number   a finished part of it, in the shard of the upload's key
//	writing   key   part ID     0        a part that is being written, with the size that it has reserved
//	garbage   key   an ID       0        parts that are collected once their readers have had time
const (
	kindObject  = "object"
	kindUpload  = "upload"
	kindPart    = "part"
	kindWriting = "writing"
	kindGarbage = "garbage"
)

var bucketPattern = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)

// IsBucketName reports whether a name follows S3's rules. The ending of the tables of chunks is reserved.
func IsBucketName(name string) bool {
	_, err := netip.ParseAddr(name)
	misplacedDot := strings.Contains(name, "..") || strings.Contains(name, ".-") || strings.Contains(name, "-.")
	return bucketPattern.MatchString(name) && err != nil && !misplacedDot && !strings.HasSuffix(name, "--chunks")
}

// A table's name can't have dashes or dots, and a bucket's can't have underscores or capitals.
var (
	toTable  = strings.NewReplacer("-", "_", ".", "_DOT_")
	toBucket = strings.NewReplacer("_DOT_", ".", "_", "-")
)

// TableName returns the name of a bucket's main table.
func TableName(bucket string) string { return toTable.Replace(bucket) }

func bucketName(table string) string { return toBucket.Replace(table) }

// ChunksTable returns the name of the table that has the chunks for a main table.
func ChunksTable(table string) string { return table + schema.ChunksSuffix }

func createTable(name string, layout []schema.ColumnDef, options []cql.Property) cql.Statement {
	columns := map[schema.ColumnKind][]cql.ColumnDef{}
	for _, c := range layout {
		t, err := types.Parse(c.Type, nil)
		if err != nil {
			panic(err) // the layouts are constants
		}
		column := build.Define(c.Name, t)
		column.Static = c.Kind == schema.Static
		columns[c.Kind] = append(columns[c.Kind], column)
	}
	return build.CreateTable(cql.Name{Keyspace: Keyspace, Name: name}, columns[schema.PartitionKey], columns[schema.Clustering],
		append(columns[schema.Static], columns[schema.Regular]...), options...)
}

// createdComment begins the comment of a main table, which is the only record of when the bucket was created.
const createdComment = "S3 bucket, created "

func definitions(bucket string, created time.Time, sqlKeyspace, uncompressed bool) (records, chunks cql.Statement) {
	common := []cql.Property{build.Option("gc_grace_seconds", 86400)}
	if sqlKeyspace { // its tables are transactional by default
		common = append(common, build.Option("transactional_mode", "off"))
	}
	ofRecords := []cql.Property{build.Option("comment", createdComment+created.Format(time.RFC3339))}
	ofChunks := []cql.Property{build.Option("comment", "chunks of the S3 bucket "+bucket), build.Option("column_blocks", false)}
	if uncompressed {
		ofChunks = append(ofChunks, build.MapOption("compression", cql.Pair{Key: "enabled", Value: "false"}))
	}
	table := TableName(bucket)
	return createTable(table, schema.BucketRecords, append(ofRecords, common...)),
		createTable(ChunksTable(table), schema.BucketChunks, append(ofChunks, common...))
}

// Definitions returns the statements that create a bucket's tables.
func (s *Store) Definitions(bucket string) (records, chunks cql.Statement) {
	k, ok := s.exec.Catalog().Keyspace(Keyspace)
	return definitions(bucket, s.now(), ok && dialect.Transactional.In(k), s.opts.Executor.Guardrails().UncompressedTables)
}

// Created returns when a bucket was created, or the start of 1970 if its table's comment was changed.
func (b *Bucket) Created() time.Time {
	created, err := time.Parse(time.RFC3339, strings.TrimPrefix(b.Table.Options.OwnComment(), createdComment))
	if err != nil {
		return time.Unix(0, 0).UTC()
	}
	return created
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func shardOf(key string) int { return int(crc32.Checksum([]byte(key), castagnoli) % shards) }

// Part is the data of one request: all of a PUT, or one part of a multipart upload.
type Part struct {
	Number   int    // in its multipart upload; 0 for a PUT
	Size     int64  // bytes
	Checksum []byte // the client's, in the algorithm of the record; may be empty

	id         [16]byte
	chunkBytes int64 // the size of all its chunks but the last
}

func (p *Part) chunks() int { return int((p.Size + p.chunkBytes - 1) / p.chunkBytes) }

const (
	partsVersion = 1
	// maxChunks bounds the chunks of a part, and so the work that a malformed record can cause.
	maxChunks = 1 << 20
)

// appendParts encodes the column parts. It is null if there are none.
//
//	| version: 1 | then for each part: | ID, 16 bytes | number | size | chunk size | checksum's length | checksum | |
//
// The numbers are unsigned varints.
func appendParts(parts []Part) []byte {
	if len(parts) == 0 {
		return nil
	}
	out := []byte{partsVersion}
	for _, p := range parts {
		out = append(out, p.id[:]...)
		for _, n := range []int64{int64(p.Number), p.Size, p.chunkBytes, int64(len(p.Checksum))} {
			out = binary.AppendUvarint(out, uint64(n))
		}
		out = append(out, p.Checksum...)
	}
	return out
}

var errParts = fmt.Errorf("%w: its column parts is malformed, or was written by a newer release", ErrDamaged)

func decodeParts(in []byte) (parts []Part, _ error) {
	if in == nil {
		return nil, nil
	}
	if len(in) < 2 || in[0] != partsVersion {
		return nil, errParts
	}
	for r := (fields.Reader{Rest: in[1:], Invalid: errParts}); len(r.Rest) > 0; {
		p := Part{id: r.ID("id")}
		p.Number = int(r.Uvarint("number", MaxPart))
		p.Size = int64(r.Uvarint("size", MaxPart))
		p.chunkBytes = int64(r.Uvarint("size of a chunk", MaxPart))
		p.Checksum = append([]byte(nil), r.Take("checksum", int(r.Uvarint("length of the checksum", MaxPart)))...)
		if r.Err != nil || p.chunkBytes == 0 || p.Size/p.chunkBytes > maxChunks {
			return nil, errParts
		}
		parts = append(parts, p)
	}
	return parts, nil
}
