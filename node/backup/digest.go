package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/coordinator/changes"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// digestVersion is that of the digests that this release writes.
const digestVersion = 1

// Digest has the heads of the hash chains of change logs. Kept outside the cluster, it proves what the logs held.
type Digest struct {
	Version   int         `json:"version"`
	Cluster   string      `json:"cluster"`
	ClusterID string      `json:"cluster_id"`
	Time      time.Time   `json:"time"` // the chains have all changes up to then
	Logs      []LogDigest `json:"logs"`
}

// LogDigest is one table's part of a Digest.
type LogDigest struct {
	Table string   `json:"table"`
	Log   string   `json:"log"`
	Heads []string `json:"heads"` // by stream

	heads []changes.Link
}

// TakeDigest returns the digest of some tables' logs. A table that is named must have a log.
func TakeDigest(ctx context.Context, n remote.Node, names []string) (*Digest, error) {
	live, err := fetchLogs(ctx, n, names)
	if err == nil {
		err = errors.Join(live.stuck...)
	}
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		named := func(l liveLog) bool {
			return isNamed(l.table, name) || principalOf(live.catalog, l.table.Keyspace) == name
		}
		if slices.ContainsFunc(live.logs, named) {
			continue
		}
		keyspace, table, _ := strings.Cut(name, ".")
		if t, ok := live.catalog.Table(keyspace, table); ok {
			return nil, fmt.Errorf("%s has no change log. %s", t.FullName(),
				schema.TraitChangeLog.Advice(t, "To begin one", "cdc = true"))
		}
		return nil, fmt.Errorf("%s has no change log. To begin one, run ALTER TABLE … WITH cdc = true", name)
	}
	if len(live.logs) == 0 {
		return nil, errors.New("no table has a change log. To begin one, run ALTER TABLE … WITH cdc = true")
	}
	d := &Digest{Version: digestVersion, Cluster: live.Cluster, ClusterID: live.ClusterID, Time: time.UnixMicro(live.Time).UTC()}
	for _, l := range live.logs {
		d.Logs = append(d.Logs, LogDigest{nameOf(l.table), logID(l.table), headTexts(l.heads), l.heads})
	}
	return d, nil
}

// ReadDigest reads a file that has a Digest as JSON.
func ReadDigest(path string) (*Digest, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	d := &Digest{}
	err = json.Unmarshal(raw, d)
	if d.Version > digestVersion {
		return nil, fmt.Errorf("%s has format version %d, but this release reads version %d: use a newer nodedb", path, d.Version, digestVersion)
	}
	if err == nil && (d.Version != digestVersion || len(d.Logs) == 0) {
		err = errors.New("it lists no change log")
	}
	for i := 0; i < len(d.Logs) && err == nil; i++ {
		l := &d.Logs[i]
		l.heads, err = parseHeads(l.Heads, len(l.Heads))
	}
	if err != nil {
		return nil, fmt.Errorf("%s is not the output of nodedb changes digest: %w", path, err)
	}
	return d, nil
}
