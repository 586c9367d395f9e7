package integration

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/nodedb/nodedb/vnodes/base/testscale"
)

// typed is an item whose values are strings and numbers.
type typed map[string]map[string]string

func (item typed) number(name string) int {
	n, _ := strconv.Atoi(item[name]["N"]) // 0 if it is missing
	return n
}

// pages returns all items of a Query or a Scan, whose request lacks its closing brace.
func (s *server) pages(operation, request string) (items []typed) {
	for after := json.RawMessage("null"); after != nil; {
		var page struct {
			Items            []typed
			LastEvaluatedKey json.RawMessage
		}
		s.do(&page, operation, `%s,"ExclusiveStartKey":%s}`, request, after)
		items, after = append(items, page.Items...), page.LastEvaluatedKey
	}
	return items
}

// TestQueriesAndScansMatchAModel writes random items, and reads them in small pages by the table's key, by a local index,
// and by a global index that is added halfway.
func TestQueriesAndScansMatchAModel(t *testing.T) {
	s, random := startDynamoDB(t), rand.New(rand.NewPCG(51, 1))
	const index = `{"IndexName":%q,"Projection":{"ProjectionType":"ALL"},` +
		`"KeySchema":[{"AttributeName":%q,"KeyType":"HASH"},{"AttributeName":"x","KeyType":"RANGE"}]}`
	const defined = `"AttributeDefinitions":[{"AttributeName":%q,"AttributeType":"N"},{"AttributeName":"x","AttributeType":"N"}%s]`
	s.create("things", "N", "N", fmt.Sprintf(`,"LocalSecondaryIndexes":[`+index+`],`+defined, "local", "p", "p",
		`,{"AttributeName":"c","AttributeType":"N"}`))
	model := map[[2]int]typed{}
	number := func(n int) map[string]string { return map[string]string{"N": strconv.Itoa(n)} }
	for i := range 400 {
		if i == 200 {
			s.do(nil, "UpdateTable", `{"TableName":"things","GlobalSecondaryIndexUpdates":[{"Create":`+index+`}],`+defined+`}`, "global", "g", "g", "")
		}
		key := [2]int{random.IntN(3), random.IntN(30) - 15}
		item := typed{"p": number(key[0]), "c": number(key[1])}
		if random.IntN(5) == 0 {
			text, _ := json.Marshal(item) // strings
			s.do(nil, "DeleteItem", `{"TableName":"things","Key":%s}`, text)
			delete(model, key)
			continue
		}
		for _, name := range []string{"g", "x"}[random.IntN(2):][:random.IntN(2)] {
			item[name] = number(0)
		}
		if random.IntN(4) > 0 {
			item["g"], item["x"] = number(random.IntN(3)), number(random.IntN(20)-10)
		}
		text, _ := json.Marshal(item) // strings
		s.do(nil, "PutItem", `{"TableName":"things","Item":%s}`, text)
		model[key] = item
	}
	for building := true; building && !t.Failed(); {
		var described struct {
			Table struct{ GlobalSecondaryIndexes [1]struct{ Backfilling bool } }
		}
		s.do(&described, "DescribeTable", `{"TableName":"things"}`)
		building = described.Table.GlobalSecondaryIndexes[0].Backfilling
	}
	for _, order := range [][3]string{{"null", "p", "c"}, {`"local"`, "p", "x"}, {`"global"`, "g", "x"}} {
		var all []typed
		for _, item := range model {
			if item[order[1]] != nil && item[order[2]] != nil {
				all = append(all, item)
			}
		}
		slices.SortFunc(all, byAttributes(order[2], "p", "c"))
		checkScans(s, order[0], all)
		for range 40 {
			checkQuery(s, random, order, all)
		}
	}
}

func byAttributes(names ...string) func(a, b typed) int {
	return func(a, b typed) (order int) {
		for _, name := range names {
			order = cmp.Or(order, a.number(name)-b.number(name))
		}
		return order
	}
}

func checkScans(s *server, index string, all []typed) {
	var got []typed
	for segment := range 3 {
		got = append(got, s.pages("Scan", fmt.Sprintf(`{"TableName":"things","IndexName":%s,"Limit":7,"Segment":%d,"TotalSegments":3`, index, segment))...)
	}
	byKey := byAttributes("p", "c")
	if want := slices.SortedFunc(slices.Values(all), byKey); fmt.Sprint(slices.SortedFunc(slices.Values(got), byKey)) != fmt.Sprint(want) {
		s.t.Errorf("the scan of %s has %v, want %v", index, got, want)
	}
}

func checkQuery(s *server, random *rand.Rand, order [3]string, all []typed) {
	partition, a, forward := random.IntN(3), random.IntN(24)-12, random.IntN(2) == 0
	b, op := a+random.IntN(9), random.IntN(6)
	condition := []string{"= :a", "< :a", "<= :a", "> :a", ">= :a", "BETWEEN :a AND :b"}[op]
	want := slices.DeleteFunc(slices.Clone(all), func(item typed) bool {
		n := item.number(order[2])
		return item.number(order[1]) != partition || ![]bool{n == a, n < a, n <= a, n > a, n >= a, a <= n && n <= b}[op]
	})
	if !forward {
		slices.Reverse(want)
	}
	request := fmt.Sprintf(`{"TableName":"things","IndexName":%s,"Limit":%d,"ScanIndexForward":%t,"KeyConditionExpression":"%s = :p AND %s %s",`+
		`"FilterExpression":":b = :b","ExpressionAttributeValues":{":p":{"N":"%d.0"},":a":{"N":"%d"},":b":{"N":"%d"}}`,
		order[0], 1+random.IntN(6), forward, order[1], order[2], condition, partition, a, b)
	if got := s.pages("Query", request); fmt.Sprint(got) != fmt.Sprint(want) {
		s.t.Errorf("%s: got %v, want %v", request, got, want)
	}
}

