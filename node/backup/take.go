package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/schema"
)

const (
	// longest is how long a backup may take. Its claim and its snapshots expire then.
	longest = 72 * time.Hour
	// patience is how long a node may be silent.
	patience = 2 * time.Minute
)

// workers is how many files are copied at a time.
var workers = sizes.Vary("backup.workers", 4, 1)

var errNeedsKey = errors.New("the nodes use encryption at rest: pass --key-file to encrypt the backup, or " +
	"--no-encryption to store it unencrypted")

// taking is a backup under way.
type taking struct {
	members  map[string]remote.Node // by address and by host id
	node     remote.Node
	store    destination.Store
	tables   []string // nil: all
	snapshot string   // one that the nodes have; "": a new one
	without  []string // addresses
	down     []string // datacenters that are left out
	plain    bool     // also where nodes encrypt
	buckets  bool     // the nodes were asked for snapshots of buckets' records
	partial  bool     // the backup is not of the whole cluster (partial.go)
	last     bool     // no attempt follows this one
	meter    *meter
	notes    []string

	absent    []string // the addresses of nodes that are down, and that the operator has not excluded
	uncovered []string // tables that are left out with the datacenters
	unasked   bool     // down has a datacenter that the operator has not excluded

	scratch      string              // see TakeOptions
	excludeDown  bool                // see TakeOptions
	trusting     bool                // see TakeOptions.TrustDestination
	allOrNothing bool                // the backup fails if it would leave out a table (turn.go)
	leftOut      map[string]string   // by address, a note on each node that the backup has given up (fallback.go)
	damaged      map[string][]string // by address, the files that are damaged on a node
	uncut        map[string]bool     // by host id, see part.Uncut
}

func (t *taking) attempt(ctx context.Context) (_ *manifest, err error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	earlier, err := loadAll(ctx, t.store)
	if err != nil {
		return nil, err
	}
	hosts, err := t.hosts(ctx)
	if err != nil {
		return nil, err
	}
	m := &manifest{Version: Version, ID: time.Now().UTC().Format(idLayout), Without: t.without, WithoutDatacenters: t.down}
	get, logs := t.findSnapshot, (*archiving)(nil)
	var records []snapshot.Snapshot
	var cut api.Cut
	if t.snapshot == "" {
		m.Scope, logs = orEverything(t.tables), t.beginLogs(ctx)
		t.snapshot, get = "backup-"+m.ID, t.takeSnapshot
		defer func() {
			all := len(t.tables) == 0 && !m.Moved && len(t.uncovered) == 0 && len(m.Unsound) == 0
			t.clearSnapshots(context.WithoutCancel(ctx), hosts, err == nil && all)
		}()
		if records, err = t.beginSnapshots(ctx, hosts); err == nil {
			cut, err = t.beginCut(ctx, hosts[0])
		}
		if err != nil {
			return nil, err
		}
	}
	defer t.keepSnapshots(ctx, hosts)()
	snapshots, err := t.wholeFromAll(ctx, &cut, hosts, get)
	if err != nil {
		return nil, err
	}
	if !destination.IsSealed(t.store) && !t.plain &&
		slices.ContainsFunc(snapshots, func(s snapshot.Snapshot) bool { return s.Encrypted }) {
		return nil, errNeedsKey
	}
	if err := t.describe(m, snapshots); err != nil {
		return nil, err
	}
	if t.uncovered, err = t.checkCoverage(m); err != nil {
		return nil, err
	}
	if err := m.addRecords(records); err != nil {
		return nil, err
	}
	if len(earlier) > 0 && earlier[0].Moved != m.Moved { // or restore and --keep would take it for the newest full backup
		return nil, errors.New("a backup of moved ranges contains only some of the rows: use a separate destination for it")
	}
	if len(earlier) > 0 && earlier[0].state.ClusterID != m.state.ClusterID {
		return nil, fmt.Errorf("this destination has backups of another cluster (%s, id %x): use a separate "+
			"destination for each cluster", earlier[0].state.Name, earlier[0].state.ClusterID)
	}
	if logs != nil {
		m.Logs = t.finishLogs(ctx, logs, snapshots)
	}
	t.addSequences(ctx, m)
	if err := t.dropUnsound(m); err != nil { // before anything is copied in vain
		return nil, err
	}
	return m, m.write(ctx, t.store, earlier, func() error { return t.copyAll(ctx, m) })
}

// describe gives a new manifest the tables, the state and the parts of the nodes' snapshots.
func (t *taking) describe(m *manifest, snapshots []snapshot.Snapshot) (err error) {
	m.noteMoved(snapshots)
	m.noteAge(snapshots)
	if err := m.gather(snapshots); err != nil {
		return err
	}
	for i := range m.Nodes {
		m.Nodes[i].Uncut = t.uncut[m.Nodes[i].HostID]
	}
	t.partial, err = m.hidePasswords()
	return err
}

