package sim

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/nodedb/nodedb/node/harness/sim/model"
)

const dynamoDBPort = 8000

// dynamoDB takes a table of DynamoDB's API through writes, a transaction, a new index, an expiry and its stream, on the
// cluster as the script has left it. Halfway a node restarts, or TRUNCATE is refused, or the table is backed up and
// restored.
func (r *productRun) dynamoDB(s productStep) stepOutcome {
	r.withdrawWish()
	r.settle()
	r.heal()
	via := r.coordinator(s)
	send := func(operation, format string, args ...any) string {
		return r.insistOnDynamoDB(via, operation, `{"TableName":"my-items",`+fmt.Sprintf(format, args...)+"}")
	}
	const index = `{"IndexName":"by-%s","KeySchema":[{"AttributeName":"%[1]s","KeyType":"HASH"}],"Projection":{"ProjectionType":"ALL"}}`
	send("CreateTable", `"BillingMode":"PAY_PER_REQUEST","KeySchema":[{"AttributeName":"id","KeyType":"HASH"}],"GlobalSecondaryIndexes":[`+index+`],`+
		`"AttributeDefinitions":[{"AttributeName":"id","AttributeType":"N"},{"AttributeName":"city","AttributeType":"S"}],`+
		`"StreamSpecification":{"StreamEnabled":true,"StreamViewType":"NEW_AND_OLD_IMAGES"},"Tags":[{"Key":"team","Value":"red"}]`, "city")
	send("UpdateTimeToLive", `"TimeToLiveSpecification":{"AttributeName":"until","Enabled":true}`)
	for id := 1; id <= 6; id++ {
		send("PutItem", `"Item":{"id":{"N":"%d"},"city":{"S":"c%d"},"n":{"N":"0"},"raw":{"BS":["AP8="]}}`, id, id%2)
	}
	send("DeleteItem", `"Key":{"id":{"N":"5"}}`)
	switch s.text("then") {
	case "restart":
		r.reboot(via)
		r.awaitContact()
	case "truncate":
		r.ddl(model.Refuse, "TRUNCATE "+storedItems) // the stream would get no records of it
	case "restore":
		r.restoreItems(via)
	}
	const add = `{"Update":{"TableName":"my-items","Key":{"id":{"N":"%d"}},"UpdateExpression":"ADD n :n","ExpressionAttributeValues":{":n":{"N":"1"}}}}`
	for range 2 {
		send("TransactWriteItems", `"ClientRequestToken":"once","TransactItems":[`+add+`,`+add+`]`, 1, 2)
	}
	send("UpdateTable", `"AttributeDefinitions":[{"AttributeName":"n","AttributeType":"N"}],"GlobalSecondaryIndexUpdates":[{"Create":`+index+`}]`, "n")
	send("PutItem", `"Item":{"id":{"N":"3"},"city":{"S":"c1"},"until":{"N":"%d"}}`, time.Now().Unix())
	r.await("no expiry", retryBound, func() string {
		return strings.TrimPrefix(send("GetItem", `"Key":{"id":{"N":"3"}},"ConsistentRead":true`), "{}")
	})
	const query = `"IndexName":"by-%s","KeyConditionExpression":"%[1]s = :v","ExpressionAttributeValues":{":v":%s}`
	r.wantItems(send("Scan", `"ConsistentRead":true`), "1 2 4 6")
	r.wantItems(send("Query", query, "city", `{"S":"c1"}`), "1")
	r.wantItems(send("Query", query, "n", `{"N":"1"}`), "1 2")
	if tags := send("ListTagsOfResource", `"ResourceArn":"arn:aws:dynamodb:r:1:table/my-items"`); !strings.Contains(tags, `"red"`) {
		r.failf("wrong schema", "my-items has the tags %s", tags)
	}
	r.checkItemStream(via, s.text("then"))
	return r.ddl(model.Accept, "DROP KEYSPACE dynamo")
}

// storedItems is the name of my-items in CQL.
const storedItems = "dynamo.my_items_56879fcf"

