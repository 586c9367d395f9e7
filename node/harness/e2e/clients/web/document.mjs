// Validates the OpenAPI document, calls each of its operations, and validates the requests and responses against it.
import assert from 'node:assert/strict';
import {Validator} from '@seriousme/openapi-schema-validator';
import Ajv from 'ajv/dist/2020.js';
import addFormats from 'ajv-formats';
import {admin, annsPassword, basic, figure, nodes, run} from './cluster.mjs';

const api = await (await fetch(nodes[2] + '/openapi.json', {headers: {Authorization: admin}})).json();
const operations = new Map(Object.entries(api.paths).flatMap(([path, item]) =>
  Object.entries(item).map(([method, op]) => [op.operationId, {parameters: [], ...op, path, method: method.toUpperCase()}])));
const ajv = addFormats(new Ajv({allErrors: true, allowUnionTypes: true, inlineRefs: false, code: {optimize: false}}));
for (const [name, schema] of Object.entries(api.components.schemas)) ajv.addSchema(JSON.parse(local(schema)), name);

// local returns the text of a schema whose references are the names under which Ajv has the components.
function local(schema) {
  return JSON.stringify(schema).replaceAll('#/components/schemas/', '');
}

const validators = new Map();
const mismatches = new Set();

function conform(schema, value, what) {
  const text = local(schema);
  if (!validators.has(text)) validators.set(text, ajv.compile(JSON.parse(text)));
  const valid = validators.get(text);
  if (!valid(value)) mismatches.add(`${what}: ${ajv.errorsText(valid.errors.slice(0, 5))}`);
}

// usual has the values of the required parameters that a call does not set.
const usual = {
  keyspace: 'api', table: 't', name: 'first', host_id: 'unknown', id: 1, file: 'none', kind: 'heap', log: 1, stream: 0,
  key: '1', lost: 9, after: '0', through: '5', to: new URL(nodes[0]).hostname, value: 'true', step: '60',
  query: 'vector(1)', start: '0', end: '60', 'match[]': ['up'],
};

// request builds a request as the document prescribes.
function request(op, {body, type, accept = '*/*', login = admin, ...values}) {
  const headers = {Accept: accept, ...login && {Authorization: login}};
  const search = new URLSearchParams();
  let path = op.path;
  for (const name of Object.keys(values)) assert(op.parameters.some((p) => p.name === name), `${op.path} lacks ${name}`);
  for (const p of op.parameters.filter((p) => p.required || p.name in values)) {
    const value = values[p.name] ?? usual[p.name];
    if (p.name in values) conform(p.schema, value, `${op.operationId}, parameter ${p.name}`);
    if (p.in === 'path') path = path.replace(`{${p.name}}`, encodeURIComponent(value));
    else if (p.in === 'header') headers[p.name] = value;
    else for (const one of p.explode === false ? [value.join()] : [value].flat()) search.append(p.name, one);
  }
  if (body !== undefined || op.requestBody?.required && login === admin) {
    type ??= Object.keys(op.requestBody.content)[0];
    const {schema} = op.requestBody.content[type];
    body ??= Object.fromEntries((schema.required ?? []).map((name) => [name, usual[name]]));
    conform(schema, body, `${op.operationId}, body`);
    body = encode(type, body);
    if (!(body instanceof FormData)) headers['Content-Type'] = type;
  }
  return new Request(`${nodes[2]}${path}?${search}`, {method: op.method, headers, body});
}

function encode(type, body) {
  if (type === 'application/json') return JSON.stringify(body);
  if (type === 'application/x-www-form-urlencoded') return new URLSearchParams(body);
  if (type !== 'multipart/form-data') return body;
  const form = new FormData();
  for (const [name, value] of Object.entries(body)) form.append(name, name === 'file' ? new File([value], 'a.csv') : value);
  return form;
}

const called = new Set();
const succeeded = new Set();

