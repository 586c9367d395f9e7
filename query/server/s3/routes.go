package s3

import (
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/nodedb/nodedb/vnodes/schema"
)

// scope is what a request's path names.
type scope uint8

const (
	onService scope = iota
	onBucket
	onObject
)

// operation is one call of the API.
type operation struct {
	name   string
	method string
	scope  scope
	// selector is the parameter that tells the operation from the later ones with its method and scope.
	selector string
	// parameters are the others that it understands, separated by spaces.
	parameters string
	traits     traits
	// needs is the permission on the bucket's table. If it is 0, the operation finds the bucket and checks by itself.
	needs schema.Permissions
	run   func(*request) error
}

// traits are the headers that only some operations understand.
type traits uint8

const (
	copies      traits = 1 << iota // x-amz-copy-source selects the operation
	conditional                    // it evaluates If-Match and its relatives
)

const (
	mayRead  = schema.MaySelect
	mayWrite = schema.MayModify
	mayAlter = schema.MayAlter

	listParameters = "prefix delimiter encoding-type "
	getParameters  = "versionId partNumber response-cache-control response-content-disposition response-content-encoding " +
		"response-content-language response-content-type response-expires"
)

// operations are all that are supported. A request with another parameter is refused, because S3 chooses operations by
// parameters: PUT /bucket/key?retention must not overwrite the object.
var operations = []*operation{
	{"ListBuckets", "GET", onService, "", "prefix max-buckets continuation-token bucket-region", 0, 0, (*request).listBuckets},

	{"PutBucketCors", "PUT", onBucket, "cors", "", 0, mayAlter, (*request).putBucketCORS},
	{"GetBucketCors", "GET", onBucket, "cors", "", 0, 0, (*request).getBucketCORS},
	{"DeleteBucketCors", "DELETE", onBucket, "cors", "", 0, mayAlter, (*request).deleteBucketCORS},
	{"PutBucketLifecycleConfiguration", "PUT", onBucket, "lifecycle", "", 0, mayAlter, (*request).putBucketLifecycle},
	{"GetBucketLifecycleConfiguration", "GET", onBucket, "lifecycle", "", 0, 0, (*request).getBucketLifecycle},
	{"DeleteBucketLifecycle", "DELETE", onBucket, "lifecycle", "", 0, mayAlter, (*request).deleteBucketLifecycle},
	{"PutBucketTagging", "PUT", onBucket, "tagging", "", 0, mayAlter, (*request).putBucketTagging},
	{"GetBucketTagging", "GET", onBucket, "tagging", "", 0, 0, (*request).getBucketTagging},
	{"DeleteBucketTagging", "DELETE", onBucket, "tagging", "", 0, mayAlter, (*request).deleteBucketTagging},

	{"CreateBucket", "PUT", onBucket, "", "", 0, 0, (*request).createBucket},
	{"DeleteBucket", "DELETE", onBucket, "", "", 0, schema.MayDrop, (*request).deleteBucket},
	{"HeadBucket", "HEAD", onBucket, "", "", 0, 0, (*request).headBucket},
	{"GetBucketLocation", "GET", onBucket, "location", "", 0, 0, (*request).getBucketLocation},
	{"GetBucketVersioning", "GET", onBucket, "versioning", "", 0, 0, (*request).getBucketVersioning},
	{"ListMultipartUploads", "GET", onBucket, "uploads", listParameters + "max-uploads key-marker upload-id-marker", 0, mayRead,
		(*request).listUploads},
	{"ListObjectVersions", "GET", onBucket, "versions", listParameters + "max-keys key-marker version-id-marker", 0, mayRead,
		(*request).listVersions},
	{"ListObjectsV2", "GET", onBucket, "list-type", listParameters + "max-keys start-after continuation-token fetch-owner", 0, mayRead,
		(*request).listObjectsV2},
	{"ListObjects", "GET", onBucket, "", listParameters + "max-keys marker", 0, mayRead, (*request).listObjects},
	{"DeleteObjects", "POST", onBucket, "delete", "", 0, mayWrite, (*request).deleteObjects},

	{"CreateMultipartUpload", "POST", onObject, "uploads", "", 0, mayWrite, (*request).createUpload},
	{"CompleteMultipartUpload", "POST", onObject, "uploadId", "", conditional, mayWrite, (*request).completeUpload},
	{"UploadPartCopy", "PUT", onObject, "uploadId", "partNumber", copies, mayWrite, (*request).copyPart},
	{"UploadPart", "PUT", onObject, "uploadId", "partNumber", 0, mayWrite, (*request).uploadPart},
	{"AbortMultipartUpload", "DELETE", onObject, "uploadId", "", 0, mayWrite, (*request).abortUpload},
	{"ListParts", "GET", onObject, "uploadId", "max-parts part-number-marker", 0, mayWrite, (*request).listParts},

	{"CopyObject", "PUT", onObject, "", "", copies | conditional, mayWrite, (*request).copyObject},
	{"PutObject", "PUT", onObject, "", "", conditional, mayWrite, (*request).putObject},
	{"GetObjectAttributes", "GET", onObject, "attributes", "versionId", conditional, mayRead, (*request).getObjectAttributes},
	{"GetObjectTagging", "GET", onObject, "tagging", "versionId", 0, mayRead, (*request).getObjectTagging},
	{"GetObject", "GET", onObject, "", getParameters, conditional, mayRead, (*request).getObject},
	{"HeadObject", "HEAD", onObject, "", getParameters, conditional, mayRead, (*request).getObject},
	{"DeleteObject", "DELETE", onObject, "", "versionId", conditional, mayWrite, (*request).deleteObject},
}

