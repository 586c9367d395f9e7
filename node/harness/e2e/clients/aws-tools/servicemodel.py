"""Compares the DynamoDB port with AWS's service models, as botocore has them.

A member of a request counts as read if the node refuses a value of another JSON type in its place. A member of a response
must fit the model, and appear in one of the responses below. The manual has to name all other members.
"""
import json
import re
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

import botocore.session
from botocore.model import OperationModel, Shape
from checks import equal, eventually

JSON_TYPES: dict[str, Any] = {
    "string": str, "blob": str, "integer": int, "long": int, "double": (int, float), "timestamp": (int, float), "boolean": bool,
    "list": list, "map": dict, "structure": dict,
}
OPERATIONS: dict[str, OperationModel] = {
    name: model.operation_model(name)
    for model in map(botocore.session.get_session().get_service_model, ("dynamodb", "dynamodbstreams"))
    for name in model.operation_names
}


class Node:
    def __init__(self, url: str) -> None:
        self.url = url
        self.seen: set[str] = set()  # SHAPE.MEMBER of the responses

    def send(self, operation: str, request: object) -> tuple[str, Any]:
        """Returns the name of the error or "", and the response."""
        target = {"X-Amz-Target": f"{OPERATIONS[operation].metadata['targetPrefix']}.{operation}"}
        try:
            with urllib.request.urlopen(urllib.request.Request(self.url, json.dumps(request).encode(), target)) as response:
                return "", json.loads(response.read() or "{}")
        except urllib.error.HTTPError as refusal:
            body = json.load(refusal)
            return body["__type"].split("#")[-1], body

    def __call__(self, operation: str, **request: object) -> Any:
        error, response = self.send(operation, request)
        equal(error, "", f"{operation}: {response}")
        if shape := OPERATIONS[operation].output_shape:
            self.validate(shape, response)
        return response

    def validate(self, shape: Any, value: Any) -> None:
        equal(isinstance(value, JSON_TYPES[shape.type_name]), True, f"the type of {shape.name} {value!r}")
        if shape.type_name == "structure":
            equal(set(value) - set(shape.members), set(), f"unknown members of {shape.name}")
            equal(set(shape.required_members) - set(value), set(), f"missing members of {shape.name}")
            for name, member in value.items():
                self.seen.add(f"{shape.name}.{name}")
                self.validate(shape.members[name], member)
        elif shape.type_name in ("list", "map"):
            for element in value if shape.type_name == "list" else value.values():
                self.validate(shape.member if shape.type_name == "list" else shape.value, element)
        elif getattr(shape, "enum", None):
            equal(value in shape.enum, True, f"{value!r} as a {shape.name}")


def members(shape: Any, listed: set[str], wrap: Any = lambda value: value) -> Iterator[tuple[Shape, str, Any]]:
    """Yields each member that is not inside a listed one: its structure, its name, and what puts a value into its place."""
    if shape is None or shape.name == "AttributeValue":
        return
    if shape.type_name == "list":
        yield from members(shape.member, listed, lambda value: wrap([value]))
    elif shape.type_name == "map":
        yield from members(shape.value, listed, lambda value: wrap({"name": value}))
    elif shape.type_name == "structure":
        for name, member in shape.members.items():
            def put(value: object, name: str = name) -> object:
                return wrap({name: value})

            yield shape, name, put
            if name not in listed:
                yield from members(member, listed, put)


def key(*names: str) -> list[dict[str, str]]:
    return [{"AttributeName": name, "KeyType": kind} for name, kind in zip(names, ("HASH", "RANGE"))]


def use_tables(node: Node) -> Any:
    limits = {"OnDemandThroughput": {"MaxReadRequestUnits": 5}, "WarmThroughput": {"WriteUnitsPerSecond": 5000}}
    index = {"Projection": {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["v"]}}
    defined = [{"AttributeName": name, "AttributeType": "S"} for name in "pcgl"]
    for name in ("model-1", "model-2"):
        node("CreateTable", TableName=name, BillingMode="PAY_PER_REQUEST", KeySchema=key("p", "c"), AttributeDefinitions=defined,
             GlobalSecondaryIndexes=[{"IndexName": "global", "KeySchema": key("g"), **index, **limits}], TableClass="STANDARD",
             LocalSecondaryIndexes=[{"IndexName": "local", "KeySchema": key("p", "l"), **index}], Tags=[{"Key": "a", "Value": "b"}],
             StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}, **limits)
    changed = {"OnDemandThroughput": {"MaxReadRequestUnits": -1, "MaxWriteRequestUnits": 7}}
    node("UpdateTable", TableName="model-1", GlobalSecondaryIndexUpdates=[{"Update": {"IndexName": "global", **changed}}], **changed)
    table = node("DescribeTable", TableName="model-1")["Table"]
    for described in (table, table["GlobalSecondaryIndexes"][0]):
        equal(described["OnDemandThroughput"], changed["OnDemandThroughput"])
        equal(described["WarmThroughput"], {"ReadUnitsPerSecond": 12000, "WriteUnitsPerSecond": 5000, "Status": "ACTIVE"})
    node("UpdateTimeToLive", TableName="model-1", TimeToLiveSpecification={"Enabled": True, "AttributeName": "until"})
    for operation in ("DescribeTimeToLive", "DescribeContinuousBackups"):
        node(operation, TableName="model-1")
    node("ListTables", Limit=1)
    node("ListStreams", Limit=1)
    node("ListTagsOfResource", ResourceArn=table["TableArn"])
    node("DescribeEndpoints")
    node("DeleteTable", TableName="model-2")
    return table