// write stores a backup under a claim. copyNew stores the files that have no checksum yet: no earlier backup has them.
func (m *manifest) write(ctx context.Context, s destination.Store, earlier []*manifest, copyNew func() error) error {
	cleanup, cancel := context.WithTimeout(ctx, destination.CleanupTimeout)
	s.DiscardUnfinished(cleanup, "files", isAbandoned)
	cancel()
	release, err := m.reuse(ctx, s, earlier)
	defer release()
	if err != nil {
		return err
	}
	if err := copyNew(); err != nil {
		return err
	}
	if err := m.complete(ctx, s); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return m.save(ctx, s)
}

func (t *taking) hosts(ctx context.Context) (hosts []string, err error) {
	ring, err := remote.Get[api.Status](ctx, t.node, "/v1/ring")
	t.members = map[string]remote.Node{}
	for _, m := range ring.Nodes {
		t.members[m.HostID] = t.node.Member(&ring, &m)
		if m.State != "removing" { // its replacement may have the address
			t.members[m.Address] = t.members[m.HostID]
		}
	}
	if err == nil {
		t.excludeDownStandby(&ring)
		err = t.excludeDatacenters(&ring)
	}
	if err != nil {
		return nil, err
	}
	if moved, err := t.hostsWithMoved(ctx, &ring); len(moved) > 0 || err != nil {
		return moved, err
	}
	for _, m := range ring.Nodes {
		switch {
		case slices.Contains(t.without, m.Address) || m.State == "removing" || m.Tokens == 0 || t.leftOut[m.Address] != "":
		case m.State == "down":
			t.leaveOut(m.Address, errors.New("it is down"))
			if !t.excludeDown {
				t.absent = append(t.absent, m.Address)
			}
		case m.Unhealthy && t.excludeDown:
			t.leaveOut(m.Address, errors.New("its disk hangs or is very slow"))
		default:
			hosts = append(hosts, m.Address)
		}
	}
	if len(hosts) == 0 {
		return nil, t.refusal("no node is left to back up")
	}
	return hosts, nil
}

// excludeDatacenters adds the nodes of the datacenters that are left out to those that are.
func (t *taking) excludeDatacenters(ring *api.Status) error {
	for _, dc := range t.down {
		found := false
		for _, m := range ring.Nodes {
			if found = found || m.DC == dc; m.DC == dc && !slices.Contains(t.without, m.Address) {
				t.without = append(t.without, m.Address)
			}
		}
		if !found {
			return fmt.Errorf("the cluster has no datacenter %q: nodedb status lists its datacenters", dc)
		}
	}
	return nil
}

// beginSnapshots names the companions of the named tables too, and takes the first round of snapshots (buckets.go).
func (t *taking) beginSnapshots(ctx context.Context, hosts []string) ([]snapshot.Snapshot, error) {
	stored, err := remote.Get[api.StoredCatalog](ctx, t.node, "/v1/restore/catalog")
	if err != nil {
		return nil, err
	}
	catalog, err := decodeCatalog(stored.Catalog)
	if err != nil {
		return nil, err
	}
	tables, _ := catalog.TablesNamed(t.tables) // the second round reports a wrong name
	for _, table := range catalog.WithCompanions(tables) {
		if !slices.ContainsFunc(orEverything(t.tables), func(name string) bool { return isNamed(table, name) }) {
			t.tables = append(slices.Clip(t.tables), nameOf(table))
		}
	}
	return t.snapshotRecords(ctx, hosts, tables)
}

// fromAll gets a snapshot from each host.
func (t *taking) fromAll(
	ctx context.Context, hosts []string, get func(context.Context, remote.Node, *snapshot.Snapshot) error,
) ([]snapshot.Snapshot, error) {
	snapshots := make([]snapshot.Snapshot, len(hosts))
	var all errgroup.Group
	for i, host := range hosts {
		all.Go(func() error { return failureOf(host, get(ctx, t.members[host], &snapshots[i])) })
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	return snapshots, t.checkSenders(hosts, snapshots)
}

// checkSenders refuses snapshots that came from other nodes than those that were asked.
func (t *taking) checkSenders(hosts []string, snapshots []snapshot.Snapshot) error {
	for i, host := range hosts {
		if id := snapshots[i].HostID; t.members[id].Host != host {
			return fmt.Errorf("no backup was made: the node %s answers at the HTTP address of %s; correct advertise_http there", id, host)
		}
	}
	return nil
}

func (t *taking) path() string { return "/v1/snapshots/" + url.PathEscape(t.snapshot) }

func (t *taking) takeSnapshot(ctx context.Context, n remote.Node, s *snapshot.Snapshot) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return n.Call(ctx, http.MethodPost, t.path()+"/take?"+t.snapshotQuery().Encode(), nil, s)
}

