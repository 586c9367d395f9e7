// The pages' rules that require no browser and no node: node --test logic.test.mjs
import assert from 'node:assert/strict';
import {test} from 'node:test';

globalThis.location = new URL('http://console.test/');
const {questionBefore} = await import('../pages/query-confirm.js');
const {Rows, maxRows} = await import('../pages/query-rows.js');
const {changesRows} = await import('../pages/query-text.js');
const {jsonOf, parseExact} = await import('../pages/query-values.js');

test('a statement that may change all rows gets a question', () => {
  const asked = ['WITH x AS (DELETE FROM t RETURNING v) SELECT * FROM x WHERE v = 1', 'EXPLAIN ANALYZE DELETE FROM t',
    'BEGIN; DELETE FROM t WHERE id = 1; UPDATE t SET v = 0; SELECT 1 WHERE true; COMMIT', 'DELETE FROM t WHERE t.v >= "v"',
    'UPDATE t SET n = 1 WHERE id = 1 OR (v LIKE V) RETURNING id', 'DELETE FROM t WHERE v IN (v)',
    'DELETE FROM t WHERE true RETURNING id', "UPDATE t SET v = 1 WHERE 1 = 1 AND 'a' = 'a'", 'DELETE FROM t WHERE (id = 1 OR 2)',
    'truncate t', '/* old */ DROP KEYSPACE k', 'DROP DATABASE d', 'DROP SCHEMA s CASCADE', 'BEGIN; DROP TABLE t; COMMIT',
    'ALTER TABLE t DROP v', 'ALTER TABLE "T" DROP COLUMN "V"'];
  const unasked = ['EXPLAIN DELETE FROM t', "DELETE FROM t WHERE v = 'v'", 'UPDATE t SET v = v WHERE 1 = 1 AND id = 2',
    'DELETE FROM t USING u WHERE t.id = u.id', 'DELETE FROM t WHERE v = v + 1', 'SELECT * FROM t FOR UPDATE',
    'INSERT INTO t VALUES (1) ON CONFLICT (id) DO UPDATE SET v = 1', 'GRANT UPDATE, DELETE, TRUNCATE ON t TO ann',
    'ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES u ON UPDATE CASCADE ON DELETE SET NULL', 'DROP INDEX i',
    'DELETE FROM t WHERE id BETWEEN 1 AND 2', 'DELETE FROM t WHERE id = 1 AND (v OR true)', 'DELETE FROM t WHERE é = 1',
    "SELECT '; DROP TABLE t'", 'ALTER TABLE t ALTER v DROP NOT NULL', 'ALTER TABLE t DROP CONSTRAINT c'];
  assert.deepEqual([...asked, ...unasked].filter(questionBefore), asked);
});

test('a write is recognized wherever it is', () => {
  const writes = ['INSERT INTO t JSON $${}$$', 'UPDATE "T" USING TTL 1 SET v = 1', 'DELETE l[0] FROM t WHERE k = 1', "SELECT nextval('s')",
    'WITH x AS (DELETE FROM t RETURNING *) SELECT * FROM x', 'BEGIN BATCH UPDATE t SET n = n + 1 APPLY BATCH'];
  const others = ["SELECT 'insert into'", 'SELECT * FROM t FOR UPDATE', 'EXPLAIN DELETE FROM t', 'REVOKE DELETE ON t FROM ann'];
  assert.deepEqual([...writes, ...others].filter(changesRows), writes);
});

test('stored JSON keeps its digits and its keys', () => {
  const values = ['1.10', '-0', '1e-07', '9007199254740993', '{"b":1.0,"2":[0.12345678901234567890123],"b":{}}', '[1.50,{"1":1,"0":0}]',
    String.raw`"\\\"}],"`, 'null', '[]'];
  const text = `{"rows": [${values.map(value => `{"__proto__": ${value}}`)}]}`;
  assert.deepEqual(parseExact(text, () => 3).rows.map(row => jsonOf(Object.values(row)[0])), values);
  for (const cut of [0, 1, 10, 28, text.length - 1]) assert.throws(() => parseExact(text.slice(0, cut), () => 3), SyntaxError);
});

test('exports beyond the rows that a page keeps run the statement once', async t => {
  const requests = [];
  t.mock.method(globalThis, 'fetch', async (_, {body, headers}) => {
    const page = Number(JSON.parse(body).page_state ?? 0);
    requests.push([page, 'Idempotency-Key' in headers]);
    return new Response(`{"columns": [{"name": "n", "type": "json"}], "rows": [{"n": {"2": ${page}.0, "1": 0}}], "warnings": [],
      "page_state": ${page < 2 ? `"${page + 1}"` : null}, "engine": "sql"}`);
  });
  const rows = new Rows('DELETE FROM t RETURNING n', {}, true);
  const {signal} = new AbortController();
  await rows.load(signal, 1);
  rows.loaded.length = maxRows;
  for (let i = 0; i < 2; i++) {
    const parts = await Array.fromAsync(rows.all(signal, () => {}));
    assert.deepEqual(parts.map(part => jsonOf(part[0][0])), [0, 1, 2].map(page => `{"2":${page}.0,"1":0}`));
  }
  assert.deepEqual(requests, [[0, true], [1, false], [2, false]]);
});