def use_items(node: Node, now: float) -> None:
    at, capacity = {"p": {"S": "a"}, "c": {"S": "b"}}, {"ReturnConsumedCapacity": "INDEXES"}
    item, table = at | {"g": {"S": "g"}, "l": {"S": "l"}}, {"TableName": "model-1"}
    node("BatchWriteItem", RequestItems={"model-1": [{"PutRequest": {"Item": item | {"c": {"S": c}}}} for c in "bcd"]}, **capacity)
    node("PutItem", **table, Item=item | {"v": {"N": "1"}}, ReturnValues="ALL_OLD", **capacity)
    node("UpdateItem", **table, Key=at, UpdateExpression="REMOVE v", ReturnValues="ALL_NEW", **capacity)
    node("GetItem", **table, Key=at, ConsistentRead=True, **capacity)
    node("BatchGetItem", RequestItems={"model-1": {"Keys": [at], "ConsistentRead": True}}, **capacity)
    node("TransactGetItems", TransactItems=[{"Get": {**table, "Key": at}}], **capacity)
    node("Query", **table, KeyConditionExpression="p = :p", ExpressionAttributeValues={":p": at["p"]}, Limit=1, ConsistentRead=True, **capacity)
    node("Scan", **table, Limit=1, ConsistentRead=True, **capacity)
    node("DeleteItem", **table, Key=at, ReturnValues="ALL_OLD", **capacity)
    node("TransactWriteItems", TransactItems=[{"Put": {**table, "Item": item | {"until": {"N": str(int(now))}}}}], **capacity)


def use_stream(node: Node, arn: str) -> None:
    node("DescribeStream", StreamArn=arn, Limit=1)
    shards = node("DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]

    def records(**start: object) -> list[Any]:
        iterators = [node("GetShardIterator", StreamArn=arn, ShardId=s["ShardId"], **start)["ShardIterator"] for s in shards]
        return [record for iterator in iterators for record in node("GetRecords", ShardIterator=iterator)["Records"]]

    eventually(lambda: any("userIdentity" in record for record in records(ShardIteratorType="TRIM_HORIZON")), "the record of an expiry")
    everything = records(ShardIteratorType="AT_TIMESTAMP", Timestamp=0)
    equal(everything, records(ShardIteratorType="TRIM_HORIZON"))
    last = everything[-1]["dynamodb"]["ApproximateCreationDateTime"]
    equal(records(ShardIteratorType="AT_TIMESTAMP", Timestamp=last), [r for r in everything if r["dynamodb"]["ApproximateCreationDateTime"] >= last])
    equal(records(ShardIteratorType="AT_TIMESTAMP", Timestamp=last + 1), [])
    node("UpdateTable", TableName="model-1", StreamSpecification={"StreamEnabled": False})
    node("DescribeStream", StreamArn=arn)


def check(url: str, manual: str) -> str:
    node = Node(url)
    section = manual.split("## Members without effect")[1].split("\n## ")[0]
    listed = set(re.findall(r"`(\w+)`", "".join(line.split("|")[1] for line in section.splitlines() if line.startswith("|"))))
    table = use_tables(node)
    use_items(node, table["CreationDateTime"])
    use_stream(node, table["LatestStreamArn"])
    node("DeleteTable", TableName="model-1")

    unlisted, known, count = set(), set(), 0
    for name, operation in OPERATIONS.items():
        if node.send(name, {})[0] == "UnknownOperationException":
            continue
        for shape, member, put in members(operation.input_shape, listed):
            wrong = True if shape.members[member].type_name != "boolean" else "text"
            count, known = count + 1, known | {member}
            if member not in listed and node.send(name, put(wrong))[0] != "SerializationException":
                unlisted.add(f"{name} ignores {member}")
        for shape, member, _ in members(operation.output_shape, listed):
            count, known = count + 1, known | {member}
            unprocessed = shape.name in ("KeysAndAttributes", "WriteRequest", "PutRequest", "DeleteRequest")  # the request's own
            if member not in listed and f"{shape.name}.{member}" not in node.seen and not unprocessed:
                unlisted.add(f"{shape.name} lacks {member}")
    equal(sorted(unlisted), [], "members that the manual does not list")
    equal(sorted(listed - known), [], "members of the manual that the model lacks")
    return f"{count} members of requests and responses; the manual lists {len(listed)} names"
