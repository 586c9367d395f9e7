package s3

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/nodedb/nodedb/query/objectstore"
)

// conditions are the preconditions of a request, as the client wrote them. An empty one is absent.
type conditions struct {
	match, noneMatch               string
	modifiedSince, unmodifiedSince string
	size, modified                 string
}

// conditionsOf reads the headers that begin with prefix: "" for the request's object, or that of a copy's source.
func conditionsOf(h http.Header, prefix string) conditions {
	list := func(name string) string {
		values := h.Values(prefix + name)
		if len(values) == 1 && values[0] == "" {
			return `""` // an empty list matches nothing
		}
		return strings.Join(values, ",")
	}
	c := conditions{
		match: list("If-Match"), noneMatch: list("If-None-Match"),
		modifiedSince: h.Get(prefix + "If-Modified-Since"), unmodifiedSince: h.Get(prefix + "If-Unmodified-Since"),
	}
	if prefix == "" {
		c.size, c.modified = h.Get("X-Amz-If-Match-Size"), h.Get("X-Amz-If-Match-Last-Modified-Time")
	}
	return c
}

// readConditions returns the conditions of a GET or HEAD, which ignore a malformed date as RFC 9110 requires. A write
// with such a date fails instead, so that it never loses its guard.
func readConditions(h http.Header) conditions {
	c := conditionsOf(h, "")
	if _, isDate := compareTime(time.Time{}, c.unmodifiedSince); !isDate {
		c.unmodifiedSince = ""
	}
	return c
}

// matchesETag reports whether a list of entity tags has one. Weak tags count only if weak is set.
func matchesETag(list, etag string, weak bool) bool {
	for tag := range strings.SplitSeq(list, ",") {
		tag = strings.TrimSpace(tag)
		if weak {
			tag = strings.TrimPrefix(tag, "W/")
		}
		if tag == "*" || strings.Trim(tag, `"`) == etag {
			return true
		}
	}
	return false
}

// compareTime compares an object's time with a date of HTTP or XML, to the second. ok is false if that is no date.
func compareTime(modified time.Time, date string) (order int, ok bool) {
	t, err := http.ParseTime(date)
	if err != nil {
		t, err = time.Parse(time.RFC3339, date)
	}
	return modified.Truncate(time.Second).Compare(t.Truncate(time.Second)), err == nil
}

func failedCondition(header string) error {
	return errorf(preconditionFailed, "the condition %s does not hold", header)
}

// check evaluates the conditions in the order of RFC 9110. unchanged says that If-None-Match or If-Modified-Since
// failed, which is no error for a GET.
func (c conditions) check(object *objectstore.Record) (unchanged bool, _ error) {
	if c.match != "" && !matchesETag(c.match, object.ETag, false) {
		return false, failedCondition("If-Match")
	}
	if order, ok := compareTime(object.Modified, c.unmodifiedSince); c.match == "" && c.unmodifiedSince != "" && (!ok || order > 0) {
		return false, failedCondition("If-Unmodified-Since")
	}
	if order, ok := compareTime(object.Modified, c.modified); c.modified != "" && (!ok || order != 0) {
		return false, failedCondition("on the time of the last modification")
	}
	if c.size != "" && c.size != strconv.FormatInt(object.Size, 10) {
		return false, failedCondition("on the size")
	}
	if c.noneMatch != "" {
		return matchesETag(c.noneMatch, object.ETag, true), nil
	}
	order, ok := compareTime(object.Modified, c.modifiedSince)
	return ok && order <= 0, nil
}

// require is check for a request that has no response for an unchanged object.
func (c conditions) require(object *objectstore.Record) error {
	unchanged, err := c.check(object)
	if unchanged {
		return failedCondition("If-None-Match or If-Modified-Since")
	}
	return err
}

// writeCondition returns the condition of a write, or nil if it has none. A deletion of a missing object always succeeds.
func (r *request) writeCondition(c conditions, deletes bool) (objectstore.Condition, error) {
	if c.modifiedSince = ""; c == (conditions{}) { // HTTP defines If-Modified-Since only for reads
		return nil, nil
	}
	if c != (conditions{noneMatch: "*"}) && !r.may(r.bucket, mayRead) { // the outcome tells something about the object
		return nil, r.require(r.bucket, mayRead)
	}
	return func(current *objectstore.Record) error {
		switch {
		case current != nil:
			return c.require(current)
		case !deletes && (c.match != "" || c.size != "" || c.modified != ""):
			return errNoKey
		}
		return nil
	}, nil
}

// byteRange is a part of an object.
type byteRange struct{ offset, length int64 }

// parseRange reads a header Range. ok is false if it is not one range of bytes, and HTTP then has the whole object sent.
func parseRange(header string, size int64) (_ byteRange, ok bool, _ error) {
	spec, isBytes := strings.CutPrefix(header, "bytes=")
	from, to, hasDash := strings.Cut(spec, "-")
	first, errFirst := strconv.ParseUint(from, 10, 63)
	last, errLast := strconv.ParseUint(to, 10, 63)
	offset, end := int64(first), size
	switch {
	case !isBytes || !hasDash:
		return byteRange{}, false, nil
	case from == "" && errLast == nil:
		offset = max(size-int64(last), 0)
	case errFirst == nil && errLast == nil && first <= last:
		end = min(int64(last), size-1) + 1
	case errFirst != nil || to != "":
		return byteRange{}, false, nil
	}
	if offset >= size {
		return byteRange{}, true, errorf(invalidRange, "the range %.60q is outside the object, which has %d bytes", header, size)
	}
	return byteRange{offset, end - offset}, true, nil
}
