package s3

import (
	"encoding/xml"
	"net/http"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// A bucket's tags have no effect. They are kept because tools such as OpenTofu tag all that they create.

type tagSet struct{ Tag []schema.BucketTag }

// option returns the value of schema.OptionTags.
func (s tagSet) option() (string, error) {
	if s.Tag == nil {
		return "", nil
	}
	text := schema.FormatRules(s.Tag)
	if _, err := schema.ParseTags(text); err != nil {
		return "", errorf(invalidTag, "%v", err)
	}
	return text, nil
}

func (r *request) putBucketTagging() error {
	var in struct {
		XMLName xml.Name `xml:"Tagging"`
		TagSet  *tagSet
	}
	if err := r.readConfiguration(&in); err != nil {
		return err
	}
	if in.TagSet == nil {
		return errorf(malformedXML, "the request requires a TagSet")
	}
	text, err := in.TagSet.option()
	if err != nil {
		return err
	}
	return r.setRules(schema.OptionTags, text, http.StatusNoContent)
}

func (r *request) getBucketTagging() error {
	if err := r.findBucket(); err != nil {
		return err
	}
	tags, _ := schema.ParseTags(r.bucket.Table.Options.Option(schema.OptionTags)) // they were checked when they were set
	if tags == nil {
		return errorf(noSuchTagSet, "the bucket has no tags")
	}
	return r.reply("Tagging", struct{ TagSet tagSet }{tagSet{tags}})
}

func (r *request) deleteBucketTagging() error {
	return r.setRules(schema.OptionTags, "", http.StatusNoContent)
}
