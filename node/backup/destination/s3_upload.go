package destination

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	// partBytes of an upload are held in memory, so that they can be sent again. Larger objects are multipart uploads.
	partBytes = 16 << 20
	// maxParts is S3's limit for one upload.
	maxParts = 10_000
	// CleanupTimeout bounds what a command still does after it has failed or was interrupted.
	CleanupTimeout = time.Minute
)

func contentMD5(data []byte) string {
	sum := md5.Sum(data)
	return base64.StdEncoding.EncodeToString(sum[:])
}

func (b *bucket) Put(ctx context.Context, name string, from io.Reader, size int64) error {
	if size > partBytes {
		return b.putInParts(ctx, name, from, size)
	}
	data := make([]byte, size)
	if _, err := io.ReadFull(from, data); err != nil {
		return err
	}
	sum, options := contentMD5(data), minio.PutObjectOptions{DisableContentSha256: true}
	return b.retry(ctx, func() error {
		_, err := b.client.PutObject(ctx, b.name, b.key(name), bytes.NewReader(data), size, sum, "", options)
		return err
	})
}

// putInParts makes a multipart upload. S3 bills the parts of an unfinished upload, so none is left behind.
func (b *bucket) putInParts(ctx context.Context, name string, from io.Reader, size int64) error {
	var id string
	key, starts := b.key(name), 0
	err := b.retry(ctx, func() (err error) {
		starts++
		id, err = b.client.NewMultipartUpload(ctx, b.name, key, minio.PutObjectOptions{})
		return err
	})
	if err == nil {
		err = b.sendParts(ctx, key, id, from, size)
	}
	if err != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), CleanupTimeout)
		defer cancel()
	}
	if err != nil && id != "" {
		if failed := b.abort(ctx, key, id); failed != nil {
			err = fmt.Errorf("%w; its multipart upload could not be aborted: %v", err, failed)
		}
	}
	if starts > 1 || id == "" { // a request whose answer was lost may have started an upload, too
		b.DiscardUnfinished(ctx, name, func(other string) bool { return other == name })
	}
	return err
}

func (b *bucket) sendParts(ctx context.Context, key, id string, from io.Reader, size int64) error {
	var parts []minio.CompletePart
	buffer := make([]byte, max(partBytes, size/maxParts+1))
	for left := size; left > 0; left -= int64(len(buffer)) {
		data := buffer[:min(left, int64(len(buffer)))]
		if _, err := io.ReadFull(from, data); err != nil {
			return err
		}
		number := len(parts) + 1
		options := minio.PutObjectPartOptions{Md5Base64: contentMD5(data), DisableContentSha256: true}
		var part minio.ObjectPart
		err := b.retry(ctx, func() (err error) {
			part, err = b.client.PutObjectPart(ctx, b.name, key, id, number, bytes.NewReader(data), int64(len(data)), options)
			return err
		})
		if err != nil {
			return err
		}
		parts = append(parts, minio.CompletePart{PartNumber: number, ETag: part.ETag})
	}
	return b.complete(ctx, key, id, parts, size)
}

func (b *bucket) complete(ctx context.Context, key, id string, parts []minio.CompletePart, size int64) error {
	err := b.retry(ctx, func() error {
		_, err := b.client.CompleteMultipartUpload(ctx, b.name, key, id, parts, minio.PutObjectOptions{})
		return err
	})
	if !hasCode(err, minio.NoSuchUpload) {
		return err
	}
	// An earlier try may have completed the upload, and only its answer was lost.
	var info minio.ObjectInfo
	missing := b.retry(ctx, func() (err error) {
		info, err = b.client.StatObject(ctx, b.name, key, minio.StatObjectOptions{})
		return err
	})
	if missing == nil && info.Size == size {
		return nil
	}
	return err
}

func (b *bucket) abort(ctx context.Context, key, id string) error {
	err := b.retry(ctx, func() error { return b.client.AbortMultipartUpload(ctx, b.name, key, id) })
	if hasCode(err, minio.NoSuchUpload) {
		return nil
	}
	return err
}

// DiscardUnfinished aborts multipart uploads. Credentials that may not list them are no reason to fail a backup, and an
// upload that stays is found again by the next backup.
func (b *bucket) DiscardUnfinished(ctx context.Context, prefix string, abandoned func(name string) bool) {
	full := b.key(prefix)
	page := minio.ListMultipartUploadsResult{IsTruncated: true}
	for page.IsTruncated {
		afterKey, afterID := page.NextKeyMarker, page.NextUploadIDMarker
		err := b.retry(ctx, func() (err error) {
			page, err = b.client.ListMultipartUploads(ctx, b.name, full, afterKey, afterID, "", 1000)
			return err
		})
		if err != nil {
			return
		}
		for _, upload := range page.Uploads {
			if abandoned(prefix + strings.TrimPrefix(upload.Key, full)) {
				_ = b.abort(ctx, upload.Key, upload.UploadID)
			}
		}
	}
}
