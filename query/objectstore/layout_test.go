package objectstore

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/vnodes/base/sched"
)

// Released buckets depend on every line of the golden file.
func TestLayoutGolden(t *testing.T) {
	records, chunks := definitions("my-photos.example", time.Unix(1_800_000_000, 0).UTC(), false, true)
	parts := appendParts([]Part{
		{Number: 1, Size: 5 << 20, Checksum: []byte{1, 2, 3, 4}, id: [16]byte{0: 0xaa, 15: 0xbb}, chunkBytes: ChunkBytes},
		{Number: 300, id: [16]byte{0: 0xcc}, chunkBytes: 64},
	})
	got := fmt.Sprintf("%s\n%s\nparts %x\nkinds %s\nshards", cql.Format(records), cql.Format(chunks), parts,
		[]string{kindObject, kindUpload, kindPart, kindWriting, kindGarbage})
	for _, key := range []string{"a", "123456789", "photos/2026/é.jpg"} {
		got += fmt.Sprintf(" %s=%d", key, shardOf(key))
	}
	want, err := os.ReadFile("testdata/layout.golden")
	if err != nil || got+"\n" != string(want) {
		t.Errorf("the layout has changed (%v):\n%s", err, got)
	}
}

func TestBucketNames(t *testing.T) {
	for _, name := range []string{"ab", "Abc", "a_b", "-ab", "ab-", "a..b", "a.-b", "a-.b", "10.0.0.1", "a--chunks", strings.Repeat("a", 64)} {
		if IsBucketName(name) {
			t.Errorf("%q is accepted", name)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.StringMatching(`(a|0|-|\.|dot|chunks){3,12}`).Filter(IsBucketName).Draw(t, "name")
		if table := TableName(name); bucketName(table) != name || IsBucketName(bucketName(ChunksTable(table))) {
			t.Errorf("%q has the table %q", name, table)
		}
	})
}

func TestPartsRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		parts := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Part {
			return Part{
				Number: rapid.IntRange(0, MaxParts).Draw(t, "number"), Size: rapid.Int64Range(0, MaxPart).Draw(t, "size"),
				Checksum: append([]byte(nil), rapid.SliceOfN(rapid.Byte(), 0, 32).Draw(t, "checksum")...),
				id:       [16]byte{3: rapid.Byte().Draw(t, "id")}, chunkBytes: ChunkBytes,
			}
		}), 1, 4).Draw(t, "parts")
		encoded := appendParts(parts)
		if got, err := decodeParts(encoded); err != nil || !reflect.DeepEqual(got, parts) {
			t.Fatalf("got %v, %v", got, err)
		}
		broken := bytes.Clone(encoded[:rapid.IntRange(1, len(encoded)).Draw(t, "length")])
		broken[rapid.IntRange(0, len(broken)-1).Draw(t, "at")] ^= rapid.Byte().Draw(t, "flip")
		got, err := decodeParts(broken)
		if err != nil && !errors.Is(err, ErrDamaged) {
			t.Fatal(err)
		}
		for _, p := range got {
			if p.chunks() > maxChunks+1 {
				t.Fatalf("a part has %d chunks", p.chunks())
			}
		}
	})
}

func TestChunksAreSmallBesideManyShortWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sched.New(sched.Options{})
		ctx := s.ForClient(t.Context(), "", "")
		for _, c := range []struct{ writeBytes, want int }{{100, busyChunkBytes}, {bulkBytes, ChunkBytes}, {-1, ChunkBytes}} {
			for range 1000 {
				sched.From(forTransfer(ctx, int64(c.writeBytes))).AwaitsSync()
				s.Synced(time.Millisecond)
				time.Sleep(time.Millisecond) // virtual time
			}
			if got := chunkBytes(ctx); got != c.want {
				t.Errorf("beside writes of %d bytes, chunks have %d bytes, want %d", c.writeBytes, got, c.want)
			}
		}
	})
}
