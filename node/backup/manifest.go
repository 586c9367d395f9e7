// Package backup copies snapshots of all nodes to a folder or an S3 bucket, and writes their rows into any cluster. It may import node and what lies below. Start
// reading at Destination and manifest, then take.go and restore.go.
package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/backup/snapshot"
)

// Version is that of the manifests that this release writes.
const Version = 1

// idLayout makes a backup's id of its time: ids sort as times do.
const idLayout = "20060102T150405.000Z"

// manifest is a backup. It is stored last, so a backup that was cut off is none. A store holds:
//
//	backups/ID.json          {"sha256": of the bytes of what follows, "backup": manifest}
//	files/ID/HOST_ID-NAME    a file of a node's snapshot, under the first backup that had it; NAME may begin with records-
//	claims/TIME_RANDOM.json  what a running command relies on or deletes (claim.go)
//	logs/…                   the archive of the change logs (archive.go)
type manifest struct {
	Version int      `json:"version"`
	ID      string   `json:"id"`
	Tables  []string `json:"tables"`
	State   []byte   `json:"state"` // the newest of the snapshots'
	Nodes   []part   `json:"nodes"`
	Without []string `json:"without"` // addresses
	// Scope has the keyspaces and tables that the command named, or everything. Without it, in backups of existing
	// snapshots and of earlier releases, it is inferred from Tables.
	Scope []string `json:"scope,omitempty"`
	// WithoutDatacenters were down. Tables lacks the tables that had rows only there.
	WithoutDatacenters []string `json:"without_datacenters,omitempty"`
	// Unsound has the tables that are left out of Tables, because too many of their replicas were down or damaged.
	Unsound []string `json:"unsound,omitempty"`
	// Moved says that the backup holds the ranges that its nodes did not own any more (moved.go), and no others.
	Moved bool `json:"moved,omitempty"`
	// Logs is set if the archived change logs can be replayed on top of the backup.
	Logs *logSpan `json:"logs,omitempty"`
	// Snapshot is when the first node took the snapshot, in a backup of an existing snapshot.
	Snapshot time.Time `json:"snapshot,omitzero"`
	// Sequences were read after the snapshots. They serve a table that is restored without its keyspace.
	Sequences []*api.SequencePosition `json:"sequences,omitempty"`

	state *metalog.State
	contents
}

// part is one node's snapshot.
type part struct {
	HostID  string   `json:"host_id"`
	Address string   `json:"address"`
	Files   []object `json:"files"`
	// Records is set in a node's earlier snapshot, from which these main tables of S3 buckets are read (buckets.go).
	Records []string `json:"records,omitempty"`
	// Lost has the tokens of which the part lacks rows, because damage was cut out (coverage.go).
	Lost []snapshot.LostSpan `json:"lost,omitempty"`
	// Uncut says that the node missed the cut of transactions (cut.go).
	Uncut bool `json:"uncut,omitempty"`

	// trimmedBefore has, by name, what earlier backups have stored in place of the files of a part that is being copied.
	trimmedBefore map[string]*object
}

type object struct {
	snapshot.File
	Backup string `json:"backup"` // that stored it
	SHA256 string `json:"sha256"`
	// Verified says that the bytes with this checksum are an SSTable or a blob file whose blocks are all sound.
	Verified bool `json:"verified,omitempty"`
	// Trimmed says that the file replaces one of the node, which had something of other tables (partial.go).
	Trimmed bool `json:"trimmed,omitempty"`
}

// prefix tells the files of a part from those of the backup's other parts.
func (p *part) prefix() string {
	if len(p.Records) > 0 {
		return p.HostID + "-records-"
	}
	return p.HostID + "-"
}

func (p *part) nameOf(o *object) string { return "files/" + o.Backup + "/" + p.prefix() + o.Name }

func manifestName(id string) string { return "backups/" + id + ".json" }

// objects gives the sizes of all files, by their names in the store.
func (m *manifest) objects() map[string]int64 {
	sizes := map[string]int64{}
	for _, p := range m.Nodes {
		for _, o := range p.Files {
			sizes[p.nameOf(&o)] = o.Bytes
		}
	}
	return sizes
}

type envelope struct {
	SHA256 string          `json:"sha256"`
	Backup json.RawMessage `json:"backup"`
}

func (m *manifest) save(ctx context.Context, s destination.Store) error {
	return putChecked(ctx, s, manifestName(m.ID), m)
}

// putChecked stores a value as JSON in an envelope.
func putChecked(ctx context.Context, s destination.Store, name string, value any) error {
	raw, err := json.Marshal(value)
	if err != nil {
		return err
	}
	raw = fmt.Appendf(nil, "{\"sha256\":\"%x\",\"backup\":%s}\n", sha256.Sum256(raw), raw)
	return s.Put(ctx, name, bytes.NewReader(raw), int64(len(raw)))
}

