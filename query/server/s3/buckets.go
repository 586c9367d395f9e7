package s3

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"

	"github.com/nodedb/nodedb/query"
	"github.com/nodedb/nodedb/query/cql/build"
	cql "github.com/nodedb/nodedb/query/cql/syntax"
	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/query/wire"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// Buckets are created and dropped by ordinary statements. So guardrails and the audit log apply, and the role that
// creates a bucket gets all permissions on its tables.

// region is the one that clients assume by default. Requests may be signed for any.
const region = "us-east-1"

// createTable succeeds also if a concurrent request has created the table.
func (r *request) createTable(statement cql.Statement) error {
	err := r.server.opts.Engine.ChangeSchema(context.WithoutCancel(r.ctx), r.session, statement)
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Code == wire.CodeAlreadyExists {
		return nil
	}
	return err
}

// readBucketConfiguration returns the value of the new bucket's schema.OptionTags.
func (r *request) readBucketConfiguration() (tags string, _ error) {
	if !objectstore.IsBucketName(r.bucketName) {
		return "", errorf(invalidBucketName, "a bucket's name has 3 to 63 lower-case letters, digits, dashes and dots, begins "+
			"and ends with a letter or digit, is no IP address, and does not end with --chunks")
	}
	var configuration struct {
		XMLName            xml.Name `xml:"CreateBucketConfiguration"`
		LocationConstraint string
		Tags               tagSet
		Unknown            unknown `xml:",any"`
	}
	if err := r.readConfiguration(&configuration); err != nil {
		return "", err
	}
	if err := configuration.Unknown.refuse(); err != nil {
		return "", err
	}
	return configuration.Tags.option()
}

// readConfiguration parses the request's body, unless that is empty.
func (r *request) readConfiguration(into any) error {
	b, err := r.openBody()
	if err == nil {
		_, err = r.readXML(b, into)
	}
	return err
}

// setRules sets an option of the bucket's table, and answers with a status.
func (r *request) setRules(option, text string, status int) error {
	alter := build.SetOptions(build.NameOf(r.bucket.Table), build.Option(option, text))
	if err := r.server.opts.Engine.ChangeSchema(r.ctx, r.session, alter); err != nil {
		return err
	}
	return r.sendStatus(status)
}

// createBucket succeeds also if the bucket exists and the role may write to it, as in S3's default region. It completes
// a bucket whose creation or deletion was interrupted.
func (r *request) createBucket() error {
	tags, err := r.readBucketConfiguration()
	if err != nil {
		return err
	}
	if r.anonymousPage {
		return errConfined
	}
	opts, table := &r.server.opts, objectstore.TableName(r.bucketName)
	r.plan.Tables = []*schema.Table{{Keyspace: objectstore.Keyspace, Name: table}}
	catalog := opts.Engine.Executor().Catalog()
	if _, exists := catalog.Keyspace(objectstore.Keyspace); !exists {
		create := build.CreateKeyspace(objectstore.Keyspace, opts.Engine.Executor().NodesByDatacenter())
		if err := opts.Engine.ChangeSchema(r.ctx, r.session, create); err != nil {
			return err
		}
	}
	records, chunks := opts.Store.Definitions(r.bucketName)
	_, existed := catalog.Table(objectstore.Keyspace, table)
	if !existed {
		if _, left := catalog.Table(objectstore.Keyspace, objectstore.ChunksTable(table)); left { // it may have another bucket's data
			return errorf(bucketAlreadyExists, "the table %s.%s is left from an earlier bucket; drop it first",
				objectstore.Keyspace, objectstore.ChunksTable(table))
		}
		if err := r.createTable(records); err != nil {
			return err
		}
	}
	b, err := opts.Store.Bucket(r.bucketName)
	if err != nil || !r.may(b, mayWrite) {
		return errorf(bucketAlreadyExists, "the table %s.%s exists, and is not a bucket that you may write to", objectstore.Keyspace, table)
	}
	if b.Chunks == nil {
		if err := r.createChunks(b, chunks, !existed); err != nil {
			return err
		}
	}
	if r.w.Header().Set("Location", "/"+r.bucketName); tags != "" {
		r.bucket = b
		return r.setRules(schema.OptionTags, tags, http.StatusOK)
	}
	return r.sendStatus(http.StatusOK)
}

// createChunks gives a bucket its table of chunks, unless a deletion has just dropped that. The new table would outlive
// the main one, and keep the name taken.
func (r *request) createChunks(b *objectstore.Bucket, statement cql.Statement, isNew bool) error {
	if !isNew { // creating a bucket otherwise requires no replica
		err := b.CheckOpen(r.ctx)
		if errors.Is(err, objectstore.ErrNoBucket) {
			return objectstore.ErrClosing
		}
		if err != nil {
			return err
		}
	}
	if err := r.createTable(statement); err != nil {
		return err
	}
	chunks := objectstore.ChunksTable(b.Table.Name)
	_, exists := r.server.opts.Engine.Executor().Catalog().Table(objectstore.Keyspace, chunks)
	b, err := r.server.opts.Store.Bucket(r.bucketName)
	if err == nil && b.Chunks == nil && exists {
		return errorf(operationAborted, "%s", otherColumns(chunks))
	}
	if err != nil || b.Chunks == nil {
		return errorf(operationAborted, "another request has changed the bucket's tables; check them, and try again")
	}
	return nil
}

