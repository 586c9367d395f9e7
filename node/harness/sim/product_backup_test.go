package sim

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nodedb/nodedb/node/harness/sim/model"
)

// productBackups holds the backups that the destination has to have, oldest first, and the nodes' newest snapshot.
type productBackups struct {
	kept     []productBackup
	snapshot *productBackup
}

// productBackup is what the database held when a backup or snapshot was taken.
type productBackup struct {
	id string
	db model.Database
}

func (r *productRun) destination() string { return filepath.Join(r.folder, "backups") }

// takeBackup runs `nodedb backup`, and returns the new backup's id.
func (r *productRun) takeBackup(via int, args ...string) (id string, err error) {
	out, err := r.command("backup", append(args, "--no-encryption", "--host", ip(via), r.destination())...)
	if err != nil {
		return "", err
	}
	var summary struct{ ID string }
	err = json.NewDecoder(strings.NewReader(out)).Decode(&summary)
	return summary.ID, err
}

// takeBackupBesideDamage is takeBackup while an SSTable of an earlier backup has a flipped bit. The new backup must
// not rely on that file.
func (r *productRun) takeBackupBesideDamage(via int, args ...string) (id string, err error) {
	stored, _ := filepath.Glob(filepath.Join(r.destination(), "files", "*", "*.sst"))
	if len(stored) == 0 {
		return r.takeBackup(via, args...)
	}
	flip := func() {
		path := stored[len(stored)-1]
		if content, err := os.ReadFile(path); err == nil { // else it was pruned
			content[len(content)/2] ^= 1
			if err := os.WriteFile(path, content, 0o600); err != nil {
				r.failf("backup", "%v", err)
			}
		}
	}
	flip()
	defer flip()
	if id, err = r.takeBackup(via, args...); err == nil {
		out, err := r.command("backup verify", "--temp-dir", r.folder, "--id", id, r.destination())
		if err != nil || strings.Contains(out, `"damaged"`) {
			r.failf("backup", "%s relies on a damaged file: %v %s", id, err, out)
		}
	}
	return id, err
}

// backup takes a backup, also while ranges move or a node is down. It may be refused then, but not be incomplete.
func (r *productRun) backup(s productStep) stepOutcome {
	if len(r.db.Tables()) == 0 {
		return stepSkipped
	}
	r.deliverHints()
	args, verdict := []string{"--keep", s.text("keep")}, model.Accept
	if r.seenDown() {
		args = append(args, "--exclude-node", ip(r.fault.active[0].node))
	} else {
		r.heal()
	}
	if !r.healthy() || r.moves.running {
		verdict = model.Either
	}
	source := r.db
	if snapshot := r.backups.snapshot; s.is("snapshot") && snapshot != nil {
		args, source = append(args, "--snapshot", snapshot.id), snapshot.db
	}
	id, err := r.takeBackupBesideDamage(r.coordinator(s), args...)
	if r.judge(verdict, "backup", err) == stepRefused {
		if strings.Contains(err.Error(), "the backup is incomplete") { // it exists, and counts for --keep
			r.backups.kept = nil
		}
		return stepRefused
	}
	r.backups.kept = append(r.backups.kept, productBackup{id, source.Clone(time.Now())})
	if keep := s.number("keep"); keep > 0 { // more stay after a backup of an old snapshot, or without a node
		r.backups.kept = r.backups.kept[max(0, len(r.backups.kept)-keep):]
	}
	r.verifyBackups(false)
	return stepRan
}

var backupSnapshot = regexp.MustCompile(`"backup-[0-9T.]+Z"`)

// twoBackups starts a slow backup, and meanwhile writes and runs another with --keep 1. Both have to succeed.
func (r *productRun) twoBackups(s productStep) stepOutcome {
	if len(r.db.Tables()) == 0 {
		return stepSkipped
	}
	r.deliverHints()
	r.settle()
	via := r.coordinator(s)
	dbs := [2]model.Database{r.db.Clone(time.Now()), r.db}
	var ids [2]string
	var errs [2]error
	var slow sync.WaitGroup
	var ended atomic.Bool
	slow.Go(func() {
		defer ended.Store(true)
		ids[0], errs[0] = r.takeBackup(via, "--throttle", "4KiB")
	})
	defer slow.Wait() // also after a failure
	for !ended.Load() && !backupSnapshot.MatchString(r.request(via, "GET /v1/snapshots", nil, "").body) {
		time.Sleep(50 * time.Millisecond) // it first archives deleted change logs, at its throttle
	}
	time.Sleep(time.Duration(100+hash(r.w.seed, r.next())%300) * time.Millisecond) // it has its snapshots by then
	// It first waits for open transactions, which take several round trips between datacenters.
	time.Sleep(20 * time.Duration(r.setup.number("distance")) * time.Millisecond)
	for _, t := range r.db.Tables() {
		if loggedTable(t) { // it waits for the log's watermark first
			time.Sleep(clockLead)
		}
	}
	r.fill(s)
	for _, i := range r.joined() {
		r.request(i, "POST /v1/compact", nil, "") // so that the second backup shares no file with earlier ones
	}
	ids[1], errs[1] = r.takeBackup(via, "--keep", "1")
	slow.Wait()
	for i, id := range ids {
		r.judge(model.Accept, "one of two overlapping backups", errs[i])
		r.backups.kept = append(r.backups.kept, productBackup{id, dbs[i].Clone(time.Now())})
	}
	r.verifyBackups(true)
	return stepRan
}

