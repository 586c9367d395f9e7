package kinds

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
)

// bucket is a bucket of the S3 port. Each record is an object.
type bucket struct{}

func (bucket) create(c *client, tb *table) error {
	_, _, err := c.askS3(http.MethodPut, tb.tableName, nil)
	return err
}

// objectSize makes objects of several chunks, of one chunk, and without chunks.
func objectSize(record int) int {
	switch {
	case record == largeRecord:
		return 1<<20 + 5000
	case record%3 == smallRecord:
		return 100
	}
	return 20000
}

func describeObject(key, contentType, note string, data []byte) string {
	return fmt.Sprintf("%s|%s|%s|%d|%x", key, contentType, note, len(data), sha256.Sum256(data))
}

func (bucket) put(c *client, tb *table, record, version int) ([]string, error) {
	key, text, size := fmt.Sprint("object", record), label(record, version), objectSize(record)
	data := bytes.Repeat([]byte(text+"."), size/len(text))[:size*9/10]
	data = append(data, make([]byte, size-len(data))...)
	_, _, err := c.askS3(http.MethodPut, tb.tableName+"/"+key, data, "Content-Type", "text/"+text, "X-Amz-Meta-Note", text)
	return []string{describeObject(key, "text/"+text, text, data)}, err
}

func (bucket) remove(c *client, tb *table, record int) error {
	_, _, err := c.askS3(http.MethodDelete, fmt.Sprint(tb.tableName, "/object", record), nil)
	return err
}

func (bucket) read(c *client, tb *table) (lines []string, err error) {
	body, _, err := c.askS3(http.MethodGet, tb.tableName+"?list-type=2", nil)
	if err != nil {
		return nil, err
	}
	var listing struct {
		Keys []string `xml:"Contents>Key"`
	}
	if err := xml.Unmarshal(body, &listing); err != nil {
		return nil, err
	}
	for _, key := range listing.Keys {
		data, header, err := c.askS3(http.MethodGet, tb.tableName+"/"+key, nil)
		if err != nil {
			return nil, err
		}
		lines = append(lines, describeObject(key, header.Get("Content-Type"), header.Get("X-Amz-Meta-Note"), data))
	}
	return lines, nil
}

// items is a table of the DynamoDB port, with a global index and a TTL.
type items struct{}

func (items) create(c *client, tb *table) error {
	err := c.askDynamoDB("CreateTable", tb.tableName, `,"BillingMode":"PAY_PER_REQUEST",
		"KeySchema":[{"AttributeName":"id","KeyType":"HASH"},{"AttributeName":"name","KeyType":"RANGE"}],
		"AttributeDefinitions":[{"AttributeName":"id","AttributeType":"N"},{"AttributeName":"name","AttributeType":"S"},
			{"AttributeName":"tag","AttributeType":"S"}],
		"GlobalSecondaryIndexes":[{"IndexName":"by_tag","KeySchema":[{"AttributeName":"tag","KeyType":"HASH"}],
			"Projection":{"ProjectionType":"ALL"}}]`, nil)
	if err != nil {
		return err
	}
	return c.askDynamoDB("UpdateTimeToLive", tb.tableName, `,"TimeToLiveSpecification":{"Enabled":true,"AttributeName":"expires"}`, nil)
}

func itemKey(record int) string {
	return fmt.Sprintf(`"id":{"N":"%d"},"name":{"S":%q}`, record, label(record, 1))
}

func (items) put(c *client, tb *table, record, version int) ([]string, error) {
	text := label(record, version)
	item := fmt.Sprintf(`{%s,"tag":{"S":"all"},"text":{"S":%q},"expires":{"N":"%d"},"binary":{"B":%q},
		"strings":{"SS":["a","b"]},"numbers":{"NS":["1","2.5"]},"binaries":{"BS":["AAE=","AAI="]},
		"nested":{"M":{"list":{"L":[{"SS":["c"]},{"B":"/w=="},{"NULL":true},{"N":"12345678901234567890.123456789"}]}}}}`,
		itemKey(record), text, today.AddDate(1, 0, 0).Unix(), base64.StdEncoding.EncodeToString([]byte("\x00"+text)))
	var decoded any
	if err := json.Unmarshal([]byte(item), &decoded); err != nil {
		return nil, err
	}
	line := fmt.Sprint(decoded) // with sorted members
	return []string{line, "by tag: " + line}, c.askDynamoDB("PutItem", tb.tableName, `,"Item":`+item, nil)
}

func (items) remove(c *client, tb *table, record int) error {
	return c.askDynamoDB("DeleteItem", tb.tableName, `,"Key":{`+itemKey(record)+"}", nil)
}

func (items) read(c *client, tb *table) ([]string, error) {
	var ttl struct {
		TimeToLiveDescription struct{ AttributeName, TimeToLiveStatus string }
	}
	if err := c.askDynamoDB("DescribeTimeToLive", tb.tableName, "", &ttl); err != nil {
		return nil, err
	}
	if got := ttl.TimeToLiveDescription; got.AttributeName != "expires" || got.TimeToLiveStatus != "ENABLED" {
		return nil, fmt.Errorf("%s has lost its TTL: %+v", tb, got)
	}
	all, err := readItems(c, tb, "Scan", `,"ConsistentRead":true`)
	if err != nil {
		return nil, err
	}
	found, err := readItems(c, tb, "Query",
		`,"IndexName":"by_tag","KeyConditionExpression":"tag = :tag","ExpressionAttributeValues":{":tag":{"S":"all"}}`)
	return slices.Concat(all, prefixed("by tag: ", found)), err
}

func readItems(c *client, tb *table, operation, members string) (lines []string, err error) {
	var page struct{ Items []any }
	err = c.askDynamoDB(operation, tb.tableName, members, &page)
	for _, item := range page.Items {
		lines = append(lines, fmt.Sprint(item))
	}
	return lines, err
}