// TestRecordsOfOneRoundAreReadInParts reads a batch, whose records share their times, three at a time.
func TestRecordsOfOneRoundAreReadInParts(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "S", "N", `,"StreamSpecification":{"StreamEnabled":true,"StreamViewType":"KEYS_ONLY"}`)
	var puts []string
	for i := range 25 {
		puts = append(puts, fmt.Sprintf(`{"PutRequest":{"Item":{"p":{"S":"a"},"c":{"N":"%d"}}}}`, i))
	}
	s.do(nil, "BatchWriteItem", `{"RequestItems":{"things":[%s]}}`, strings.Join(puts, ","))
	keys, last, records := map[int]bool{}, "", s.records("things")
	for _, text := range records {
		var record struct {
			DynamoDB struct {
				Keys           typed
				SequenceNumber string
			}
		}
		if err := json.Unmarshal(text, &record); err != nil || record.DynamoDB.SequenceNumber <= last {
			t.Errorf("%s follows %s: %v", text, last, err)
		}
		keys[record.DynamoDB.Keys.number("c")], last = true, record.DynamoDB.SequenceNumber
	}
	if len(records) != len(puts) || len(keys) != len(puts) {
		t.Errorf("%d records of %d items", len(records), len(keys))
	}
}

func TestPagesEndAtAMegabyte(t *testing.T) {
	s := startDynamoDB(t)
	s.create("things", "S", "N", "")
	for i := range 9 {
		s.do(nil, "PutItem", `{"TableName":"things","Item":{"p":{"S":"a"},"c":{"N":"%d"},"v":{"S":%q}}}`, i, strings.Repeat("x", 300<<10))
	}
	const filtered = `{"TableName":"things","FilterExpression":"c > :c","ExpressionAttributeValues":{":c":{"N":"6"}},"ProjectionExpression":"c"`
	var page struct{ Count, ScannedCount int }
	if s.do(&page, "Scan", filtered+"}"); page.Count != 0 || page.ScannedCount != 4 {
		t.Errorf("the first page is %+v", page)
	}
	if got := fmt.Sprint(s.pages("Scan", filtered)); got != "[map[c:map[N:7]] map[c:map[N:8]]]" {
		t.Error(got)
	}
}

// TestConcurrentWritesAreSerializable has clients count and transfer at once. No update may be lost, no transaction seen
// in part, and each item's stream records must form one chain of images.
func TestConcurrentWritesAreSerializable(t *testing.T) {
	testscale.Require(t, testscale.CI)
	s := startDynamoDB(t)
	s.create("accounts", "N", "", `,"StreamSpecification":{"StreamEnabled":true,"StreamViewType":"NEW_AND_OLD_IMAGES"}`)
	const add = `{"TableName":"accounts","Key":{"p":{"N":"%d"}},"UpdateExpression":"ADD %s :n","ExpressionAttributeValues":{":n":{"N":"%d"}}}`
	const get = `{"Get":{"TableName":"accounts","Key":{"p":{"N":"%d"}}}}`
	const clients, rounds = 3, 5
	var all sync.WaitGroup
	for client := range clients {
		all.Go(func() {
			for round := range rounds {
				s.do(nil, "UpdateItem", add, 0, "visits", 1)
				for range 2 { // the token makes the second a no-op
					s.do(nil, "TransactWriteItems", `{"ClientRequestToken":"%d.%d","TransactItems":[{"Update":`+add+`},{"Update":`+add+`}]}`,
						client, round, 0, "balance", -1, 1, "balance", 1)
				}
				var read struct{ Responses [2]struct{ Item typed } }
				s.do(&read, "TransactGetItems", `{"TransactItems":[`+get+`,`+get+`]}`, 0, 1)
				if sum := read.Responses[0].Item.number("balance") + read.Responses[1].Item.number("balance"); sum != 0 {
					t.Errorf("the balances add up to %d", sum)
				}
			}
		})
	}
	all.Wait()
	last := map[int]typed{}
	for _, text := range s.records("accounts") {
		var record struct {
			DynamoDB struct{ Keys, OldImage, NewImage typed }
		}
		if err := json.Unmarshal(text, &record); err != nil {
			t.Fatal(err)
		}
		key := record.DynamoDB.Keys.number("p")
		if fmt.Sprint(record.DynamoDB.OldImage) != fmt.Sprint(last[key]) {
			t.Errorf("%s follows %v", text, last[key])
		}
		last[key] = record.DynamoDB.NewImage
	}
	if last[0].number("visits") != clients*rounds || last[1].number("balance") != clients*rounds {
		t.Errorf("the stream ends with %v", last)
	}
}
