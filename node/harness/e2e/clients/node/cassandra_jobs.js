'use strict';
// The ways of cassandra-driver to write and read, for TestDriverValues.
const { Client, concurrent, policies, types } = require('cassandra-driver');

const { serve, inTurn } = require('./jobs');

const { BigDecimal, Duration, InetAddress, Integer, LocalDate, LocalTime, Long, TimeUuid, Tuple, Uuid, Vector } = types;
const BATCH = 16; // rows

const parse = {
  tinyint: Number, smallint: Number, int: Number, float: Number, double: Number,
  bigint: (s) => Long.fromString(s), varint: (s) => Integer.fromString(s), decimal: BigDecimal.fromString,
  boolean: (s) => s === 'true', blob: (s) => Buffer.from(s, 'hex'),
  uuid: Uuid.fromString, timeuuid: TimeUuid.fromString, inet: InetAddress.fromString,
  date: (s) => new LocalDate(Number(s)), time: (s) => new LocalTime(Long.fromString(s)), timestamp: (s) => new Date(Number(s)),
  duration: (s) => new Duration(...s.split(' ', 2).map(Number), Long.fromString(s.split(' ')[2])),
};
const show = {
  blob: (v) => v.toString('hex'), date: (v) => v.toBuffer().readUInt32BE() - 2 ** 31, time: (v) => v.getTotalNanoseconds(),
  timestamp: (v) => v.getTime(), duration: (v) => `${v.months} ${v.days} ${v.nanoseconds}`,
};
const parts = (convert, t, values) => Array.from(values, (v, i) => convert(t.of[i % t.of.length], v));

function toDriver(t, v) {
  if (v === null) return null;
  if (!t.of) return (parse[t.kind] ?? String)(v);
  if (t.kind === 'map') return new Map(v.map((pair) => parts(toDriver, t, pair)));
  const values = parts(toDriver, t, v);
  if (t.kind === 'udt') return Object.fromEntries(t.fields.map((field, i) => [field, values[i]]));
  if (t.kind === 'vector') return new Vector(values, t.of[0].kind);
  return t.kind === 'tuple' ? Tuple.fromArray(values) : values;
}

function fromDriver(t, v) {
  if (v === null) return null;
  if (!t.of) return String((show[t.kind] ?? String)(v));
  if (t.kind === 'map') return Array.from(v, (pair) => parts(fromDriver, t, pair));
  return parts(fromDriver, t, t.fields?.map((field) => v[field]) ?? v.elements ?? v);
}

let client;

async function connect({ host, port, protocol }) {
  await client?.shutdown();
  const { AllowListPolicy, RoundRobinPolicy } = policies.loadBalancing;
  client = new Client({
    contactPoints: [host], keyspace: 'shop', protocolOptions: { port, maxVersion: protocol }, encoding: { map: Map },
    policies: { loadBalancing: new AllowListPolicy(new RoundRobinPolicy(), [`${host}:${port}`]) }, isMetadataSyncEnabled: false,
    queryOptions: { prepare: true, consistency: types.consistencies.quorum },
    socketOptions: { readTimeout: 60_000, connectTimeout: 60_000 },
  });
  await client.connect();
}

const insert = (job) => `${job.statement}(${job.columns.map(() => '?')})`;
const select = (job, options) => client.execute(job.statement, [job.run], { fetchSize: job.pageSize, ...options });

const inBatches = (logged) => async (job, rows) => {
  for (let i = 0; i < rows.length; i += BATCH) {
    await client.batch(rows.slice(i, i + BATCH).map((params) => ({ query: insert(job), params })), { logged });
  }
};

async function* byPageState(job) {
  let pageState;
  do {
    const page = await select(job, { pageState });
    yield* page.rows;
    pageState = page.pageState;
  } while (pageState);
}

serve({
  connect, toDriver, fromDriver,
  write: {
    prepared: (job, rows) => inTurn(rows, (row) => client.execute(insert(job), row)),
    literals: (job) => inTurn(job.texts, (text) => client.execute(text, [], { prepare: false })),
    'logged batch': inBatches(true),
    'unlogged batch': inBatches(false),
    concurrent: (job, rows) => concurrent.executeConcurrent(client, insert(job), rows),
  },
  read: {
    'for await': select,
    'page state': byPageState,
    stream: (job) => client.stream(job.statement, [job.run], { fetchSize: job.pageSize, autoPage: true }),
    unprepared: (job) => select(job, { prepare: false }),
  },
  first: { first: async (job) => [(await select(job)).first()].filter(Boolean) },
});
