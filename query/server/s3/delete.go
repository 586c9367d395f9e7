package s3

import (
	"encoding/xml"
	"net/http"

	"golang.org/x/sync/errgroup"

	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/vnodes/base/budget"
	"github.com/nodedb/nodedb/vnodes/base/sizes"
)

// maxDeleted bounds the keys of DeleteObjects.
const maxDeleted = 1000

// deletesAtOnce is how many of them are deleted at a time. Those of one shard share their Paxos rounds.
var deletesAtOnce = sizes.Vary("s3.deletesAtOnce", 64, 1)

func (r *request) deleteObject() error {
	condition, err := r.writeCondition(conditionsOf(r.Header, ""), true)
	if err != nil {
		return err
	}
	if err := r.bucket.Delete(r.ctx, r.key, condition); err != nil {
		return err
	}
	return r.sendStatus(http.StatusNoContent)
}

type objectToDelete struct {
	Key, ETag, LastModifiedTime, Size string
	VersionID                         string  `xml:"VersionId"`
	Unknown                           unknown `xml:",any"`
}

type deletion struct {
	Key           name
	VersionID     string `xml:"VersionId,omitempty"`
	Code, Message string `xml:",omitempty"`
}

func (r *request) deleteObjects() error {
	var in struct {
		XMLName xml.Name `xml:"Delete"`
		Quiet   bool
		Object  []objectToDelete
	}
	b, err := r.openBody()
	if err != nil {
		return err
	}
	if _, err := r.readXML(b, &in); err != nil {
		return err
	}
	if len(in.Object) == 0 || len(in.Object) > maxDeleted {
		return errorf(malformedXML, "DeleteObjects requires 1 to %d objects, got %d", maxDeleted, len(in.Object))
	}
	guards, results := make([]objectstore.Condition, len(in.Object)), make([]error, len(in.Object))
	for i, o := range in.Object {
		if err := o.Unknown.refuse(); err != nil {
			return err
		}
		if guards[i], err = r.writeCondition(conditions{match: o.ETag, size: o.Size, modified: o.LastModifiedTime}, true); err != nil {
			return err
		}
	}
	var deletes errgroup.Group
	deletes.SetLimit(deletesAtOnce)
	for i := range in.Object {
		deletes.Go(func() error {
			results[i] = r.deleteListed(&in.Object[i], guards[i])
			return nil
		})
	}
	_ = deletes.Wait() // the errors are in results
	var out struct{ Deleted, Error []deletion }
	for i, o := range in.Object {
		d := deletion{Key: name(o.Key), VersionID: o.VersionID}
		if failure := r.explain(results[i]); failure != nil {
			d.Code, d.Message = failure.name, failure.message
			out.Error = append(out.Error, d)
		} else if !in.Quiet {
			out.Deleted = append(out.Deleted, d)
		}
	}
	return r.reply("DeleteResult", out)
}

func (r *request) deleteListed(o *objectToDelete, condition objectstore.Condition) (err error) {
	defer budget.Recover(&err, "deleting an object")
	if o.Key == "" {
		return errorf(invalidArgument, "a key must not be empty")
	}
	if err := checkKey(o.Key); err != nil {
		return err
	}
	if o.VersionID != "" {
		if err := checkVersion(o.VersionID); err != nil {
			return err
		}
	}
	return r.bucket.Delete(r.ctx, o.Key, condition)
}