// insistOnDynamoDB repeats a request until it succeeds. The script's requests are safe to repeat.
func (r *productRun) insistOnDynamoDB(via int, operation, body string) (answered string) {
	transport := &http.Transport{DialContext: r.w.ports.dial}
	defer transport.CloseIdleConnections()
	passing := regexp.MustCompile(`ThrottlingException|TransactionConflict|backfilling`)
	doneBefore, tries := regexp.MustCompile(`already|no stream to disable`), 0
	r.await("unavailable", retryBound, func() string {
		request, _ := http.NewRequest(http.MethodPost, fmt.Sprint("http://", ip(via), ":", dynamoDBPort), strings.NewReader(body)) // it is well formed
		request.Header.Set("X-Amz-Target", "DynamoDB_20120810."+operation)
		tries++
		response, err := (&http.Client{Transport: transport, Timeout: 2 * time.Minute}).Do(request)
		if err != nil {
			return err.Error()
		}
		text, err := io.ReadAll(response.Body)
		answered = string(text)
		r.w.history.say("DynamoDB via %d: %s %s: %.300s", via, operation, body, answered)
		switch err = errors.Join(err, response.Body.Close()); {
		case err != nil, response.StatusCode >= http.StatusInternalServerError, passing.MatchString(answered):
			return fmt.Sprintf("%s: %s %v", operation, answered, err)
		case response.StatusCode != http.StatusOK && (tries == 1 || !doneBefore.MatchString(answered)):
			r.failf("refused", "%s %s: %s", operation, body, answered)
		}
		return ""
	})
	return answered
}

// wantItems checks the ids of a page's items, and that they have kept their binary sets.
func (r *productRun) wantItems(page, want string) {
	var ids []string
	for _, found := range regexp.MustCompile(`"id":\{"N":"(\d)"\},"raw":\{"BS":\["AP8="\]\}`).FindAllStringSubmatch(page, -1) {
		ids = append(ids, found[1])
	}
	if slices.Sort(ids); strings.Join(ids, " ") != want || !strings.Contains(page, fmt.Sprintf(`"Count":%d,`, len(ids))) {
		r.failf("wrong rows", "my-items gave %s, want the ids %s", page, want)
	}
}

// checkItemStream disables the stream and reads it to its end. A restored table's stream begins with the rows and
// tombstones that the restore wrote.
func (r *productRun) checkItemStream(via int, then string) {
	var answer struct {
		Table                            struct{ LatestStreamArn string }
		StreamDescription                struct{ Shards []struct{ ShardID string } }
		ShardIterator, NextShardIterator string
		Records                          []struct {
			EventName    string
			UserIdentity struct{ Type string }
			DynamoDB     struct {
				Keys, OldImage struct{ ID struct{ N string } }
			}
		}
	}
	ask := func(operation, format string, args ...any) {
		answer.Records, answer.NextShardIterator = nil, ""
		if text := r.insistOnDynamoDB(via, operation, fmt.Sprintf(format, args...)); json.Unmarshal([]byte(text), &answer) != nil {
			r.failf("refused", "%s gave %s", operation, text)
		}
	}
	ask("UpdateTable", `{"TableName":"my-items","StreamSpecification":{"StreamEnabled":false}}`)
	ask("DescribeTable", `{"TableName":"my-items"}`)
	arn, events := answer.Table.LatestStreamArn, map[string]string{}
	ask("DescribeStream", `{"StreamArn":%q}`, arn)
	for _, shard := range answer.StreamDescription.Shards {
		ask("GetShardIterator", `{"StreamArn":%q,"ShardId":%q,"ShardIteratorType":"TRIM_HORIZON"}`, arn, shard.ShardID)
		iterator := answer.ShardIterator
		r.await("unavailable", retryBound, func() string {
			ask("GetRecords", `{"ShardIterator":%q}`, iterator)
			for _, record := range answer.Records {
				events[record.DynamoDB.Keys.ID.N] += record.EventName[:1] + record.DynamoDB.OldImage.ID.N + record.UserIdentity.Type + " "
			}
			iterator = answer.NextShardIterator
			return iterator
		})
	}
	want := map[string]string{"1": "I M1 ", "2": "I M2 ", "3": "I M3 R3Service ", "4": "I ", "5": "I R5 ", "6": "I "}
	if then == "restore" {
		want["5"] = "R "
	}
	if fmt.Sprint(events) != fmt.Sprint(want) {
		r.failf("wrong changes", "the stream of my-items has %v, want %v", events, want)
	}
}

// restoreItems drops my-items, and brings it back from a backup of its own.
func (r *productRun) restoreItems(via int) {
	destination := filepath.Join(r.folder, fmt.Sprint("items-", r.next()))
	_, err := r.command("backup", "--no-encryption", "--host", ip(via), destination, "dynamo")
	r.judge(model.Accept, "the backup of dynamo", err)
	r.ddl(model.Accept, "DROP TABLE "+storedItems)
	_, err = r.command("restore", "--temp-dir", r.folder, "--host", ip(via), destination, storedItems)
	r.judge(model.Accept, "the restore of my-items", err)
	r.awaitContact()
}
