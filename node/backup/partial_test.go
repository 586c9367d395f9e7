package backup

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/nodedb/nodedb/node/backup/destination"
)

// wantAbsent fails if a file of a destination has one of some texts, or a catalog has a password.
func wantAbsent(t *testing.T, place string, texts ...string) {
	t.Helper()
	must(t, filepath.WalkDir(place, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		if slices.ContainsFunc(texts, func(text string) bool { return bytes.Contains(content, []byte(text)) }) {
			t.Errorf("%s has a key or a value of another table", path)
		}
		return err
	}))
	l, err := loadTimeline(t.Context(), destination.Folder(place))
	must(t, err)
	if slices.ContainsFunc(l.catalogsSince(0), hasPasswords) {
		t.Error("the destination has a password hash")
	}
}

func TestPartialBackupHasNothingOfOtherTables(t *testing.T) {
	t.Parallel()
	c, key, value, batched := startCluster(t), rand.Text(), rand.Text(), rand.Text()
	c.exec(oneReplica, "CREATE TABLE ks.a (k text PRIMARY KEY, v text)", "CREATE TABLE ks.t (k int PRIMARY KEY)"+withLog,
		"CREATE TABLE ks.z (k text PRIMARY KEY, v text)", "CREATE ROLE ann WITH HASHED PASSWORD = '"+someHash+"'",
		fmt.Sprintf("INSERT INTO ks.a (k, v) VALUES ('%s', '%s') IF NOT EXISTS", key, value),
		fmt.Sprintf("BEGIN BATCH INSERT INTO ks.z (k) VALUES ('%s'); INSERT INTO ks.t (k) VALUES (1); APPLY BATCH", batched))
	must(t, c.remote().Call(t.Context(), http.MethodPost, "/v1/snapshots/mine/take?table=ks.t", nil, nil))
	named, snapshot := t.TempDir(), t.TempDir()
	c.mustCommand("backup", named, "ks.t")
	c.mustCommand("backup", "--snapshot", "mine", snapshot)
	if again := c.mustCommand("backup", "--snapshot", "mine", "--keep", "1", snapshot); again.NewBytes != 0 {
		t.Errorf("the same snapshot takes another %d bytes", again.NewBytes)
	}
	for i, place := range []string{named, snapshot} {
		wantAbsent(t, place, key, value, batched)
		c.mustCommand("restore", "--as", fmt.Sprint("ks.copy", i), place, "ks.t")
		c.wantRows(fmt.Sprint("ks.copy", i), 1)
	}
}

const someHash = "$2a$04$JSJEMFm6GeaW9XxT5JIheuEtPvat6i7uKbnTcxX3c1wshIIsGyUtG"

func TestRestoreOfOneTableGrantsNothingElse(t *testing.T) {
	t.Parallel()
	c, place := startCluster(t), t.TempDir()
	c.exec(oneReplica, "CREATE TABLE ks.t (k int PRIMARY KEY)", "CREATE TABLE ks.pay (k int PRIMARY KEY)",
		"CREATE ROLE boss WITH SUPERUSER = true", "CREATE ROLE ann WITH LOGIN = true AND HASHED PASSWORD = '"+someHash+"'",
		"GRANT boss TO ann", "GRANT SELECT ON ks.t TO ann", "GRANT SELECT ON ks.pay TO ann", "GRANT MODIFY ON KEYSPACE ks TO ann")
	c.mustCommand("backup", place)
	c.exec("DROP ROLE ann", "DROP ROLE boss", "DROP TABLE ks.t")
	c.checkNoted(c.mustCommand("restore", "--roles", place, "ks.t"), "cannot log in: ann.", true)
	ann, _ := c.catalog().Roles.Role("ann")
	if got := fmt.Sprint(c.catalog().Roles.Names(), ann.Login, ann.Hash == "", ann.MemberOf, slices.Collect(maps.Keys(ann.Granted))); got != "[ann] false true [] [data/ks/t]" {
		t.Errorf("the roles, and ann's login, lack of a password, roles and grants are %s", got)
	}

	c.exec("ALTER ROLE ann WITH LOGIN = true")
	c.mustCommand("backup", place, "ks.t") // The newest backup has no passwords.
	c.exec("DROP ROLE ann", "DROP KEYSPACE ks")
	c.mustCommand("restore", "--roles", place)
	if ann, _ = c.catalog().Roles.Role("ann"); ann.Hash != someHash {
		t.Errorf("after a whole restore, ann has the hash %q", ann.Hash)
	}
}
