package structure

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// poolsWithoutBytes has the files whose pools lend no bytes of their own: they hold structs, which are cleared, or a
// library's state.
var poolsWithoutBytes = []string{
	"coordinator/read_here.go",
	"coordinator/replica/remote.go",
	"coordinator/replica/writer.go",
	"coordinator/txn/participants.go",
	"query/client/load/rows.go",
	"query/cql/exec/json.go",
	"query/cql/exec/rowchange.go",
	"query/cql/exec/rowwriter.go",
	"query/cql/exec/select.go",
	"query/cql/exec/wait.go",
	"query/postgres/collation/collation.go",
	"query/server/dynamodb/http.go",
	"query/server/native/request.go",
	"query/sql/distributed/write_one.go",
	"query/wire/calls.go",
	"vnodes/row/merge.go",
}

// poolsSpoiledElsewhere has the files that only declare a pool, or whose bytes another file spoils, with that file.
var poolsSpoiledElsewhere = map[string]string{
	"coordinator/coordinator.go":         "coordinator/write.go",
	"query/cql/exec/write.go":            "vnodes/base/buffers/buffers.go",
	"query/server/ingest/ingest.go":      "query/server/ingest/collect.go",
	"query/sql/distributed/blockfill.go": "query/sql/colcache/keys.go",
	"query/sql/operators/points.go":      "vnodes/series/chunk.go",
	"vnodes/vector/ivf/model.go":         "vnodes/vector/ivf/search.go",
}

func TestPoolsSpoilTheirBuffers(t *testing.T) {
	all, _ := load(t)
	spoil := regexp.MustCompile(`\b(Spoil|Reuse|buffers\.Return)\(`)
	spoils, pools := map[string]bool{}, map[string]bool{}
	for _, s := range all {
		spoils[s.path] = spoil.Match(s.raw)
		pools[s.path] = !s.test && bytes.Contains(s.raw, []byte("sync.Pool"))
	}
	for path, hasPool := range pools {
		listed := slices.Contains(poolsWithoutBytes, path) || poolsSpoiledElsewhere[path] != ""
		if listed && !hasPool {
			t.Errorf("%s has no pool any more: remove it from the list", path)
		}
		if hasPool && !spoils[path] && !spoils[poolsSpoiledElsewhere[path]] && !slices.Contains(poolsWithoutBytes, path) {
			t.Errorf("%s has a sync.Pool: call buffers.Spoil on what goes back into it, or list the file here", path)
		}
	}
}

func TestTheStoreReadsPebbleThroughLending(t *testing.T) {
	all, _ := load(t)
	// A frozenState is never read, only cloned. An SSTable's own iterator takes other arguments.
	plain := regexp.MustCompile(`= [\w.]+\.(NewIter\((&|o\)|nil\))|Clone\(pebble)|closer, [\w.]+ :?= [\w.]+\.Get\(`)
	for _, s := range all {
		if s.test || !isIn(s.pkg, "vnodes/storage") || s.pkg == "vnodes/storage/direct" || s.pkg == "vnodes/storage/storetest" {
			continue
		}
		for line := range strings.Lines(string(s.raw)) {
			if plain.MatchString(line) && !strings.Contains(line, "it, _ := e.DB.NewIter(nil)") {
				t.Errorf("%s: pass the results to lend.Iter or lend.Value: %s", s.path, strings.TrimSpace(line))
			}
		}
	}
}
