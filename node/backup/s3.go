package backup

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"os"
	"path"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// bucket is a store that speaks S3. Where it is and who asks is in the environment, and nowhere else.
type bucket struct {
	client       *minio.Client
	name, prefix string
}

func openBucket(place string) (store, error) {
	endpoint, err := url.Parse(os.Getenv("AWS_ENDPOINT_URL"))
	if err != nil || endpoint.Host == "" || endpoint.Scheme != "http" && endpoint.Scheme != "https" {
		return nil, fmt.Errorf("s3://%s: set AWS_ENDPOINT_URL to the store's https://HOST, and AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", place)
	}
	name, prefix, _ := strings.Cut(place, "/")
	client, err := minio.New(endpoint.Host, &minio.Options{Creds: credentials.NewEnvAWS(), Secure: endpoint.Scheme == "https", Region: os.Getenv("AWS_REGION"), MaxRetries: 3})
	return &bucket{client, name, strings.Trim(prefix, "/")}, err
}

func (b *bucket) put(ctx context.Context, name string, from io.Reader, size int64) error {
	_, err := b.client.PutObject(ctx, b.name, path.Join(b.prefix, name), from, size, minio.PutObjectOptions{SendContentMd5: true, DisableContentSha256: true})
	return err
}

func (b *bucket) get(ctx context.Context, name string) (io.ReadCloser, error) {
	return b.client.GetObject(ctx, b.name, path.Join(b.prefix, name), minio.GetObjectOptions{})
}

func (b *bucket) list(ctx context.Context, under string) (map[string]int64, error) {
	sizes, prefix := map[string]int64{}, path.Join(b.prefix, under)
	for object := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix + "/", Recursive: true}) {
		if object.Err != nil {
			return nil, fmt.Errorf("bucket %s: %w", b.name, object.Err)
		}
		sizes[under+strings.TrimPrefix(object.Key, prefix)] = object.Size
	}
	return sizes, ctx.Err()
}

func (b *bucket) remove(ctx context.Context, name string) error {
	return b.client.RemoveObject(ctx, b.name, path.Join(b.prefix, name), minio.RemoveObjectOptions{})
}
