package backup

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/node/admin/api"
	"github.com/nodedb/nodedb/node/admin/remote"
	"github.com/nodedb/nodedb/node/backup/destination"
	"github.com/nodedb/nodedb/node/backup/snapshot"
	"github.com/nodedb/nodedb/vnodes/disk"
	"github.com/nodedb/nodedb/vnodes/disk/crypt"
	"github.com/nodedb/nodedb/vnodes/storage/checkpoints"
)

// downloadTries is how often a file is requested before it counts as damaged. The fault may be the connection's.
const downloadTries = 2

// maxUnreadable is the number of unreadable files at which a node is left out. Each may have cost a timeout.
const maxUnreadable = 8

// partCopy copies one node's snapshot to the destination.
type partCopy struct {
	*taking
	backup *manifest
	part   *part

	metadata map[string][]byte // the content of the files that have no blocks
	damage   []fileDamage      // on the node
	recopied []string          // files of earlier backups that were damaged in the destination
	archived int               // the number of files of earlier backups that S3 has archived
	unusable error             // why none of the part's rows can be used
	trimmed  bool              // the part has nothing of other tables (partial.go)
}

// copyAll stores the sound rows of all parts, and removes from the manifest what cannot be restored.
func (t *taking) copyAll(ctx context.Context, m *manifest) (err error) {
	defer func() { m.discardUnused(context.WithoutCancel(ctx), t.store, err != nil) }()
	if s := m.summary(); t.partial { // nobody knows yet how much of the shared files is stored
		t.meter.begin("copying", 0)
	} else if t.trusting {
		t.meter.begin("copying", s.NewBytes)
	} else {
		t.meter.begin("copying and verifying", s.Bytes)
	}
	all, copying := errgroup.WithContext(ctx)
	all.SetLimit(workers)
	copies := make([]partCopy, len(m.Nodes))
	for i := range copies {
		copies[i] = partCopy{taking: t, backup: m, part: &m.Nodes[i], metadata: map[string][]byte{}}
		all.Go(func() error { return copies[i].copyFiles(copying) })
	}
	if err := all.Wait(); err != nil {
		return fmt.Errorf("no backup was made: %w", err)
	}
	for i := range copies { // one at a time, to bound the scratch space
		copies[i].fallBack(ctx)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return t.dropUnsound(m)
}

// discardUnused deletes the files that this backup has stored and does not need, so that retries don't fill the
// destination. No other backup knows them yet. A later prune deletes what stays.
func (m *manifest) discardUnused(ctx context.Context, s destination.Store, failed bool) {
	ctx, cancel := context.WithTimeout(ctx, destination.CleanupTimeout)
	defer cancel()
	stored, _ := s.List(ctx, "files/"+m.ID)
	if !failed {
		spare(stored, []*manifest{m})
	}
	for name := range stored {
		_ = s.Remove(ctx, name)
	}
}

func (c *partCopy) copyFiles(ctx context.Context) error {
	p, unreadable := c.part, 0
	if c.partial {
		err := c.trim(ctx, func(o *object, to io.Writer) error { return c.readFromNode(ctx, o, to) })
		if err != nil && !errors.Is(err, errNotTrimmed) {
			return fmt.Errorf("the files of %s: %w", p.Address, err)
		}
	}
	for i := range p.Files {
		o := &p.Files[i]
		if o.Trimmed { // trim has stored it
			continue
		}
		err := c.copyFile(ctx, o)
		if errors.Is(err, errUnreadable) && ctx.Err() == nil {
			if c.snapshotIsGone(ctx) {
				if !c.last {
					return fmt.Errorf("%s: %w", p.Address, errSnapshotGone)
				}
				c.unusable = errSnapshotGone
				return nil
			}
			if unreadable++; unreadable == maxUnreadable {
				c.unusable = err
				return nil
			}
			if _, down := remote.Get[api.Status](ctx, c.members[p.HostID], "/v1/ring"); down != nil {
				if err = down; c.mayLeaveOut(down) {
					c.unusable = down
					return nil
				}
			}
		}
		if ctx.Err() == nil && isSourceDamage(err) {
			c.damage = append(c.damage, fileDamage{*o, err})
		} else if err != nil {
			return fmt.Errorf("%s of %s: %w", o.Name, p.Address, err)
		}
	}
	c.unusable = p.checkMetadata(func(o *object) ([]byte, error) { return c.metadata[o.Name], nil })
	return nil
}

func isSourceDamage(err error) bool {
	return errors.Is(err, errBadBlock) || errors.Is(err, errUnreadable)
}

// copyFile stores a file, unless an earlier backup has a sound copy that can be read.
func (c *partCopy) copyFile(ctx context.Context, o *object) (err error) {
	if err := c.part.check(o); err != nil {
		return err
	}
	if o.SHA256 != "" {
		switch err = c.verifyReused(ctx, o); {
		case errors.Is(err, destination.ErrArchived):
			c.archived++
		case isDamage(err):
			c.recopied = append(c.recopied, c.part.nameOf(o))
		default:
			return err
		}
		*o = object{File: o.File, Backup: c.backup.ID}
	}
	for range downloadTries {
		if from, refused := c.openFile(ctx, c.part, o); refused != nil {
			err = fmt.Errorf("%w: %w", errUnreadable, refused)
		} else if err = c.put(ctx, o, from); !isSourceDamage(err) {
			break
		}
	}
	return err
}

func (c *partCopy) verifyReused(ctx context.Context, o *object) error {
	paced := destination.Tally(func(n int) error { return c.meter.pass(ctx, n) })
	switch {
	case o.Verified && c.trusting:
		return nil
	case o.Verified:
		return c.part.fetch(ctx, c.store, o, paced)
	}
	stored := newStoredFile(ctx, c.store, c.part, o)
	if err := c.part.fetch(ctx, c.store, o, io.MultiWriter(stored, paced)); err != nil {
		return err
	}
	return c.verify(ctx, stored)
}

// put stores a file, and verifies it in the destination. It closes from.
func (c *partCopy) put(ctx context.Context, o *object, from io.ReadCloser) error {
	defer func() { _ = from.Close() }() // it was only read
	sum, paced := sha256.New(), destination.Tally(func(n int) error { return c.meter.pass(ctx, n) })
	source, stored := &exactReader{from: from, left: o.Bytes}, newStoredFile(ctx, c.store, c.part, o)
	err := c.store.Put(ctx, stored.name, io.TeeReader(source, io.MultiWriter(sum, paced, stored)), o.Bytes)
	if source.failed != nil {
		return source.failed
	}
	if err != nil {
		return err
	}
	o.SHA256 = fmt.Sprintf("%x", sum.Sum(nil))
	return c.verify(ctx, stored)
}

func (c *partCopy) verify(ctx context.Context, stored *storedFile) error {
	if name := stored.object.Name; !checkpoints.HasBlocks(name) {
		c.metadata[name] = stored.tail
	}
	return stored.verify(ctx)
}

// exactReader reads a number of bytes. It keeps its error, to tell a failure of the node from one of the destination.
type exactReader struct {
	from   io.Reader
	left   int64
	failed error
}

func (r *exactReader) Read(p []byte) (int, error) {
	if r.left == 0 {
		return 0, io.EOF
	}
	n, err := r.from.Read(p[:min(int64(len(p)), r.left)])
	if r.left -= int64(n); err != nil && r.left > 0 {
		r.failed = fmt.Errorf("%w: %d bytes are missing (%s)", errUnreadable, r.left, err.Error())
	}
	return n, r.failed
}

// fallBack reports the part's damage, and cuts it out. If that fails, the node is left out.
func (c *partCopy) fallBack(ctx context.Context) {
	address := c.members[c.part.HostID].Host // an old snapshot may have an earlier address
	for _, name := range c.recopied {
		c.notes = append(c.notes, fmt.Sprintf("%s is damaged in the destination, and was copied again. "+
			"Check the earlier backups with nodedb backup verify --id.", name))
	}
	if c.archived > 0 {
		c.notes = append(c.notes, fmt.Sprintf("S3 has archived %d of the files of %s, which were copied again.", c.archived, address))
	}
	for _, d := range c.damage {
		c.notes = append(c.notes, fmt.Sprintf("%s is damaged on %s: %v.", d.file.Name, address, d.why))
		c.damaged[address] = append(c.damaged[address], d.file.Name)
	}
	if c.unusable == nil && len(c.damage) > 0 {
		c.unusable = c.salvage(ctx)
	}
	if c.unusable == nil && c.partial && !c.trimmed {
		c.unusable = c.trim(ctx, func(o *object, to io.Writer) error { return c.part.fetch(ctx, c.store, o, to) })
	}
	if c.unusable != nil {
		c.leaveOut(address, c.unusable)
	}
}

// salvage replaces the part's files by those of a store that has only its sound rows. Most files stay the same.
func (c *partCopy) salvage(ctx context.Context) (err error) {
	u := unpacked{part: c.part, store: c.store}
	if u.dir, err = os.MkdirTemp(c.scratch, "nodedb-salvage-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(u.dir)) }()
	if u.fs, err = c.scratchFS(ctx, u.dir); err != nil {
		return err
	}
	c.meter.begin("salvaging the files of "+c.part.Address, 0)
	if err := u.fetchAll(ctx, c.meter); err != nil {
		return err
	}
	lost, err := u.salvage(ctx, c.backup)
	if err != nil {
		return err
	}
	c.part.Lost = append(c.part.Lost, snapshot.SpansOf(lost)...)
	return c.replaceFiles(ctx, u.fs, u.salvagedDir())
}

func (c *partCopy) replaceFiles(ctx context.Context, fs disk.FS, dir string) error {
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	p := c.part
	p.Files = slices.DeleteFunc(p.Files, func(o object) bool {
		return o.Name != snapshot.CommitsFile && (!o.Verified || !slices.Contains(names, o.Name))
	})
	for _, name := range slices.Sorted(slices.Values(names)) {
		if slices.ContainsFunc(p.Files, func(o object) bool { return o.Name == name }) {
			continue
		}
		info, err := fs.Stat(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		f, err := fs.Open(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		o := object{File: snapshot.File{Name: name, Bytes: info.Size(), Written: time.Now().UnixNano()}, Backup: c.backup.ID}
		stays := slices.ContainsFunc(c.damage, func(d fileDamage) bool { return d.file.Name == name }) // no row needs its bad block
		if err := c.put(ctx, &o, f); err != nil && (!stays || !errors.Is(err, errBadBlock)) {
			return err
		}
		p.Files = append(p.Files, o)
	}
	return nil
}

// scratchFS returns a file system for a new folder. For an encrypted backup it has a key that is stored nowhere.
func (c *partCopy) scratchFS(ctx context.Context, dir string) (disk.FS, error) {
	if !destination.IsSealed(c.store) {
		return disk.Real(), nil
	}
	var secret [32]byte
	_, _ = rand.Read(secret[:]) // it never fails
	keys, err := crypt.ParseKeys(hex.EncodeToString(secret[:]))
	if err != nil {
		return nil, err
	}
	return crypt.Open(ctx, crypt.Options{FS: disk.Real(), Dir: dir, Lock: filepath.Join(dir, "lock"), Keys: keys})
}
