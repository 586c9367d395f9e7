'use strict';
// Uses the AWS SDK for JavaScript. TestClients in node/harness/e2e runs it and reads its output.
const assert = require('node:assert/strict');
const { CreateTableCommand, DynamoDBClient, waitUntilTableExists } = require('@aws-sdk/client-dynamodb');
const { DynamoDBDocument, paginateScan } = require('@aws-sdk/lib-dynamodb');
const { run } = require('checks');

const client = new DynamoDBClient({ endpoint: `http://${process.argv[2]}:18000` });
const db = DynamoDBDocument.from(client);
const TableName = 'things';

/** @returns {Promise<void>} */
async function documents() {
  await client.send(new CreateTableCommand({
    TableName,
    BillingMode: 'PAY_PER_REQUEST',
    KeySchema: [{ AttributeName: 'id', KeyType: 'HASH' }],
    AttributeDefinitions: [{ AttributeName: 'id', AttributeType: 'N' }],
  }));
  await waitUntilTableExists({ client, maxWaitTime: 30 }, { TableName });
  const Item = { id: 0, big: 10n ** 37n + 1n, raw: new Uint8Array([0, 255]), tags: new Set(['a', 'é']), m: { l: [null, true] } };
  await db.put({ TableName, Item });
  assert.deepEqual((await db.get({ TableName, Key: { id: 0 }, ConsistentRead: true })).Item, Item);
  await db.batchWrite({ RequestItems: { things: Array.from({ length: 25 }, (_, i) => ({ PutRequest: { Item: { id: i + 1 } } })) } });
  let count = 0;
  for await (const page of paginateScan({ client: db, pageSize: 4 }, { TableName, ConsistentRead: true })) count += page.Count;
  assert.equal(count, 26);
}

/** @returns {Promise<void>} */
async function errors() {
  const put = { TableName, Item: { id: 1 }, ConditionExpression: 'attribute_not_exists(id)' };
  await assert.rejects(db.put(put), { name: 'ConditionalCheckFailedException', message: 'The conditional request failed' });
  await assert.rejects(db.transactWrite({ TransactItems: [{ Delete: { TableName, Key: { id: 2 } } }, { Put: put }] }), (e) => {
    assert.deepEqual(e.CancellationReasons.map((reason) => reason.Code), ['None', 'ConditionalCheckFailed']);
    return e.name === 'TransactionCanceledException';
  });
  await assert.rejects(db.scan({ TableName: 'missing' }), { name: 'ResourceNotFoundException' });
}

run([documents, errors]).then(() => process.exit(0));