func notImplementedf(format string, args ...any) error {
	return errorf(notImplemented, "nodedb does not support "+format+", and nothing was done", args...)
}

// route chooses the operation.
func (r *request) route() error {
	in := onObject
	if r.bucketName == "" {
		in = onService
	} else if r.key == "" {
		in = onBucket
	}
	at := slices.IndexFunc(operations, func(op *operation) bool {
		return op.method == r.Method && op.scope == in && (op.selector == "" || r.query.Has(op.selector)) &&
			(op.traits&copies != 0) == (r.Header["X-Amz-Copy-Source"] != nil)
	})
	if at < 0 {
		return notImplementedf("this %.20s request", r.Method)
	}
	op := operations[at]
	for _, name := range slices.Sorted(maps.Keys(r.query)) {
		if name != op.selector && !slices.Contains(strings.Fields(op.parameters), name) {
			return notImplementedf("%s with the parameter %.80q", r.Method, name)
		}
	}
	r.operation = op
	if r.query.Has("versionId") {
		return checkVersion(r.query.Get("versionId"))
	}
	return nil
}

// checkVersion accepts the ID that S3 gives to the objects of a bucket without versioning.
func checkVersion(id string) error {
	if id != "null" {
		return notImplementedf("versioning: the only version ID is null")
	}
	return nil
}

// amzHeaders are the x-amz- headers that are understood, with the values that they may have; nil is any. Every other
// x-amz- header is refused. So a request for encryption, locks, grants or anything that S3 adds later never seems to
// succeed.
var amzHeaders = map[string][]string{
	"date": nil, "content-sha256": nil, "decoded-content-length": nil, "trailer": nil,
	"sdk-checksum-algorithm": nil, "checksum-algorithm": nil, "checksum-type": nil, "checksum-mode": nil,
	"checksum-crc32": nil, "checksum-crc32c": nil, "checksum-crc64nvme": nil, "checksum-sha1": nil, "checksum-sha256": nil,
	"copy-source": nil, "copy-source-range": nil, "copy-source-if-match": nil, "copy-source-if-none-match": nil,
	"copy-source-if-modified-since": nil, "copy-source-if-unmodified-since": nil, "metadata-directive": nil,
	"if-match-size": nil, "if-match-last-modified-time": nil,
	"object-attributes": nil, "max-parts": nil, "part-number-marker": nil, "mp-object-size": nil,

	// These ask for nothing, or for what holds anyway.
	"user-agent": nil, "api-version": nil, "security-token": nil, "request-payer": nil, "te": nil,
	"optional-object-attributes": nil, "bypass-governance-retention": nil, "tagging-directive": nil,
	"tagging":                    {""},
	"acl":                        {"", "private", "bucket-owner-full-control"},
	"storage-class":              {"", "STANDARD"},
	"object-ownership":           {"BucketOwnerEnforced"},
	"bucket-object-lock-enabled": {"false", "False"},

	"transition-default-minimum-object-size": {transitionDefault},
}

var conditionHeaders = []string{
	"If-Match", "If-None-Match", "If-Unmodified-Since", "X-Amz-If-Match-Size", "X-Amz-If-Match-Last-Modified-Time",
}

// checkHeaders refuses the headers that would otherwise be ignored.
func (r *request) checkHeaders() error {
	writes := r.Method != http.MethodGet && r.Method != http.MethodHead
	for name, values := range r.Header {
		unheeded := name == "Content-Range" || r.operation.traits&conditional == 0 && slices.Contains(conditionHeaders, name)
		if writes && unheeded {
			return notImplementedf("%s with the header %s", r.operation.name, name)
		}
		short, ok := strings.CutPrefix(strings.ToLower(name), "x-amz-")
		if !ok || strings.HasPrefix(short, "meta-") {
			continue
		}
		allowed, known := amzHeaders[short]
		if !known {
			return notImplementedf("the header x-amz-%.80s", short)
		}
		if value := strings.Join(values, ","); allowed != nil && !slices.Contains(allowed, value) {
			return notImplementedf("the header x-amz-%s with the value %.80q", short, value)
		}
	}
	return nil
}
