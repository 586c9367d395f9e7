package healing

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/nodedb/nodedb/vnodes/disk"
)

const (
	// RecordFile is in the data directory. It is JSON, and not encrypted.
	RecordFile    = "healing.json"
	recordVersion = 1

	// incidentsKept is how long damage counts towards disk_failure_limit.
	incidentsKept = 7 * 24 * time.Hour
	// replacementWeight is what a replacement counts towards that limit. Healing in place counts 1.
	replacementWeight = 5
)

// record is what a node must know when its store can't be read. The loss of the record loses no data: a node with a
// sound store writes it again, and a node with a damaged one stops.
type record struct {
	Version int `json:"version"`
	// Host is this node's host id, and Peers has the storage addresses of some other members.
	Host  string   `json:"host_id"`
	Peers []string `json:"peers"`
	// Damaged makes the next start check and repair the store first.
	Damaged bool `json:"damaged,omitempty"`
	// Replacing lets a new store take the place of Host.
	Replacing bool       `json:"replacing,omitempty"`
	Incidents []incident `json:"incidents,omitempty"`
	// Aside has the stores that were set aside. A store without an entry is neither read nor deleted.
	Aside []asideStore `json:"aside,omitempty"`
}

// incident is one occasion on which damage was healed.
type incident struct {
	Time     time.Time `json:"time"`
	Replaced bool      `json:"replaced,omitempty"`
}

// recent returns the incidents that still count.
func (r record) recent(now time.Time) []incident {
	return slices.DeleteFunc(slices.Clone(r.Incidents), func(i incident) bool { return now.Sub(i.Time).Abs() > incidentsKept })
}

// weight is what the recent incidents count towards disk_failure_limit.
func (r record) weight(now time.Time) (sum int) {
	for _, i := range r.recent(now) {
		if i.Replaced {
			sum += replacementWeight
		} else {
			sum++
		}
	}
	return sum
}

// recordFile keeps a record on disk. It is safe for concurrent use, and get never waits for the disk.
type recordFile struct {
	fs  disk.FS
	dir string

	writing sync.Mutex
	mu      sync.Mutex
	stored  record
}

func (f *recordFile) path() string { return f.fs.PathJoin(f.dir, RecordFile) }

// load leaves the record empty unless the file is sound.
func (f *recordFile) load() error {
	file, err := f.fs.Open(f.path())
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var r record
	if err := errors.Join(json.NewDecoder(file).Decode(&r), file.Close()); err != nil {
		return err
	}
	if r.Version != recordVersion {
		return fmt.Errorf("it has version %d, and this release reads version %d", r.Version, recordVersion)
	}
	f.stored = r
	return nil
}

func (f *recordFile) get() record {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stored
}

// update changes the record durably, or not at all.
func (f *recordFile) update(change func(*record)) error {
	f.writing.Lock()
	defer f.writing.Unlock()
	r := f.get()
	r.Version = recordVersion
	change(&r)
	if err := disk.WriteJSON(f.fs, f.dir, RecordFile, r); err != nil {
		return fmt.Errorf("write %s: %w", f.path(), err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stored = r
	return nil
}