// verifyBackups checks that the destination lists the model's backups, and that they verify. After overlapping
// backups, all but the newest may have been deleted.
func (r *productRun) verifyBackups(overlapped bool) {
	out, err := r.command("backup list", r.destination())
	r.judge(model.Accept, "backup list", err)
	newest := r.backups.kept[len(r.backups.kept)-1].id
	r.backups.kept = slices.DeleteFunc(r.backups.kept, func(b productBackup) bool {
		missing := !strings.Contains(out, `"`+b.id+`"`)
		if missing && (!overlapped || b.id == newest) {
			r.failf("backup", "%s is not listed: %s", b.id, out)
		}
		return missing
	})
	for _, b := range r.backups.kept[max(0, len(r.backups.kept)-2):] {
		if _, err := r.command("backup verify", "--temp-dir", r.folder, "--id", b.id, r.destination()); err != nil {
			r.failf("backup", "%s was taken without an error, and does not verify: %v", b.id, err)
		}
	}
}

// snapshot takes a snapshot on all nodes, and deletes the one before.
func (r *productRun) snapshot(productStep) stepOutcome {
	if len(r.db.Tables()) == 0 {
		return stepSkipped
	}
	r.deliverHints()
	r.settle()
	name := fmt.Sprint("s", r.next())
	for _, i := range r.joined() {
		if old := r.backups.snapshot; old != nil {
			r.admin(i, "DELETE /v1/snapshots/%s", old.id)
		}
		r.admin(i, "POST /v1/snapshots/%s/take", name)
		r.admin(i, "POST /v1/snapshots/%s/renew", name) // this must not give it a lease
		if list := r.admin(i, "GET /v1/snapshots"); !strings.Contains(list, `"`+name+`"`) {
			r.failf("backup", "node %d does not list the snapshot %s: %s", i, name, list)
		}
	}
	r.backups.snapshot = &productBackup{name, r.db.Clone(time.Now())}
	return stepRan
}

// restore restores one table. Every backup has been verified, so it has to work unless the target is in the way.
func (r *productRun) restore(s productStep) stepOutcome {
	if len(r.backups.kept) == 0 {
		return stepSkipped
	}
	b := r.backups.kept[max(0, len(r.backups.kept)-1-s.number("age"))]
	tables := slices.DeleteFunc(b.db.Tables(), func(t *model.Table) bool { return t.Keyspace == sourceKeyspace })
	from, ok := choose(s, "table", tables, (*model.Table).FullName)
	if !ok {
		return stepSkipped
	}
	r.deliverHints()
	r.withdrawWish()
	r.settle()
	target, merge := from.FullName(), strings.HasSuffix(s.text("how"), "merge")
	if strings.HasPrefix(s.text("how"), "as") {
		target = s.text("as")
	}
	via := r.coordinator(s)
	outcome := r.restoreInto(via, b, from, target, merge)
	if outcome == stepRefused { // whatever the cluster's schema went through, a new keyspace takes the table
		r.restoreInto(via, b, from, "spare.t", false)
		r.checkAll(via)
		delete(r.db, "spare")
		r.ddl(model.Accept, "DROP KEYSPACE spare")
	}
	return outcome
}

// restoreInto runs `nodedb restore` for one table of a backup. target is KEYSPACE.TABLE.
func (r *productRun) restoreInto(via int, b productBackup, from *model.Table, target string, merge bool) stepOutcome {
	args, as := []string{"--id", b.id, "--temp-dir", r.folder, "--host", ip(via)}, target != from.FullName()
	if as {
		args = append(args, "--as", target)
	}
	if merge {
		args = append(args, "--merge", "--yes")
	}
	keyspace, name, _ := strings.Cut(target, ".")
	k, into := r.db[keyspace], r.db.Table(keyspace, name)
	if k != nil && r.ring.Replicas(k.Replication) < k.Replication.Factor() || into != nil && into.Kind != from.Kind {
		return stepSkipped // a restore writes at ALL, and to a table of the same kind
	}
	out, err := r.command("restore", append(args, r.destination(), from.FullName())...)
	request := fmt.Sprintf("the restore of %s into %s", from.FullName(), target)
	if r.judge(model.RestoreVerdict(b.db[from.Keyspace], from, k, into, merge), request, err) == stepRefused {
		return stepRefused
	}
	r.awaitContact()
	// Functions of a type that does not fit may be left out, but not silently.
	leftOut := k != nil && !model.TypeFits(b.db[from.Keyspace], k) && strings.Contains(out, "kept(int) is skipped")
	k = r.restoreKeyspace(b.db[from.Keyspace], keyspace)
	k.Aggregate = k.Aggregate || b.db[from.Keyspace].Aggregate && !leftOut
	if into != nil {
		into.Merge(time.Now(), from)
	} else {
		t := from.Clone(time.Now())
		t.Keyspace, t.Name, t.Storage, t.TypeColumn = keyspace, name, r.next(), r.next()
		k.Tables[name] = t
	}
	for table, exists := range b.db[from.Keyspace].SQLViews {
		k.SQLViews[table] = k.SQLViews[table] || exists && !as && k.Tables[table] != nil
	}
	r.leap()
	return stepRan
}

// restoreKeyspace gives the model a restored keyspace, with the type if it lacks one.
func (r *productRun) restoreKeyspace(backedUp *model.Keyspace, name string) *model.Keyspace {
	if r.db[name] == nil {
		r.db[name] = model.NewKeyspace(name, r.replications(r.usable()[0])[name])
	}
	k := r.db[name]
	if len(k.Type.Fields) == 0 {
		k.Type = model.Type{Fields: slices.Clone(backedUp.Type.Fields)}
	}
	return k
}