// snapshotQuery has the parameters of the backup's snapshots.
func (t *taking) snapshotQuery() url.Values {
	return url.Values{"ttl": {longest.String()}, "lease": {lease.String()}, "table": t.tables, "allow_lost": {"true"}}
}

func (t *taking) findSnapshot(ctx context.Context, n remote.Node, s *snapshot.Snapshot) error {
	has, err := remote.Get[api.Snapshots](ctx, n, "/v1/snapshots")
	if err != nil {
		return err
	}
	for _, *s = range has.Snapshots {
		if s.Name == t.snapshot {
			return nil
		}
	}
	return fmt.Errorf("%s has no snapshot %q: see nodedb listsnapshots, or pass --exclude-node %[1]s", n.Host, t.snapshot)
}

// clearSnapshots also tells the nodes, for their metrics, whether all tables were backed up, and which of their files
// are damaged.
func (t *taking) clearSnapshots(ctx context.Context, hosts []string, backedUp bool) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	var all sync.WaitGroup
	for _, host := range hosts {
		path := t.path() + "?" + url.Values{"backed_up": {fmt.Sprint(backedUp)}, "damaged": t.damaged[host]}.Encode()
		all.Go(func() { _ = t.members[host].Call(ctx, http.MethodDelete, path, nil, nil) }) // else it expires
		if t.buckets {
			all.Go(func() { _ = t.members[host].Call(ctx, http.MethodDelete, t.path()+recordsSuffix, nil, nil) })
		}
	}
	all.Wait()
}

// gather makes one backup of snapshots. They have to agree on the replicas of their tables: else a range could have left
// one node before its snapshot, and reached another after that one's.
func (m *manifest) gather(snapshots []snapshot.Snapshot) error {
	for _, s := range snapshots {
		st, err := decodeState(s.State)
		if err != nil {
			return fmt.Errorf("the snapshot of %s: %w", s.Address, err)
		}
		if m.state != nil && (!slices.Equal(m.Tables, s.Tables) || !m.hasReplicasOf(st, s.Tables)) {
			return errRingChanged
		}
		if m.state != nil && !m.Moved && restoreEnded(m.state.Catalog, st.Catalog, s.Tables) {
			return errRestoreEnded
		}
		if m.state == nil || m.state.Epoch < st.Epoch {
			m.state, m.State, m.Tables = st, s.State, s.Tables
		}
		m.addPart(&s, nil)
	}
	if len(m.Tables) == 0 {
		return errors.New("there is no table to back up: create one, and run the backup again")
	}
	return nil
}

func (m *manifest) addPart(s *snapshot.Snapshot, records []string) {
	p := part{HostID: s.HostID, Address: s.Address, Records: records, Lost: s.Lost}
	for _, f := range s.Files {
		p.Files = append(p.Files, object{File: f, Backup: m.ID})
	}
	m.Nodes = append(m.Nodes, p)
}

// checkCoverage refuses a backup that could lack a write that was acknowledged at QUORUM or LOCAL_QUORUM, except in a
// datacenter that is left out. It removes and returns the tables that have ranges only in such datacenters.
// It judges only what the operator has excluded, and leaves the nodes that were given up to dropUnsound.
func (m *manifest) checkCoverage(givenUp func(hostID string) bool) (uncovered []string, _ error) {
	if m.Moved {
		return nil, nil
	}
	tables, err := m.state.Catalog.TablesNamed(m.Tables)
	if err != nil {
		return nil, err
	}
	there := map[string]bool{}
	for _, n := range m.state.Ring.Nodes() {
		there[n.ID.String()] = givenUp(n.ID.String())
	}
	for _, p := range m.Nodes {
		there[p.HostID] = true
	}
	isLeftOut := func(n *vnodes.Node) bool { return slices.Contains(m.WithoutDatacenters, n.DC) }
	for _, t := range tables {
		covered := true
		for _, r := range rangesOf(m.state, t) {
			owners := slices.DeleteFunc(slices.Clone(r.Replicas.Old), isLeftOut)
			if dc := withoutQuorum(owners, there); dc != "" {
				return nil, m.coverageError(t, dc)
			}
			covered = covered && (len(owners) > 0 || len(r.Replicas.Old) == 0)
		}
		if !covered {
			uncovered = append(uncovered, nameOf(t))
		}
	}
	m.Tables = slices.DeleteFunc(m.Tables, func(name string) bool { return slices.Contains(uncovered, name) })
	if len(m.Tables) == 0 {
		return nil, errors.New("there is no table to back up: all have rows that only the excluded datacenters hold")
	}
	return uncovered, nil
}