// deleteBucket drops the chunks first. The main table keeps the name taken until both are gone.
func (r *request) deleteBucket() error {
	drop := func(t *schema.Table) cql.Statement { return &cql.DropTable{Table: build.NameOf(t), IfExists: true} }
	if t := r.bucket.Table; len(t.Views) > 0 { // its DROP would fail, after that of the chunks
		return errorf(invalidRequest, "the table %s has materialized views; drop them first", t.FullName())
	}
	for _, t := range []*schema.Table{r.bucket.Table, r.bucket.Chunks} {
		if t == nil {
			continue
		}
		if err := r.server.opts.Engine.CheckDrop(r.ctx, t); err != nil {
			return err
		}
	}
	err := r.bucket.Drop(r.ctx, func(ctx context.Context) error {
		if r.bucket.Chunks != nil { // the permissions on the main table stand for both
			if err := r.server.opts.Engine.ChangeSchema(ctx, &query.Session{Internal: true}, drop(r.bucket.Chunks)); err != nil {
				return err
			}
		}
		return r.server.opts.Engine.ChangeSchema(ctx, r.session, drop(r.bucket.Table))
	})
	if err != nil {
		return err
	}
	return r.sendStatus(http.StatusNoContent)
}

// bucket returns the bucket with a name. The error says so if its table exists, but is no bucket's.
func (s *Server) bucket(name string) (*objectstore.Bucket, error) {
	b, err := s.opts.Store.Bucket(name)
	if err == nil || !objectstore.IsBucketName(name) {
		return b, err
	}
	t, exists := s.opts.Engine.Executor().Catalog().Table(objectstore.Keyspace, objectstore.TableName(name))
	if exists && !t.Has(schema.TraitBucket) {
		return nil, fmt.Errorf("%w: %s", err, otherColumns(t.Name))
	}
	return nil, err
}

func otherColumns(table string) string {
	return fmt.Sprintf("the table %s.%s does not have a bucket's columns; if ALTER TABLE has dropped or renamed a "+
		"column, undo that or restore the table", objectstore.Keyspace, table)
}

// findBucket opens the bucket for a role that may read it, write to it or alter it.
func (r *request) findBucket() (err error) {
	if r.bucket, err = r.server.bucket(r.bucketName); err != nil {
		return err
	}
	for _, may := range []schema.Permissions{mayWrite, mayAlter} {
		if r.may(r.bucket, may) {
			return r.require(r.bucket, may)
		}
	}
	return r.require(r.bucket, mayRead)
}

func (r *request) headBucket() error {
	if err := r.findBucket(); err != nil {
		return err
	}
	r.w.Header().Set("X-Amz-Bucket-Region", region)
	return r.sendStatus(http.StatusOK)
}

// getBucketLocation sends the empty location, which stands for the default region.
func (r *request) getBucketLocation() error {
	if err := r.findBucket(); err != nil {
		return err
	}
	return r.reply("LocationConstraint", "")
}

// getBucketVersioning says that versioning was never enabled.
func (r *request) getBucketVersioning() error {
	if err := r.findBucket(); err != nil {
		return err
	}
	return r.reply("VersioningConfiguration", struct{}{})
}

type listedBucket struct{ Name, CreationDate, BucketRegion string }

// listBuckets lists the buckets that the role may read or write.
func (r *request) listBuckets() error {
	limit, err := number("max-buckets", r.query.Get("max-buckets"), math.MaxInt32)
	if err != nil || limit == 0 {
		return errorf(invalidArgument, "max-buckets must be a positive integer")
	}
	var out struct {
		Owner                     *owner
		Buckets                   struct{ Bucket []listedBucket }
		ContinuationToken, Prefix string `xml:",omitempty"`
	}
	out.Owner, out.Prefix = ownerOf(r.session.Identity), r.query.Get("prefix")
	listed := &out.Buckets.Bucket
	for _, b := range r.server.opts.Store.Buckets() {
		selected := b.Name > r.query.Get("continuation-token") && strings.HasPrefix(b.Name, out.Prefix)
		if !selected || !r.may(b, mayRead) && !r.may(b, mayWrite) {
			continue
		}
		if len(*listed) == limit {
			out.ContinuationToken = (*listed)[limit-1].Name
			break
		}
		*listed = append(*listed, listedBucket{b.Name, timestamp(b.Created()), region})
	}
	return r.reply("ListAllMyBucketsResult", out)
}
