package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"runtime/metrics"
	"strings"
	"testing"
	"time"

	"github.com/nodedb/nodedb/node/backup/destination"
)

// withManifest is a store whose manifests are replaced.
type withManifest struct {
	destination.Store
	manifest []byte
}

func (s withManifest) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if strings.HasPrefix(name, "backups/") {
		return io.NopCloser(bytes.NewReader(s.manifest)), nil
	}
	return s.Store.Get(ctx, name)
}

func allocatedBytes() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// FuzzManifest lists and verifies a backup whose manifest is mutated, with a checksum that fits. The cluster's state in
// it is mutated as bytes, not as their base64.
func FuzzManifest(f *testing.F) {
	const mostBytes, mostTime = 256 << 20, 20 * time.Second
	stored := destination.Folder("../../testdata/backup/1")
	all, err := loadAll(f.Context(), stored)
	if err != nil {
		f.Fatal(err)
	}
	m := all[0]
	state := m.State
	m.State = nil
	text, _ := json.Marshal(m)
	f.Add(text, state)
	f.Add([]byte(`{"version":1,"state":null}`), state)
	for at := 0; at < len(state); at += len(state) / 40 {
		damaged := bytes.Clone(state)
		damaged[at] ^= 0x81
		f.Add(text, damaged)
	}
	f.Fuzz(func(t *testing.T, text, state []byte) {
		encoded, _ := json.Marshal(state)
		text = bytes.Replace(text, []byte(`"state":null`), append([]byte(`"state":`), encoded...), 1)
		d := Destination{withManifest{stored, fmt.Appendf(nil, `{"sha256":"%x","backup":%s}`, sha256.Sum256(text), text)}}
		before, begun := allocatedBytes(), time.Now()
		_, _ = d.List(t.Context())
		_, _ = d.Verify(t.Context(), ReadOptions{Scratch: t.TempDir()})
		if used, took := allocatedBytes()-before, time.Since(begun); used > mostBytes || took > mostTime {
			t.Fatalf("%d bytes allocated in %s", used, took)
		}
	})
}
