// Every page shows a user's names and no internal table, for an administrator and for a role with few rights. This
// script has its own node, which requires logins.
import assert from 'node:assert/strict';
import {execFileSync, spawn} from 'node:child_process';
import {logIn} from './login.mjs';
import {helpers} from './query.mjs';

const long = 'quarterly_revenue_by_region_and_product_category';
const internal = /todo__|nodedb_sequences|nodedb_http|\$(claims|references|log|history|copy)|__chunks|_[0-9a-f]{12}\b/;
const todo = `CREATE SCHEMA crm; CREATE SCHEMA "Sales Team";
  CREATE TABLE crm.users (id serial PRIMARY KEY, email text UNIQUE, "user" varchar(20));
  CREATE TABLE tasks (id bigserial PRIMARY KEY, who int REFERENCES crm.users, title text) WITH (history = '1d');
  CREATE TABLE "Sales Team"."Q1.Price$List" (note text);
  CREATE TABLE "Sales Team".${long} (${long} int PRIMARY KEY);
  CREATE SEQUENCE tickets; CREATE SEQUENCE task_numbers OWNED BY tasks.id;
  INSERT INTO crm.users (email) VALUES ('ann@example.com'), ('bob@example.com'), ('eve@example.com');
  DELETE FROM crm.users WHERE email LIKE 'eve%';
  INSERT INTO "Sales Team"."Q1.Price$List" VALUES ('cheap');
  CREATE ROLE ann LOGIN PASSWORD 'ann'; GRANT USAGE ON SCHEMA crm TO ann; GRANT SELECT ON crm.users TO ann;`;

// prepare fills the node, and returns a function that opens a SQL session.
async function prepare({hosts, start, kill, execute}) {
  const host = hosts[0];
  const env = {PATH: process.env.PATH, PGUSER: 'boss', PGPASSWORD: 'boss'};
  const psql = (database, input) =>
    execFileSync('psql', ['-Xq', '-h', host, '-d', database, '-v', 'ON_ERROR_STOP=1'], {input, env});
  for (const [path, body] of [['photos'], ['photos/cat.jpg', Buffer.alloc(2 ** 21)]]) {
    assert((await fetch(`http://${host}:9000/${path}`, {method: 'PUT', body})).ok);
  }
  for (const statement of [
    ...['metrics', long].map(name =>
      `CREATE KEYSPACE ${name} WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 1}`),
    `CREATE TABLE ${long}.${long} (id int PRIMARY KEY) WITH cdc = true`,
    `CREATE TABLE metrics.cpu (host text, at timestamp, usage double, PRIMARY KEY (host, at))
      WITH series = {'window': '1d', 'keep': '30d', 'rollup': '1h', 'keep_rollup': '730d'}`,
    `CREATE TABLE metrics.cpu_1h (host text, at timestamp, at_count bigint, at_first timestamp, at_last timestamp,
      PRIMARY KEY (host, at)) WITH series = {'window': '30d'}`, // a node would wait until points expire
    `INSERT INTO metrics.cpu (host, at, usage)
      SELECT 'web' || n % 2, now() - n * interval '1 second', n FROM generate_series(1, 30000) AS n`,
    "CREATE ROLE boss WITH PASSWORD = 'boss' AND LOGIN = true AND SUPERUSER = true",
  ]) await execute(statement);
  await kill(0);
  await start(0, '--postgres-port=5432', '--authenticator=PasswordAuthenticator', '--authorizer=CassandraAuthorizer');
  psql('nodedb', 'CREATE DATABASE todo');
  psql('todo', todo);
  return () => spawn('psql', ['-Xq', '-h', host, '-d', 'todo'], {env});
}

export default async function (context) {
  const {page, hosts, errors, open, see, inspect, button, idle, column} = helpers(context);
  const row = name => page.getByRole('row').filter({has: page.getByRole('link', {name, exact: true})});
  const hasCell = (table, name) => row(table).getByRole('cell', {name, exact: true}).waitFor();
  async function check(name) {
    await inspect(`names-${name}`);
    assert.doesNotMatch(await page.locator('main').innerText(), internal);
  }
  async function browse(name, database) {
    await open('Tables');
    await row(name).getByRole('link', {name: 'Browse'}).click();
    await button('Run').click();
    await idle();
    assert.equal(await page.getByRole('combobox', {name: 'Database'}).inputValue(), database);
  }
  const own = await context.startSingle('--s3-port=9000');
  const connect = await prepare(own);

  await page.goto(`http://${own.hosts[0]}:8181/#tables`);
  await logIn(context, 'boss', 'boss');
  const prices = 'todo."Sales Team"."Q1.Price$List"';
  for (const [table, text] of [['todo.crm.users', '2'], [prices, '1'], ['todo.public.tasks', '0'],
    ['metrics.cpu', '≈ 30,000'], ['todo.public.tickets', 'sequence']]) await hasCell(table, text);
  assert.equal(await page.locator('tbody tr').count(), 8);
  await check('tables');
  await browse(prices, 'todo');
  assert.deepEqual(await column(1), ['cheap']);
  await check('query');
  await button('Explain').click();
  await page.locator('.plan').getByText(prices).waitFor();
  await browse('metrics.cpu', '');
  await see(/^100 rows/);
  await page.getByRole('button', {name: 'Show rows of metrics.cpu_1h'}).waitFor();
  await browse('todo.public.tickets', 'todo');
  await see(/^1 row/);
  for (const [name, part] of [['s3.photos', 'chunks of large objects'], ['todo.crm.users', 'unique index users_email_key'],
    ['metrics.cpu', 'rollups'], ['todo.public.tasks', 'sequence task_numbers']]) {
    await open('Tables');
    await page.getByRole('link', {name}).click();
    await page.getByRole('heading', {name}).waitFor();
    assert(page.url().endsWith(`name=${name}`));
    await page.getByRole('cell', {name: part, exact: true}).waitFor();
  }
  await check('table');
  await page.getByRole('link', {name: 'Follow its changes'}).click();
  await see('Following');
  await open('Overview');
  await see('schema todo."Sales Team" created');
  await check('overview');
  await open('Activity');
  const sessions = [connect(), connect()];
  for (const {stdin} of sessions) stdin.write(`BEGIN; LOCK TABLE "Sales Team".${long};\n`);
  await page.getByRole('cell', {name: `table todo."Sales Team".${long}`}).waitFor();
  await check('activity');
  for (const {stdin} of sessions) stdin.end();
  await open('Nodes');
  await page.getByRole('link', {name: own.hosts[0]}).click();
  await row('todo.crm.users').waitFor();
  await check('node');
  assert.deepEqual(errors, []);

  await open('Tables');
  await button('Log out').click();
  await logIn(context, 'ann', 'ann');
  await hasCell('todo.crm.users', '2');
  await hasCell(prices, 'no access');
  await check('few-rights');
  await browse('todo.crm.users', 'todo');
  assert.deepEqual((await column(2)).sort(), ['ann@example.com', 'bob@example.com']);
  await open('Activity');
  await see('only superusers can see');
  await page.goto(`http://${hosts[0]}:8181/`);
  for (const error of errors.splice(0)) assert.match(error, /status of 403/);
  await own.kill(0);
}
