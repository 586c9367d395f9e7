package s3

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/nodedb/nodedb/query/objectstore"
	"github.com/nodedb/nodedb/vnodes/schema"
)

// This file has the operations on a bucket's lifecycle rules, which package objectstore applies. An element that is not
// understood is refused: without a filter by tags, for example, a rule would delete more than it should.

type lifecycleRule struct {
	ID                             string
	Prefix                         *string
	Filter                         *lifecycleFilter
	Status                         string
	Expiration                     *expiration
	AbortIncompleteMultipartUpload *abortion
	Unknown                        unknown `xml:",any"`
}

type lifecycleFilter struct {
	Prefix                                    *string
	ObjectSizeGreaterThan, ObjectSizeLessThan *int64
	And                                       *lifecycleFilter
	Unknown                                   unknown `xml:",any"`
}

type expiration struct {
	Days                      *int
	Date                      *time.Time
	ExpiredObjectDeleteMarker bool    `xml:",omitempty"`
	Unknown                   unknown `xml:",any"`
}

type abortion struct {
	DaysAfterInitiation int
	Unknown             unknown `xml:",any"`
}

// The values of schema.LifecycleRule.Form.
const (
	prefixInRule   = "rule"
	prefixInFilter = "prefix"
	conjunction    = "and"
)

// Terraform waits until it reads the value of this header that it has written, although no object is ever moved.
const (
	transitionHeader  = "X-Amz-Transition-Default-Minimum-Object-Size"
	transitionDefault = "all_storage_classes_128K"
)

func (in *lifecycleRule) parseFilter(out *schema.LifecycleRule) error {
	f := in.Filter
	switch {
	case (f == nil) == (in.Prefix == nil):
		return errorf(malformedXML, "a rule requires either a Filter or a Prefix; an empty one selects all objects")
	case f == nil:
		f, out.Form = &lifecycleFilter{Prefix: in.Prefix}, prefixInRule
	case f.And != nil:
		if f.Prefix != nil || f.ObjectSizeGreaterThan != nil || f.ObjectSizeLessThan != nil || f.Unknown != nil || f.And.And != nil {
			return errorf(malformedXML, "a Filter with And must have all its conditions in that element")
		}
		f, out.Form = f.And, conjunction
	case f.Prefix != nil:
		out.Form = prefixInFilter
	}
	out.Prefix, out.LargerThan, out.SmallerThan = *cmp.Or(f.Prefix, new("")), f.ObjectSizeGreaterThan, f.ObjectSizeLessThan
	return cmp.Or(f.Unknown.refuse(), checkKey(out.Prefix))
}

func (in *lifecycleRule) parse() (schema.LifecycleRule, error) {
	expires, aborts := cmp.Or(in.Expiration, &expiration{}), cmp.Or(in.AbortIncompleteMultipartUpload, &abortion{})
	out := schema.LifecycleRule{
		ID: in.ID, Disabled: in.Status != "Enabled", UploadDays: aborts.DaysAfterInitiation,
		Days: *cmp.Or(expires.Days, new(0)), Date: cmp.Or(expires.Date, &time.Time{}).UTC(),
	}
	switch err := slices.Concat(in.Unknown, expires.Unknown, aborts.Unknown).refuse(); {
	case err != nil:
		return out, err
	case expires.ExpiredObjectDeleteMarker:
		return out, notImplementedf("versioning, which ExpiredObjectDeleteMarker is for")
	case in.Status != "Enabled" && in.Status != "Disabled":
		return out, errorf(malformedXML, "a rule's Status must be Enabled or Disabled")
	case expires.Days != nil && out.Days < 1, in.AbortIncompleteMultipartUpload != nil && out.UploadDays < 1:
		return out, errorf(invalidArgument, "Days and DaysAfterInitiation must be positive")
	}
	err := in.parseFilter(&out)
	return out, err
}

func describeRule(rule *schema.LifecycleRule) lifecycleRule {
	filter := &lifecycleFilter{ObjectSizeGreaterThan: rule.LargerThan, ObjectSizeLessThan: rule.SmallerThan}
	if rule.Prefix != "" || rule.Form == prefixInFilter {
		filter.Prefix = &rule.Prefix
	}
	out := lifecycleRule{ID: rule.ID, Filter: filter, Status: "Enabled"}
	switch {
	case rule.Form == conjunction:
		out.Filter = &lifecycleFilter{And: filter}
	case rule.Form == prefixInRule && rule.LargerThan == nil && rule.SmallerThan == nil:
		out.Filter, out.Prefix = nil, &rule.Prefix
	}
	if rule.Disabled {
		out.Status = "Disabled"
	}
	if rule.Days != 0 {
		out.Expiration = &expiration{Days: &rule.Days}
	} else if !rule.Date.IsZero() {
		out.Expiration = &expiration{Date: &rule.Date}
	}
	if rule.UploadDays != 0 {
		out.AbortIncompleteMultipartUpload = &abortion{DaysAfterInitiation: rule.UploadDays}
	}
	return out
}

func (r *request) putBucketLifecycle() (err error) {
	var in struct {
		XMLName xml.Name `xml:"LifecycleConfiguration"`
		Rule    []lifecycleRule
		Unknown unknown `xml:",any"`
	}
	if err := r.readConfiguration(&in); err != nil {
		return err
	}
	if err := in.Unknown.refuse(); err != nil {
		return err
	}
	rules := make([]schema.LifecycleRule, len(in.Rule))
	for i := range in.Rule {
		if rules[i], err = in.Rule[i].parse(); err != nil {
			return err
		}
		rules[i].ID = cmp.Or(rules[i].ID, fmt.Sprintf("%s-%d", r.id, i+1))
	}
	text := schema.FormatRules(rules)
	if _, err := schema.ParseLifecycle(text); err != nil {
		return errorf(invalidArgument, "%v", err)
	}
	r.w.Header().Set(transitionHeader, transitionDefault)
	return r.setRules(schema.OptionLifecycle, text, http.StatusOK)
}

func (r *request) getBucketLifecycle() error {
	if err := r.findBucket(); err != nil {
		return err
	}
	var out struct{ Rule []lifecycleRule }
	for i := range r.bucket.Lifecycle {
		out.Rule = append(out.Rule, describeRule(&r.bucket.Lifecycle[i]))
	}
	if out.Rule == nil {
		return errorf(noSuchLifecycle, "the bucket has no lifecycle rules")
	}
	r.w.Header().Set(transitionHeader, transitionDefault)
	return r.reply("LifecycleConfiguration", out)
}

func (r *request) deleteBucketLifecycle() error {
	return r.setRules(schema.OptionLifecycle, "", http.StatusNoContent)
}

// announceExpiry sets the header that says when a rule deletes an object.
func (r *request) announceExpiry(object *objectstore.Record) {
	if at, rule := r.bucket.Expiry(object); rule != nil {
		r.w.Header().Set("X-Amz-Expiration", fmt.Sprintf(`expiry-date="%s", rule-id="%s"`, at.Format(http.TimeFormat), url.PathEscape(rule.ID)))
	}
}
