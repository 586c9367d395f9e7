// Package crypt encrypts a node's files: a file system over another. It may import vnodes/disk. Start reading at Open.
package crypt

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/nodedb/nodedb/vnodes/base/sizes"
	"github.com/nodedb/nodedb/vnodes/disk"
)

// errRewrite: two texts under one key stream give each other away.
var errRewrite = errors.New("crypt: an encrypted file cannot be overwritten in place")

// encrypted has all files under one key.
type encrypted struct {
	vfs.FS
	key Key
}

func (k Key) over(fs disk.FS) disk.FS {
	if k == None {
		return fs
	}
	return &encrypted{fs, k}
}

// Create implements vfs.FS.
func (e *encrypted) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return e.written(e.FS.Create(name, c))
}

// ReuseForWrite implements vfs.FS. Under its new header what the file held is noise.
func (e *encrypted) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return e.written(e.FS.ReuseForWrite(old, name, c))
}

func (e *encrypted) written(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	h := e.key.newHeader()
	return &file{File: f, block: h.cipher(e.key), unwritten: h[:]}, nil
}

// Open implements vfs.FS.
func (e *encrypted) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := e.FS.Open(name, o...)
	if err != nil {
		return nil, err
	}
	h, more, err := readHeader(f)
	if err == nil && more {
		var k Key
		if k, err = h.key(e.key); k == None {
			err = ErrHeader
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), f.Close())
	}
	return &file{File: f, block: h.cipher(e.key)}, nil
}

// readHeader gives a file's first bytes. Without more behind them a crash may have torn them.
func readHeader(f vfs.File) (_ header, more bool, _ error) {
	var b [headerBytes + 1]byte
	n, err := f.ReadAt(b[:], 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return header(b[:headerBytes]).corrected(), n == len(b), err
}

// OpenReadWrite implements vfs.FS.
func (*encrypted) OpenReadWrite(string, vfs.DiskWriteCategory, ...vfs.OpenOption) (vfs.File, error) {
	return nil, errRewrite
}

// Stat implements vfs.FS.
func (e *encrypted) Stat(name string) (vfs.FileInfo, error) { return headless(e.FS.Stat(name)) }

// Unwrap implements vfs.FS.
func (e *encrypted) Unwrap() vfs.FS { return e.FS }

type info struct{ vfs.FileInfo }

func (i info) Size() int64 { return max(0, i.FileInfo.Size()-headerBytes) }

func headless(i vfs.FileInfo, err error) (vfs.FileInfo, error) {
	if err != nil {
		return nil, err
	}
	return info{i}, nil
}

// file is read, or written from its beginning on.
type file struct {
	vfs.File
	block     cipher.Block
	unwritten []byte // of the header
	failed    error  // of its sync
	at        int64  // of Read and Write
	buf       []byte
}

// maxPiece is encrypted and written at a time.
var maxPiece = sizes.Vary("crypt.maxPiece", 256<<10, 100)

func (f *file) xor(dst, src []byte, at int64) {
	var counter, skipped [aes.BlockSize]byte
	binary.BigEndian.PutUint64(counter[8:], uint64(at/aes.BlockSize))
	s := cipher.NewCTR(f.block, counter[:])
	s.XORKeyStream(skipped[:], skipped[:at%aes.BlockSize])
	s.XORKeyStream(dst, src)
}

// begin makes the header durable before anything is behind it. It is the first write's to do, which may wait for space and come again.
func (f *file) begin() error {
	if len(f.unwritten) > 0 {
		n, err := f.File.Write(bytes.Clone(f.unwritten))
		if f.unwritten = f.unwritten[n:]; err != nil {
			return err
		}
		f.failed = disk.FailedSync(f.SyncData())
	}
	return f.failed
}

// Write implements vfs.File.
func (f *file) Write(p []byte) (n int, err error) {
	for err = f.begin(); err == nil && n < len(p); {
		f.buf = append(f.buf[:0], p[n:min(len(p), n+maxPiece)]...)
		f.xor(f.buf, f.buf, f.at)
		var wrote int
		wrote, err = f.File.Write(f.buf)
		n, f.at = n+wrote, f.at+int64(wrote)
	}
	return n, err
}

// WriteAt takes only zeros ahead of what is written, and leaves them plain: they are read as noise.
func (f *file) WriteAt(p []byte, at int64) (int, error) {
	if at < f.at || bytes.Count(p, []byte{0}) < len(p) {
		return 0, errRewrite
	}
	if err := f.begin(); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, at+headerBytes)
}

// ReadAt implements vfs.File.
func (f *file) ReadAt(p []byte, at int64) (int, error) {
	n, err := f.File.ReadAt(p, at+headerBytes)
	f.xor(p, p[:n], at)
	return n, err
}

// Read implements vfs.File.
func (f *file) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.at)
	if f.at += int64(n); n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

// Stat implements vfs.File.
func (f *file) Stat() (vfs.FileInfo, error) { return headless(f.File.Stat()) }

// SyncTo implements vfs.File.
func (f *file) SyncTo(length int64) (bool, error) { return f.File.SyncTo(length + headerBytes) }
