package destination

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path"
	"strings"

	"github.com/minio/minio-go/v7"
)

// ErrArchived means that an object is in a storage class, such as Glacier, from which it cannot be read directly.
var ErrArchived = errors.New("S3 has archived the object (InvalidObjectState): make it readable with aws s3api restore-object")

// bucket is a store that speaks S3. s3_settings.go finds its endpoint and credentials.
//
// Each request is retried on its own (retry.go), so a failure costs one part of an upload or one page of a listing, and
// a download continues at the byte where it broke. The client library's own retries are turned off.
type bucket struct {
	client       minio.Core
	transport    *stallGuard
	name, prefix string
}

func openBucket(location string) (Store, error) {
	settings, err := loadS3Settings(context.Background())
	if err != nil {
		return nil, fmt.Errorf("s3://%s: %w", location, err)
	}
	transport, err := minio.DefaultTransport(settings.Endpoint.Scheme == "https")
	if err != nil {
		return nil, err
	}
	if settings.roots != nil && transport.TLSClientConfig != nil {
		transport.TLSClientConfig.RootCAs = settings.roots
	}
	return NewBucket(settings, location, transport)
}

// NewBucket opens BUCKET/PREFIX with explicit settings. Open takes them from the environment.
func NewBucket(settings S3Settings, location string, transport http.RoundTripper) (Store, error) {
	name, prefix, _ := strings.Cut(location, "/")
	guard := &stallGuard{next: transport}
	client, err := minio.New(settings.Endpoint.Host, &minio.Options{
		Creds:      settings.Credentials,
		Secure:     settings.Endpoint.Scheme == "https",
		Region:     settings.Region,
		Transport:  guard,
		MaxRetries: 1,
	})
	return &bucket{minio.Core{Client: client}, guard, name, strings.Trim(prefix, "/")}, err
}

func (b *bucket) key(name string) string { return path.Join(b.prefix, name) }

// retry repeats a request until it succeeds or backoff gives up.
func (b *bucket) retry(ctx context.Context, request func() error) error {
	var pace backoff
	for {
		err := request()
		if err == nil {
			return nil
		}
		if err := pace.wait(ctx, b.transport, err); err != nil {
			return err
		}
	}
}

func hasCode(err error, code string) bool {
	answer, ok := errors.AsType[minio.ErrorResponse](err)
	return ok && answer.Code == code
}

func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{bucket: b, ctx: ctx, key: b.key(name)}
	if err := b.retry(ctx, d.open); err != nil {
		return nil, d.failure(err)
	}
	return d, nil
}

// download reads an object, over as many connections as it takes.
type download struct {
	bucket       *bucket
	ctx          context.Context
	key          string
	body         io.ReadCloser // nil after it broke
	offset, size int64
	pace         backoff
}

// failure names the object in an error. That is fs.ErrNotExist also if another command deleted the object between two
// connections.
func (d *download) failure(err error) error {
	if hasCode(err, minio.NoSuchKey) {
		err = fs.ErrNotExist
	} else if hasCode(err, "InvalidObjectState") {
		err = ErrArchived
	}
	return fmt.Errorf("s3://%s/%s: %w", d.bucket.name, d.key, err)
}

// open requests the rest of the object.
func (d *download) open() error {
	var options minio.GetObjectOptions
	if d.offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	}
	body, info, header, err := d.bucket.client.GetObject(d.ctx, d.bucket.name, d.key, options)
	if err != nil {
		return err
	}
	if header.Get("Content-Range") == "" { // the whole object, also from a server that ignores Range
		d.size = info.Size
		if _, err := io.CopyN(io.Discard, body, d.offset); err != nil {
			return errors.Join(err, body.Close())
		}
	}
	d.body = body
	return nil
}

func (d *download) Read(p []byte) (int, error) {
	for {
		n, err := d.readOnce(p)
		if n > 0 {
			d.offset += int64(n)
			d.pace = backoff{}
		}
		switch {
		case err == nil:
			return n, nil
		case d.offset == d.size, err == io.EOF && d.size < 0:
			return n, io.EOF
		case err == io.EOF:
			err = io.ErrUnexpectedEOF
		}
		_ = d.Close() // it has failed already
		if err := d.pace.wait(d.ctx, d.bucket.transport, err); err != nil {
			return n, d.failure(err)
		}
		if n > 0 {
			return n, nil
		}
	}
}

func (d *download) readOnce(p []byte) (int, error) {
	if d.body == nil {
		if err := d.open(); err != nil {
			return 0, err
		}
	}
	return d.body.Read(p)
}

func (d *download) Close() error {
	body := d.body
	if body == nil {
		return nil
	}
	d.body = nil
	return body.Close()
}

func (b *bucket) List(ctx context.Context, under string) (map[string]int64, error) {
	sizes, prefix := map[string]int64{}, b.key(under)
	options := minio.ListObjectsOptions{Prefix: prefix + "/", Recursive: true}
	var pace backoff
	for {
		var err error
		before := len(sizes)
		for object := range b.client.ListObjectsIter(ctx, b.name, options) {
			if err = object.Err; err != nil {
				break
			}
			sizes[under+strings.TrimPrefix(object.Key, prefix)] = object.Size
			options.StartAfter = object.Key
		}
		if err == nil {
			return sizes, context.Cause(ctx)
		}
		if len(sizes) > before {
			pace = backoff{}
		}
		if err := pace.wait(ctx, b.transport, err); err != nil {
			return nil, fmt.Errorf("bucket %s: %w", b.name, err)
		}
	}
}

func (b *bucket) Remove(ctx context.Context, name string) error {
	return b.retry(ctx, func() error {
		return b.client.RemoveObject(ctx, b.name, b.key(name), minio.RemoveObjectOptions{})
	})
}
