package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/gossip/metalog"
	"github.com/nodedb/nodedb/node/admin"
	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/harness/damage"
	"github.com/nodedb/nodedb/node/security"
	"github.com/nodedb/nodedb/vnodes"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// flipBit damages an SSTable or a blob file of a running node, and waits until the node has healed by itself.
func (r *productRun) flipBit(s productStep) stepOutcome {
	r.deliverHints()
	r.withdrawWish()
	r.settle()
	i := chooseNode(s, "node", r.joined())
	if !r.survivesLossOf(i) {
		return stepSkipped
	}
	if s.text("file") == "log" {
		return r.loseCommitLog(i)
	}
	m := r.nodes.all[i].machine
	r.admin(i, "POST /v1/flush")
	kept := m.files(damage.SnapshotFile) // hard links, which the model expects to stay sound
	files := slices.DeleteFunc(append(m.files(damage.SSTable), m.files(damage.Blob)...), func(f damage.File) bool {
		return slices.ContainsFunc(kept, func(k damage.File) bool { return path.Base(k.Path) == path.Base(f.Path) })
	})
	if len(files) < 2 {
		return stepSkipped
	}
	slices.SortFunc(files, func(a, b damage.File) int { return strings.Compare(a.Path, b.Path) })
	file := files[len(files)-1] // a flush writes the system entries first, and then the rows
	if s.text("file") == "older" {
		file = files[len(files)-2]
	}
	r.repairAll() // a write at LOCAL_QUORUM may be on one node only
	r.loseAppDisk()
	m.damaged.Store(true)
	defer m.damaged.Store(false)
	before := memberOf(r.metadata(i), i).ID
	if disk.FlipBit(m.disk.mu.mem, file.Path, float64(r.next()%10)/9) != nil {
		return stepSkipped // a compaction has deleted it
	}
	r.request(i, "POST /v1/scrub", nil, "")
	r.sleep(noticed)
	r.await("healing", moveLimit, func() string { return r.unhealed(i) })
	if memberOf(r.metadata(i), i).ID != before { // it has replaced itself, so copies of its old disk are another node's
		r.backups.snapshot, r.fault.diskOf = nil, 0
	}
	r.awaitContact()
	return stepRan
}

// loseCommitLog deletes a node's commit log after a flush, and accepts the loss. The node can't know what the log had, so it
// salvages, fetches and rechecks every table.
func (r *productRun) loseCommitLog(i int) stepOutcome {
	r.prepareRestarts()
	r.repairAll()
	r.loseAppDisk()
	m := r.nodes.all[i].machine
	settings := m.alive().running().Config
	r.admin(i, "POST /v1/flush")
	r.repairAll() // its records are synced, so the log will be missed
	m.crash(disk.Cut{Keep: 100})
	fs, err := security.DataFS(context.Background(), m.disk.mu.mem, settings, slog.New(slog.DiscardHandler))
	for _, f := range m.files(damage.WAL) {
		err = errors.Join(err, m.disk.mu.mem.Remove(f.Path))
	}
	if err == nil {
		_, err = admin.ScrubData(context.Background(), admin.ScrubOptions{Data: settings.Data, FS: fs, Repair: true, Lose: true})
	}
	if err != nil {
		r.failf("scrub", "node %d: %v", i, err)
	}
	r.start(i)
	r.awaitContact()
	r.await("healing", moveLimit, func() string { return r.unhealed(i) })
	return stepRan
}

// survivesLossOf reports whether other nodes have all ranges of a node, and a majority of the metadata voters.
func (r *productRun) survivesLossOf(i int) bool {
	st := r.metadata(i)
	for _, ks := range st.Catalog.Placed(st.Ring) {
		single := func(rr vnodes.RangeReplicas) bool {
			return len(rr.Replicas.Old) == 1 && rr.Replicas.Old[0].Address == ip(i)
		}
		if ks.Tables.Len() > 0 && slices.ContainsFunc(st.Ring.Place(ks.Replication).Ranges(), single) {
			return false
		}
	}
	return len(st.Voters) >= 3 && r.ring[i].Tokens > 0
}

var stillHealing = regexp.MustCompile(`"check":"(rebuild|recheck|violated-constraint)"`)

// unhealed says what a damaged node has yet to do.
func (r *productRun) unhealed(i int) string {
	// While a replacement waits to join, its old self is still a normal member at the same address.
	unsettled := func(m metalog.Member) bool { return m.Address == ip(i) && m.State != vnodes.StateNormal }
	if st := r.metadata(i); st == nil || st.Moving() || slices.ContainsFunc(st.Members, unsettled) {
		return fmt.Sprintf("node %d is replacing itself", i)
	}
	var scrub api.Scrub
	r.lastLine(r.admin(i, "POST /v1/scrub"), &scrub)
	findings := r.admin(i, "GET /v1/doctor")
	if len(scrub.Damaged) > 0 || stillHealing.MatchString(findings) {
		return fmt.Sprintf("node %d: %+v: %s", i, scrub.Damaged, findings)
	}
	return ""
}
