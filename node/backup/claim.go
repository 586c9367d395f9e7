package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/vnodes/base/tty"
)

// claim is what a running command announces to the others that work on the same destination, as claims/TIME_RANDOM.json.
// A backup claims the files of earlier backups that it reuses, and a prune claims the files that it is about to delete.
// Nobody waits for a lock. Each side does three things in this order:
//
//  1. It stores its claim.
//  2. It reads the other claims, and gives up the files that the other side has claimed: a backup copies them again, and
//     a prune leaves them.
//  3. It looks at what finished commands have left: a backup at which files are still there, a prune at the manifests.
//
// A command removes its claim only after its last change. So of a backup and a prune that want the same file, the one that
// claimed second sees the other's claim in step 2, or its result in step 3. This requires only that a listing shows all
// completed writes, as folders and S3 do.
//
// The claim of a command that crashed holds back the files that it names until it expires, and blocks nothing else.
type claim struct {
	Backup  string    `json:"backup,omitempty"` // the ID of the backup that is being taken
	Reuses  []string  `json:"reuses,omitempty"`
	Deletes []string  `json:"deletes,omitempty"`
	Turn    time.Time `json:"turn,omitzero"` // when a turn was taken or renewed (turn.go)
}

// clockSlack is how far the clocks of the machines that share a destination may differ. A command stops this long
// before its claim expires.
const clockSlack = time.Hour

// withDeadline bounds a command that makes a claim.
func withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, longest-clockSlack, fmt.Errorf("the operation timed out after %v", longest-clockSlack))
}

// expired reports whether a command that began at a time, written as a backup's ID is, cannot be running any more.
func expired(begun string) bool {
	at, err := time.Parse(idLayout, begun)
	return err == nil && time.Since(at) > longest
}

// announce stores a claim and returns the other commands' claims. The caller calls release, also after an error.
func (c *claim) announce(ctx context.Context, s destination.Store) (others []claim, release func(), err error) {
	name := "claims/" + time.Now().UTC().Format(idLayout) + "_" + rand.Text() + ".json"
	release = func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), destination.CleanupTimeout)
		defer cancel()
		if err := s.Remove(ctx, name); err != nil {
			_, _ = fmt.Fprintf(tty.Stderr, "%s could not be removed, and expires in %v: %v\n", name, longest, err)
		}
	}
	raw, _ := json.Marshal(c) // strings only
	if err := s.Put(ctx, name, bytes.NewReader(raw), int64(len(raw))); err != nil {
		return nil, release, err
	}
	others, err = readClaims(ctx, s, name)
	return others, release, err
}

// readClaims returns the claims that hold, except one, and removes those that have expired.
func readClaims(ctx context.Context, s destination.Store, except string) ([]claim, error) {
	names, err := s.List(ctx, "claims")
	if err != nil {
		return nil, err
	}
	var claims []claim
	for name := range names {
		begun, _, isClaim := strings.Cut(strings.TrimPrefix(name, "claims/"), "_")
		if !isClaim || name == except {
			continue
		}
		if expired(begun) {
			_ = s.Remove(ctx, name) // it means nothing if it stays
			continue
		}
		var c claim
		raw, err := destination.ReadAll(ctx, s, name)
		if errors.Is(err, fs.ErrNotExist) {
			continue // its command has ended
		}
		if err == nil {
			err = json.Unmarshal(raw, &c)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read %s; delete it if no other backup is running: %w", name, err)
		}
		claims = append(claims, c)
	}
	return claims, nil
}
