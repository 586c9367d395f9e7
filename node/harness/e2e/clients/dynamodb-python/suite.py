"""Uses boto3, the AWS CLI and PynamoDB. TestClients in node/harness/e2e runs it and reads its output."""
import datetime
import json
import os
import subprocess
import sys
from decimal import Decimal
from typing import Any

import boto3
from boto3.dynamodb.conditions import Attr, Key
from checks import do, equal, eventually, run
from pynamodb import attributes, exceptions, indexes, models
from pynamodb.connection import Connection
from pynamodb.transactions import TransactWrite

URL = f"http://{sys.argv[1]}:18000"
DB = boto3.resource("dynamodb", endpoint_url=URL)


def boto3_items() -> None:
    table = DB.create_table(
        TableName="orders",
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "who", "KeyType": "HASH"}, {"AttributeName": "n", "KeyType": "RANGE"}],
        AttributeDefinitions=[{"AttributeName": "who", "AttributeType": "S"}, {"AttributeName": "n", "AttributeType": "N"}],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
    )
    table.wait_until_exists()
    item = {"who": "é", "n": 0, "total": Decimal("1." + "1" * 37), "raw": b"\0\xff", "tags": {"a", "b"}, "m": {"l": [None, True]}}
    table.put_item(Item=item, ConditionExpression=Attr("who").not_exists())
    equal(table.get_item(Key={"who": "é", "n": 0}, ConsistentRead=True)["Item"], item)
    with table.batch_writer() as batch:
        for n in range(1, 60):
            batch.put_item({"who": "é", "n": n})
    found = table.query(KeyConditionExpression=Key("who").eq("é") & Key("n").between(7, 9), ScanIndexForward=False, ConsistentRead=True)
    equal([i["n"] for i in found["Items"]], [9, 8, 7])
    pages = DB.meta.client.get_paginator("scan").paginate(TableName="orders", ConsistentRead=True, PaginationConfig={"PageSize": 7})
    equal(sum(page["Count"] for page in pages), 60)


def boto3_stream_with_a_node_down() -> None:
    table = DB.Table("orders")
    do("kill 3")
    table.delete_item(Key={"who": "é", "n": 1})
    streams = boto3.client("dynamodbstreams", endpoint_url=URL)
    arn = table.latest_stream_arn
    iterators = [
        streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")["ShardIterator"]
        for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]
    ]
    events: list[str] = []

    def read() -> bool:
        for i, iterator in enumerate(iterators):
            page = streams.get_records(ShardIterator=iterator)
            events.extend(record["eventName"] for record in page["Records"])
            iterators[i] = page["NextShardIterator"]
        return "REMOVE" in events

    eventually(read, "the record of the deletion")
    equal(events, ["INSERT"] * 60 + ["REMOVE"])
    do("start 3")


def aws(*args: str) -> Any:
    program = os.path.join(os.path.dirname(sys.executable), "aws")
    out = subprocess.run([program, "dynamodb", *args, "--endpoint-url", URL, "--output", "json"], check=True, stdout=subprocess.PIPE).stdout
    return json.loads(out or "null")


def aws_cli() -> None:
    aws("create-table", "--table-name", "my-notes", "--provisioned-throughput", "ReadCapacityUnits=5,WriteCapacityUnits=5",
        "--key-schema", "AttributeName=id,KeyType=HASH", "--attribute-definitions", "AttributeName=id,AttributeType=N")
    aws("put-item", "--table-name", "my-notes", "--item", '{"id": {"N": "1.0"}}')
    equal(aws("scan", "--table-name", "my-notes", "--consistent-read")["Items"], [{"id": {"N": "1"}}])
    equal(aws("list-tables", "--page-size", "1")["TableNames"], ["my-notes", "orders"])
    aws("delete-table", "--table-name", "my-notes")
    aws("wait", "table-not-exists", "--table-name", "my-notes")


class ByCity(indexes.GlobalSecondaryIndex):
    class Meta:
        projection = indexes.AllProjection()

    city = attributes.UnicodeAttribute(hash_key=True)
    balance = attributes.NumberAttribute(range_key=True)


class Account(models.Model):
    class Meta:
        table_name = "accounts"
        host = URL
        billing_mode = "PAY_PER_REQUEST"

    name = attributes.UnicodeAttribute(hash_key=True)
    city = attributes.UnicodeAttribute()
    balance = attributes.NumberAttribute()
    version = attributes.VersionAttribute()
    until = attributes.TTLAttribute(null=True)
    by_city = ByCity()


def pynamodb_models() -> None:
    Account.create_table(wait=True)
    ann, bob = Account("ann", city="Oslo", balance=100), Account("bob", city="Oslo", balance=0)
    ann.save()
    bob.save()
    stale = Account.get("ann", consistent_read=True)
    with TransactWrite(connection=Connection(host=URL)) as transaction:
        transaction.update(ann, actions=[Account.balance.add(-30)], condition=Account.balance >= 30)
        transaction.update(bob, actions=[Account.balance.add(30)])
    try:
        stale.save()
        raise AssertionError("a stale version was saved")
    except exceptions.PutError as refusal:
        equal(refusal.cause_response_code, "ConditionalCheckFailedException")
    equal([(a.name, a.balance) for a in Account.by_city.query("Oslo", page_size=1)], [("bob", 30), ("ann", 70)])
    Account("cy", city="Rome", balance=0, until=datetime.timedelta(seconds=1)).save()
    eventually(lambda: Account.by_city.count("Rome") == 0, "the expiry of an item")
    equal(sorted(a.name for a in Account.batch_get(["ann", "bob", "cy"], consistent_read=True)), ["ann", "bob"])


run([boto3_items, boto3_stream_with_a_node_down, aws_cli, pynamodb_models])
