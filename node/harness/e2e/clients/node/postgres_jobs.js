'use strict';
// The ways of node-postgres to write and read, for TestDriverValues.
const { createHash } = require('node:crypto');
const { pipeline } = require('node:stream/promises');
const { Client, Query, types } = require('pg');
const copyStreams = require('pg-copy-streams');
const Cursor = require('pg-cursor');

const { serve, inTurn } = require('./jobs');

// JavaScript's Date has no microseconds, so these stay text.
for (const name of ['DATE', 'TIMESTAMP', 'TIMESTAMPTZ', 'INTERVAL']) types.setTypeParser(types.builtins[name], String);

const parse = {
  int: Number, int2: Number, int4: Number, float4: Number, float8: Number, json: JSON.parse, jsonb: JSON.parse,
  bool: (s) => s === 'true', bytea: (s) => Buffer.from(s, 'hex'),
};
const show = { json: JSON.stringify, jsonb: JSON.stringify, bytea: (v) => v.toString('hex') };

function convert(table, t, v) {
  if (v === null) return null;
  return t.of ? v.map((element) => convert(table, t.of[0], element)) : (table[t.kind] ?? String)(v);
}

let client, pipelined;

async function connect({ host, port }) {
  const options = { host, port, user: 'ann', database: 'store' };
  client = new Client(options);
  pipelined = new Client({ ...options, pipeline: true });
  await Promise.all([client.connect(), pipelined.connect()]);
}

const insert = (job) => `${job.statement}(${job.columns.map((_, i) => `$${i + 1}`)})`;
const select = (job) => job.statement.replace('?', () => '$1');
const prepared = (text, values) => ({ name: createHash('sha1').update(text).digest('hex'), text, values });

async function* byCursor(job) {
  const cursor = client.query(new Cursor(select(job), [job.run]));
  for (let rows; (rows = await cursor.read(job.pageSize)).length > 0;) yield* rows;
  await cursor.close();
}

serve({
  connect,
  toDriver: (t, v) => convert(parse, t, v),
  fromDriver: (t, v) => convert(show, t, v),
  write: {
    query: (job, rows) => inTurn(rows, (row) => client.query(insert(job), row)),
    prepared: (job, rows) => inTurn(rows, (row) => client.query(prepared(insert(job), row))),
    pipeline: (job, rows) => Promise.all(rows.map((row) => pipelined.query(insert(job), row))),
    'COPY text': (job) => pipeline(job.texts, client.query(copyStreams.from(`COPY ${job.table} FROM STDIN`))),
  },
  read: {
    prepared: async (job) => (await client.query(prepared(select(job), [job.run]))).rows,
    cursor: byCursor,
    'portal rows': async (job) => {
      const rows = [];
      const query = client.query(new Query({ text: select(job), values: [job.run], rows: job.pageSize }));
      await new Promise((resolve, reject) => query.on('row', (row) => rows.push(row)).on('end', resolve).on('error', reject));
      return rows;
    },
  },
});
