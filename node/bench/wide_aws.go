package bench

import (
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// The requests that S3 and DynamoDB can express. They are not signed, because a node without logins checks no signature.
var (
	s3Requests     = []*request{getRow, getMissing, getKeys, putRow, putIfAbsent, deleteRow}
	dynamoRequests = append([]*request{getTen, getSlice, getReversed, getPages, getCount, getFiltered,
		setValue, setIfEqual, putFive, putTwenty}, s3Requests...)

	// createStore creates the bucket or the DynamoDB table that stands for a table.
	createStore = &request{}
)

// askS3 keeps a row as the object p or p/c. The body is v, and c is also in the metadata.
func askS3(send web, s *statement, c *call) (answer, error) {
	path := "/" + s.table.name
	if s.request == getKeys {
		return listObjects(send, path, fmt.Sprintf("%d/", numberOf(c.values[0])))
	}
	if s.request != createStore {
		path += fmt.Sprintf("/%d", numberOf(c.values[0]))
		if s.table.per > 0 {
			path += fmt.Sprintf("/%04d", numberOf(c.values[1]))
		}
	}
	a, err := &heldRows{columns: 1}, error(nil)
	switch s.request {
	case createStore:
		_, _, err = send(http.MethodPut, path, nil)
	case deleteRow:
		_, _, err = send(http.MethodDelete, path, nil)
	case putRow, putIfAbsent:
		headers := []string{"X-Amz-Meta-C", fmt.Sprint(numberOf(c.values[1]))}
		if s.request == putIfAbsent {
			headers, a.values = append(headers, "If-None-Match", "*"), applied
		}
		_, _, err = send(http.MethodPut, path, c.values[2], headers...)
	default:
		res, body, err := send(http.MethodGet, path, nil)
		if res != nil && res.StatusCode == http.StatusNotFound {
			return a, nil
		} else if err != nil {
			return nil, err
		}
		return &heldRows{columns: 3, values: cells{c.values[0], parseBigint(res.Header.Get("X-Amz-Meta-C")), body}}, nil
	}
	return a, err
}

func listObjects(send web, bucket, prefix string) (answer, error) {
	_, body, err := send(http.MethodGet, bucket+"?list-type=2&prefix="+prefix, nil)
	if err != nil {
		return nil, err
	}
	var list struct{ Contents []struct{ Key string } }
	err = xml.Unmarshal(body, &list)
	a := &heldRows{columns: 1}
	for _, object := range list.Contents {
		a.values = append(a.values, parseBigint(strings.TrimPrefix(object.Key, prefix)))
	}
	return a, err
}

// parseBigint returns null for a text that is no number, which the check of the answer then reports.
func parseBigint(text string) []byte {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return nil
	}
	return bigint(n)
}

type (
	attribute struct {
		N string `json:",omitempty"`
		S string `json:",omitempty"`
	}
	item    = map[string]attribute
	members = map[string]any
)

// itemOf returns the attributes of the given names. v and old are strings, and all others are numbers.
func itemOf(values cells, names ...string) item {
	it := item{}
	for i, value := range values {
		if name := strings.TrimPrefix(names[i], ":"); name == "v" || name == "old" {
			it[names[i]] = attribute{S: string(value)}
		} else {
			it[names[i]] = attribute{N: fmt.Sprint(numberOf(value))}
		}
	}
	return it
}

