package objectstore

import (
	"encoding/json"
	"fmt"
	"io"
	"net/url"
)

// BucketCheck is the progress or the result of a check of a bucket.
type BucketCheck struct {
	Objects int64           `json:"objects" doc:"objects that were checked"`
	Bytes   int64           `json:"bytes" doc:"bytes that were read and verified"`
	Damaged int64           `json:"damaged" doc:"objects that are not whole"`
	Listed  []DamagedObject `json:"damaged_objects,omitempty" doc:"in the last line: the first 1,000 of them"`
	Ended   bool            `json:"ended" doc:"this is the last line"`
	Error   string          `json:"error,omitempty" doc:"why the check ended early"`
}

// DamagedObject is an object that can't be read to its end.
type DamagedObject struct {
	Key string `json:"key"`
	Why string `json:"why"`
}

// CheckPath returns the HTTP path that checks the bucket with this main table. s3.CheckRoute serves it.
func CheckPath(keyspace, table string) string {
	return "/v1/check-bucket/" + url.PathEscape(keyspace) + "/" + url.PathEscape(table)
}

// ReadCheck reads the response from CheckPath, and calls progress for each line but the last.
func ReadCheck(response io.Reader, progress func(BucketCheck)) (c BucketCheck, _ error) {
	for lines := json.NewDecoder(response); ; progress(c) {
		if err := lines.Decode(&c); err != nil {
			return c, fmt.Errorf("the node stopped responding after %d objects: %w", c.Objects, err)
		}
		if c.Error != "" {
			return c, fmt.Errorf("the check failed after %d objects: %s", c.Objects, c.Error)
		}
		if c.Ended {
			return c, nil
		}
	}
}