func load(ctx context.Context, s destination.Store, id string) (*manifest, error) {
	raw, err := destination.ReadAll(ctx, s, manifestName(id))
	if err != nil {
		return nil, err
	}
	m := &manifest{}
	if err := m.decode(raw); err != nil {
		return nil, fmt.Errorf("%s: %w", manifestName(id), err)
	}
	return m, nil
}

func (m *manifest) decode(raw []byte) (err error) {
	var e envelope
	if json.Unmarshal(raw, &e) != nil || fmt.Sprintf("%x", sha256.Sum256(e.Backup)) != e.SHA256 {
		return errors.New("the manifest is encrypted or damaged: pass --key-file, or move a damaged manifest " +
			"away to use the other backups")
	}
	if err := json.Unmarshal(e.Backup, m); m.Version != Version || err != nil {
		return errors.Join(fmt.Errorf("the backup has format version %d, but this release reads "+
			"version %d: use a newer nodedb", m.Version, Version), err)
	}
	for _, p := range m.Nodes {
		for _, o := range p.Files {
			if err := p.check(&o); err != nil {
				return err
			}
		}
	}
	if m.state, err = decodeState(m.State); err == nil {
		m.index()
	}
	return err
}

// check refuses names that would lead out of a folder.
func (p *part) check(o *object) error {
	if !snapshot.IsName(p.HostID) || !snapshot.IsName(o.Backup) || !snapshot.IsName(o.Name) {
		return fmt.Errorf("%q is not a valid file name", p.nameOf(o))
	}
	return nil
}

// ids lists a store's backups, the oldest first.
func ids(ctx context.Context, s destination.Store) (list []string, err error) {
	names, err := s.List(ctx, "backups")
	for _, name := range slices.Sorted(maps.Keys(names)) {
		id := strings.TrimSuffix(strings.TrimPrefix(name, "backups/"), ".json")
		if _, err := time.Parse(idLayout, id); err == nil {
			list = append(list, id)
		}
	}
	return list, err
}

func loadAll(ctx context.Context, s destination.Store) (all []*manifest, err error) {
	list, err := ids(ctx, s)
	for _, id := range list {
		m, err := load(ctx, s, id)
		if errors.Is(err, fs.ErrNotExist) {
			continue // pruned since it was listed
		}
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	return all, err
}

// idsIncluding is ids, but fails if there is no backup, or none with an ID that is not "".
func idsIncluding(ctx context.Context, s destination.Store, id string) ([]string, error) {
	list, err := ids(ctx, s)
	switch {
	case err != nil:
		return nil, err
	case len(list) == 0:
		return nil, errors.New("there is no completed backup at this destination")
	case id != "" && !slices.Contains(list, id):
		return nil, fmt.Errorf("backup %q does not exist; the newest is %s, and nodedb backup list shows all backups",
			id, list[len(list)-1])
	}
	return list, nil
}

func (m *manifest) complete(ctx context.Context, s destination.Store) error {
	stored, err := s.List(ctx, "files")
	if err != nil {
		return err
	}
	return m.checkStored(stored)
}

// checkStored fails unless a listing of the destination has all files of the backup.
func (m *manifest) checkStored(stored map[string]int64) error {
	for name, size := range m.objects() {
		if got, ok := stored[name]; !ok || got != size {
			return fmt.Errorf("backup %s is incomplete: %s is missing or truncated", m.ID, name)
		}
	}
	return nil
}

// checkPresent refuses an incomplete backup before it is read, unless other replicas may make up for the missing files.
func (m *manifest) checkPresent(ctx context.Context, s destination.Store) error {
	if m.summary().Nodes > 1 {
		stored, err := s.List(ctx, "files")
		if err != nil {
			return err
		}
		for name := range m.objects() {
			if stored[name] > 0 {
				return nil
			}
		}
	}
	return m.complete(ctx, s)
}

// fetch copies a file out of the store, and holds it against its checksum.
func (p *part) fetch(ctx context.Context, s destination.Store, o *object, to io.Writer) error {
	if o.Bytes == 0 { // a marker: its name is all
		return nil
	}
	r, err := s.Get(ctx, p.nameOf(o))
	if err != nil {
		return err
	}
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(to, sum), r)
	if err = cmp.Or(err, r.Close(), ctx.Err()); err == nil && fmt.Sprintf("%x", sum.Sum(nil)) != o.SHA256 {
		return fmt.Errorf("%s is damaged: %w", p.nameOf(o), errChanged)
	}
	return err
}