// call returns the response's value, or those of its lines. A status of null accepts any that the document lists.
async function call(id, values = {}, status = 200) {
  const op = operations.get(id);
  const response = await fetch(request(op, values));
  const [text, type] = [await response.text(), response.headers.get('Content-Type')?.split(';')[0]];
  const [what, promised] = [`${id}, ${response.status} ${type}`, op.responses[response.status]];
  assert.equal(response.status, status ?? response.status, `${what}: ${text}`);
  assert(response.status === 204 ? promised : promised?.content[type], `${what} is not in the document`);
  if (!('login' in values)) called.add(id);
  if (response.ok) succeeded.add(id);
  for (const name of response.headers.keys()) {
    const declared = Object.keys(promised.headers ?? {}).some((h) => h.toLowerCase() === name);
    if (!declared && /^(nodedb|idempotent|retry|www)-/.test(name)) mismatches.add(`${what}: header ${name}`);
  }
  if (response.status === 204) return;
  let [schema, all] = [promised.content[type].schema, [text]];
  if (type === 'text/event-stream') [schema, all] = [{$ref: 'ChangeLine'}, text.match(/(?<=^data: ).*/gm)];
  if (type === 'application/x-ndjson') all = text.trimEnd().split('\n');
  if (/json|event-stream/.test(type)) all = all.map((line) => JSON.parse(line));
  for (const value of all) conform(schema, value, what);
  return /ndjson|event-stream/.test(type) ? all : all[0];
}