// dynamoOperation translates a call. Reads are consistent, as QUORUM is.
func dynamoOperation(s *statement, values cells) (operation string, body members) {
	table := s.table.name
	each := func(size int, wrap func(item) any) (list []any) {
		for row := range slices.Chunk(values, size) {
			list = append(list, wrap(itemOf(row, "p", "c", "v")))
		}
		return list
	}
	query := func(condition, second string, more members) (string, members) {
		more["TableName"], more["ConsistentRead"] = table, true
		more["KeyConditionExpression"], more["ExpressionAttributeValues"] = "p = :p"+condition, itemOf(values, ":p", second)
		return "Query", more
	}
	switch s.request {
	case createStore:
		keys := []members{{"AttributeName": "p", "KeyType": "HASH"}, {"AttributeName": "c", "KeyType": "RANGE"}}
		kinds := []members{{"AttributeName": "p", "AttributeType": "N"}, {"AttributeName": "c", "AttributeType": "N"}}
		n := len(caseRow{table: s.table}.key())
		return "CreateTable", members{"TableName": table, "BillingMode": "PAY_PER_REQUEST",
			"KeySchema": keys[:n], "AttributeDefinitions": kinds[:n]}
	case putRow:
		return "PutItem", members{"TableName": table, "Item": itemOf(values, "p", "c", "v")}
	case putIfAbsent:
		return "PutItem", members{"TableName": table, "Item": itemOf(values, "p", "c", "v"),
			"ConditionExpression": "attribute_not_exists(p)"}
	case setValue, setIfEqual:
		body = members{"TableName": table, "Key": itemOf(values[1:2], "p"), "UpdateExpression": "SET v = :v",
			"ExpressionAttributeValues": itemOf(slices.Concat(values[:1], values[2:]), ":v", ":old")}
		if s.request == setIfEqual {
			body["ConditionExpression"] = "v = :old"
		}
		return "UpdateItem", body
	case deleteRow:
		return "DeleteItem", members{"TableName": table, "Key": itemOf(values, "p", "c")}
	case putFive:
		puts := each(3, func(it item) any { return members{"Put": members{"TableName": table, "Item": it}} })
		return "TransactWriteItems", members{"TransactItems": puts}
	case putTwenty:
		puts := each(3, func(it item) any { return members{"PutRequest": members{"Item": it}} })
		return "BatchWriteItem", members{"RequestItems": members{table: puts}}
	case getTen:
		keys := each(1, func(it item) any { return it })
		return "BatchGetItem", members{"RequestItems": members{table: members{"ConsistentRead": true, "Keys": keys}}}
	case getSlice:
		return query(" AND c >= :c", ":c", members{"Limit": sliceSize})
	case getReversed:
		return query(" AND c <= :c", ":c", members{"Limit": sliceSize, "ScanIndexForward": false})
	case getKeys:
		return query("", "", members{"ProjectionExpression": "c"})
	case getPages:
		return query("", "", members{"Limit": s.pageSize})
	case getCount:
		return query("", "", members{"Select": "COUNT"})
	case getFiltered:
		return query("", ":v", members{"FilterExpression": "v = :v"})
	}
	return "GetItem", members{"TableName": table, "ConsistentRead": true, "Key": itemOf(values, "p", "c")}
}

// askDynamoDB keeps a row as an item with the attributes p, c and v.
func askDynamoDB(send web, s *statement, c *call) (answer, error) {
	operation, asked := dynamoOperation(s, c.values)
	if len(c.pageState) > 0 {
		asked["ExclusiveStartKey"] = json.RawMessage(c.pageState)
	}
	body, err := json.Marshal(asked)
	if err != nil {
		return nil, err
	}
	_, body, err = send(http.MethodPost, "/", body, "Content-Type", "application/x-amz-json-1.0",
		"X-Amz-Target", "DynamoDB_20120810."+operation)
	if err != nil {
		return nil, err
	}
	var res struct {
		Item             item
		Items            []item
		Responses        map[string][]item
		Count            int64
		LastEvaluatedKey json.RawMessage
		UnprocessedItems members
	}
	if err := json.Unmarshal(body, &res); err != nil || len(res.UnprocessedItems) > 0 {
		return nil, fmt.Errorf("an invalid or incomplete response: %.500s", body)
	}
	a := &heldRows{columns: len(s.columns)}
	switch s.request {
	case putIfAbsent, setIfEqual: // a condition that fails is an error
		a.values = applied
	case getCount:
		a.values = bigints(res.Count)
	case getPages:
		c.pageState = res.LastEvaluatedKey
	}
	if res.Item != nil {
		res.Items = []item{res.Item}
	}
	for _, it := range append(res.Items, res.Responses[s.table.name]...) {
		for _, column := range s.columns {
			if column.Name == "v" {
				a.values = append(a.values, []byte(it["v"].S))
			} else {
				a.values = append(a.values, parseBigint(it[column.Name].N))
			}
		}
	}
	return a, nil
}