func (m *manifest) coverageError(t *schema.Table, dc string) error {
	advice := ""
	if slices.ContainsFunc(m.state.Ring.Nodes(), func(n *vnodes.Node) bool { return n.DC != dc }) {
		advice = fmt.Sprintf(". To back up the other datacenters all the same, pass --exclude-datacenter %s", dc)
	}
	if slices.ContainsFunc(m.state.Ring.Nodes(), func(n *vnodes.Node) bool { return n.DC == dc && n.State == vnodes.StateRemoving }) {
		advice = ". A node that is being replaced or removed counts as excluded: try again when that has finished" + advice
	}
	return fmt.Errorf("the excluded nodes are a majority of the replicas of a range of keyspace %s: the "+
		"backup could miss acknowledged writes%s", t.Keyspace, advice)
}

// withoutQuorum returns a datacenter in which most owners are not there, or "".
func withoutQuorum(owners []*vnodes.Node, there map[string]bool) string {
	lead := map[string]int{}
	for _, n := range owners {
		if there[n.ID.String()] {
			lead[n.DC]++
		} else {
			lead[n.DC]--
		}
	}
	if i := slices.IndexFunc(owners, func(n *vnodes.Node) bool { return lead[n.DC] < 0 }); i >= 0 {
		return owners[i].DC
	}
	return ""
}

// reuse refers to the files that earlier backups stored, where they are still there and no prune is deleting them. Its
// claim keeps them there until the caller calls release, which it does after an error too.
func (m *manifest) reuse(ctx context.Context, s destination.Store, earlier []*manifest) (release func(), err error) {
	copies := m.earlierCopies(earlier)
	mine := claim{Backup: m.ID, Reuses: slices.Sorted(maps.Keys(copies))}
	others, release, err := mine.announce(ctx, s)
	if err != nil {
		return release, err
	}
	finished, err := ids(ctx, s)
	if err != nil {
		return release, err
	}
	if isRunning(others, m.ID) || slices.Contains(finished, m.ID) {
		return release, fmt.Errorf("another backup began in the same millisecond and has the ID %s: try again", m.ID)
	}
	for _, c := range others {
		for _, name := range c.Deletes {
			delete(copies, name)
		}
	}
	stored, err := s.List(ctx, "files")
	if err != nil {
		return release, err
	}
	for _, name := range slices.Sorted(maps.Keys(copies)) { // the newest copy of a file comes last
		c := copies[name]
		if size, ok := stored[name]; ok && size == c.stored.Bytes {
			*c.wanted = c.stored
		}
	}
	return release, nil
}

// earlierCopy is a file of the backup that is being taken, and the same file as an earlier backup stored it.
type earlierCopy struct {
	wanted *object
	stored object
}

// earlierCopies finds the files of m that earlier backups have, by their names in the store.
func (m *manifest) earlierCopies(earlier []*manifest) map[string]earlierCopy {
	type identity struct {
		part    string
		file    snapshot.File
		trimmed bool // Only its checksum tells whether such a file is the same.
	}
	wanted := map[identity]*object{}
	for n := range m.Nodes {
		p := &m.Nodes[n]
		p.trimmedBefore = map[string]*object{}
		for i, o := range p.Files {
			p.trimmedBefore[o.Name] = new(object)
			wanted[identity{p.prefix(), o.File, false}] = &p.Files[i]
			wanted[identity{p.prefix(), snapshot.File{Name: o.Name}, true}] = p.trimmedBefore[o.Name]
		}
	}
	copies := map[string]earlierCopy{}
	for _, e := range earlier {
		for _, p := range e.Nodes {
			for _, o := range p.Files {
				id := identity{p.prefix(), o.File, o.Trimmed}
				if o.Trimmed {
					id.file = snapshot.File{Name: o.Name}
				}
				if w := wanted[id]; w != nil {
					copies[p.nameOf(&o)] = earlierCopy{w, o}
				}
			}
		}
	}
	return copies
}

// openFile reads a file of a node's snapshot. Only the node's silence ends it: the store may take longer, when it retries.
func (t *taking) openFile(ctx context.Context, p *part, o *object) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	silence := time.AfterFunc(patience, func() { cancel(destination.Stalled(patience)) })
	defer silence.Stop()
	path := t.path()
	if len(p.Records) > 0 {
		path += recordsSuffix
	}
	body, err := t.members[p.HostID].Open(ctx, http.MethodGet, path+"/files/"+o.Name, nil)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	return destination.WatchBody(ctx, cancel, body, patience), nil
}
