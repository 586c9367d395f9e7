// Package suite uses the AWS SDK for Go. TestClients in node/harness/e2e builds it, runs it and reads its output. It is
// a module of its own, so that nodedb does not depend on that client. Start reading at TestMain.
package suite

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
)

type item = map[string]types.AttributeValue

var table = aws.String("things")

func key(id int) item { return item{"id": &types.AttributeValueMemberN{Value: fmt.Sprint(id)}} }

func TestMain(*testing.M) {
	db := dynamodb.New(dynamodb.Options{
		BaseEndpoint: aws.String("http://" + os.Args[1] + ":18000"), Region: "us-east-1", EnableAcceptEncodingGzip: true,
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: "test", SecretAccessKey: "test"}, nil
		}),
	})
	for i, check := range []func(context.Context, *dynamodb.Client) error{create, items, transactions} {
		fmt.Println("check", []string{"create", "items", "transactions"}[i])
		if err := check(context.Background(), db); err != nil {
			fmt.Println("fail", err)
		} else {
			fmt.Println("ok")
		}
	}
	fmt.Println("end")
}

func create(ctx context.Context, db *dynamodb.Client) error {
	_, err := db.CreateTable(ctx, &dynamodb.CreateTableInput{
		TableName: table, BillingMode: types.BillingModePayPerRequest,
		KeySchema:            []types.KeySchemaElement{{AttributeName: aws.String("id"), KeyType: types.KeyTypeHash}},
		AttributeDefinitions: []types.AttributeDefinition{{AttributeName: aws.String("id"), AttributeType: types.ScalarAttributeTypeN}},
	})
	if err != nil {
		return err
	}
	return dynamodb.NewTableExistsWaiter(db).Wait(ctx, &dynamodb.DescribeTableInput{TableName: table}, time.Minute)
}

// items are large enough for their responses to be compressed. The SDK verifies each response's checksum.
func items(ctx context.Context, db *dynamodb.Client) error {
	written := map[string]item{}
	for id := range 10 {
		one := key(id)
		one["raw"] = &types.AttributeValueMemberBS{Value: [][]byte{make([]byte, 5000)}}
		if _, err := db.PutItem(ctx, &dynamodb.PutItemInput{TableName: table, Item: one}); err != nil {
			return err
		}
		written[fmt.Sprint(one["id"])] = one
	}
	read := map[string]item{}
	pages := dynamodb.NewScanPaginator(db, &dynamodb.ScanInput{TableName: table, Limit: aws.Int32(3), ConsistentRead: aws.Bool(true)})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return err
		}
		for _, one := range page.Items {
			read[fmt.Sprint(one["id"])] = one
		}
	}
	if !reflect.DeepEqual(read, written) {
		return fmt.Errorf("the scan's %d items are not those that were written", len(read))
	}
	return nil
}

func transactions(ctx context.Context, db *dynamodb.Client) error {
	request := &dynamodb.TransactWriteItemsInput{TransactItems: []types.TransactWriteItem{
		{Delete: &types.Delete{TableName: table, Key: key(1)}},
		{Put: &types.Put{TableName: table, Item: key(99), ConditionExpression: aws.String("attribute_not_exists(id)")}},
	}}
	if _, err := db.TransactWriteItems(ctx, request); err != nil {
		return err
	}
	request.ClientRequestToken = aws.String("another")
	_, err := db.TransactWriteItems(ctx, request)
	var canceled *types.TransactionCanceledException
	if !errors.As(err, &canceled) || *canceled.CancellationReasons[1].Code != "ConditionalCheckFailed" || canceled.ErrorMessage() == "" {
		return fmt.Errorf("the second transaction ended with %v", err)
	}
	return nil
}