await run([
  async function validDocument() {
    const validator = new Validator();
    assert.deepEqual(await validator.validate(structuredClone(api)), {valid: true});
    validator.resolveRefs();
    assert.equal(operations.size, Object.values(api.paths).flatMap(Object.keys).length, 'operation IDs are unique');
    for (const name of Object.keys(api.components.schemas)) assert(ajv.getSchema(name), name);
  },
  async function logins() {
    for (const [id, op] of operations) {
      if (op.security.some((way) => Object.keys(way).length === 0)) await call(id, {login: null}, op.responses[204] && 204);
      else await call(id, {login: null}, 401);
      if (op.responses[403].description.includes('superusers')) await call(id, {login: basic('ann', annsPassword)}, 403);
    }
    const login = 'Bearer ' + (await call('token', {for: '1m'})).token;
    for (const id of ['schema', 'token', 'accessKey']) {
      await call(id, {login}, operations.get(id).security.some((way) => way.token) ? 200 : 403);
    }
    await call('revokeAccessKey', {id: (await call('accessKey', {new: true})).access_key_id});
  },
  async function statements() {
    const table = '(k int, c bigint, s set<int>, PRIMARY KEY (k, c))';
    for (const cql of [
      'CREATE KEYSPACE api', `CREATE TABLE api.t ${table} WITH cdc = true`, 'CREATE TYPE api.point (x int)',
      `CREATE TABLE api.whole ${table} WITH cdc = {'enabled': true, 'whole_rows': true}`, 'CREATE DATABASE inside',
      'CREATE TABLE api.o (k bigint PRIMARY KEY) WITH ordered = true', 'TRUNCATE api.t',
      'INSERT INTO api.t (k, c, s) VALUES (1, 1, {1}) USING TTL 900', 'DELETE FROM api.t WHERE k = 1 AND c > 5',
      'INSERT INTO api.whole (k, c) VALUES (1, 1)', 'DELETE FROM api.whole WHERE k = 1',
    ]) await call('query', {body: {cql}});
    const body = {statements: [{cql: 'INSERT INTO api.t (k, c) VALUES (?, ?)', params: [2, '9007199254740993']}]};
    await call('batch', {body, 'Idempotency-Key': 'once'});
    await call('batch', {body, 'Idempotency-Key': 'once'});
    await call('batch', {body: {...body, type: 'unlogged'}, 'Idempotency-Key': 'once'}, 422);
    await call('batch', {body: {database: 'inside', statements: [{cql: 'SELECT 1'}, {cql: 'SELECT now()'}]}});
    const select = {cql: 'SELECT * FROM api.t', page_size: 1, page_state: null, bigints_as_strings: true};
    for (const accept of ['application/json', 'application/x-ndjson', 'text/csv']) await call('query', {body: select, accept});
    await call('query', {body: select, accept: 'image/png'}, 406);
    await call('query', {body: {cql: 'CREATE KEYSPACE api'}}, 409);
    await call('query', {body: {cql: 'SELEC'}}, 400);
  },
  async function uploads() {
    await call('load', {body: '3,1\n3,x\n', header: 'none', columns: ['k', 'c'], 'max-rejects': 5});
    await call('load', {table: 'made', type: 'multipart/form-data', body: {file: 'a,b\n1,2\n', create: true, key: ['a']}});
    await call('influx-query', {body: {q: 'CREATE DATABASE points'}});
    await call('influx-write', {db: 'points', precision: 's', body: 'cpu v=1'}, 204);
    await call('influx-write-v2', {bucket: 'points', body: 'cpu v=2'}, 204);
    await call('influx-write', {db: 'points', body: 'cpu'}, 400);
    await call('promWrite', {body: '\0', 'Content-Encoding': 'snappy'}, 204);
    await call('promWrite', {body: 'not Snappy'}, 400);
    await call('promQuery');
    await call('promQuery', {query: '('}, 400);
  },
  async function changes() {
    const log = {table: 'api.t', from: 'earliest', to: 'now', progress: true};
    const lines = (await Promise.all([
      log, {...log, accept: 'text/event-stream'}, {...log, from: 'snapshot'}, {...log, stream: [0, 1]},
      {...log, table: 'api.whole', encoding: 'debezium'}, {...log, table: 'api.whole', encoding: 'flink'},
    ].map((values) => call('changes', values)))).flat();
    const kinds = new Set(lines.map((line) => line.op ?? Object.keys(line)[0]));
    assert.deepEqual([...kinds].sort(), ['c', 'd', 'progress', 'r', 'resolved', 'schema', 't']);
    await call('changes', {table: 'api.t', to: 'now', 'Last-Event-ID': lines.find((line) => line.op).position});
    const deletion = lines.find((line) => line.op === 'd' && line.source.table === 'whole');
    await call('undo-changes', {table: 'api.whole', limit: 5});
    await call('undo', {table: 'api.whole', body: {changes: [deletion.source.txId]}});
  },
  async function administration() {
    const {files} = await call('takeSnapshot', {table: ['api.t', 'api.o']});
    await call('snapshotFile', {file: files[0].name});
    await call('snapshots');
    await call('renewSnapshot');
    await call('cutSnapshot', {step: 'begin', table: ['api.t']});
    await call('clearSnapshot');
    const {logs: [log]} = await call('logHeads', {table: ['api.t'], sequences: true});
    await call('logBatches', {log: log.storage, stream: 0, after: log.heads[0]});
    const {ranges: [range]} = await call('replicaRanges');
    await call('replicaRows', {body: {storage: 0, range}}, 400);
    await call('splitSpans', {table: 'o', body: {at: ['42']}});
    await call('rowCounts', {table: ['api.t', 'api.none']});
    await call('changeSetting', {name: 'auto_snapshot'});
    await call('hot', {for: '10ms', top: 3});
    await call('node', {keyspace: 'api', ranges: true});
  },
  async function allOtherOperations() {
    for (const id of operations.keys()) {
      if (!called.has(id) && id !== 'drain') await call(id, {}, null);
    }
    await call('drain');
    const refused = [...operations.keys()].filter((id) => !succeeded.has(id));
    figure(`${operations.size} operations; only errors of ${refused.join(', ')}`);
  },
  function allConformed() {
    assert.equal([...mismatches].join('\n'), '');
  },
]);
process.exit();
