// The editor runs a write once for one intent, and alters nothing that was typed or stored. Each part runs on the open
// cluster, and on a node of this script's own with TLS and a login.
import assert from 'node:assert/strict';
import {execFileSync} from 'node:child_process';
import {once} from 'node:events';
import {connect, createServer} from 'node:net';
import {logIn} from './login.mjs';
import {helpers} from './query.mjs';

const increment = 'UPDATE once.one SET n = n + 1 WHERE id = 1';

async function exportsRunNothing({button, run, download, value, see}) {
  await run('UPDATE once.many SET n = n + 1 WHERE id > 0 RETURNING id, n', /^First 5,000 rows/);
  await button('Chart').click();
  await button('Table').click();
  assert.equal((await download('Export CSV')).match(/^\d+,1\r$/gm)?.length, 5100);
  assert.equal(JSON.parse(await download('Export JSON')).length, 5100);
  assert.equal(await value('SELECT sum(n) FROM once.many'), 5100);
  await run('DELETE FROM once.many WHERE id > 0 RETURNING id', /^First 5,000 rows/);
  assert.equal(JSON.parse(await download('Export JSON')).length, 5100);
  await see(/^5,100 rows/);
}

async function repeatedInputRunsOnce({page, editor, button, idle, type, applied}) {
  await type(increment);
  assert.equal(await applied(async () => {
    await button('Run').hover();
    for (const clickCount of [1, 2]) { // the first run ends before the second click
      await page.mouse.down({clickCount});
      await page.mouse.up({clickCount});
      await idle();
    }
  }), 1);
  for (const [target, keys] of [[editor, ['Control', 'Enter', 'Enter']], [button('Run'), ['Enter', 'Enter']]]) {
    await target.focus();
    assert.equal(await applied(async () => {
      for (const key of keys) await page.keyboard.down(key).then(idle); // a key that is down already repeats
      for (const key of new Set(keys)) await page.keyboard.up(key);
    }), 1);
  }
}

async function lostAnswersAreNoFailures({page, editor, button, type, run, see, applied, errors}) {
  // lose lets the node apply the next increment, and then calls `instead` in place of answering.
  const lose = instead => page.route('**/v1/query', async route => {
    if (route.request().postDataJSON().cql !== increment) return route.fallback();
    await route.fetch();
    await instead(route);
  });
  for (const instead of [route => route.abort('connectionreset'), route => route.fulfill({status: 504, body: 'a proxy gave up'})]) {
    await lose(instead);
    assert.equal(await applied(() => run(increment, /^The write may have been applied/)), 1);
    await page.unroute('**/v1/query');
  }
  const arrived = Promise.withResolvers();
  await lose(arrived.resolve);
  assert.equal(await applied(async () => {
    await type(increment);
    await editor.press('Control+Enter');
    await arrived.promise;
    await page.reload();
    await see('reloaded during a write');
    await button('History').click();
    await button(increment).click();
  }), 1);
  await page.unroute('**/v1/query');
  for (const error of errors.splice(0)) assert.match(error, /ERR_CONNECTION_RESET|status of 504/);
}

// Chromium sends a request again, unasked, if a connection that it has used before closes without an answer.
// withFirstAnswerDropped has it do that to the request that contains a text, during some work.
async function withFirstAnswerDropped({page, hosts}, text, work) {
  let sent = 0;
  const sockets = [];
  const proxy = createServer(client => {
    const node = connect(8181, hosts[0]);
    let drop = false;
    client.on('data', bytes => (drop ||= bytes.includes(text) && ++sent === 1)).pipe(node);
    node.on('data', bytes => drop ? client.destroy() : client.write(bytes));
    for (const socket of [client, node]) sockets.push(socket.on('error', () => client.destroy()));
  }).listen(0, hosts[0]);
  await once(proxy, 'listening');
  try {
    await page.goto(`http://${hosts[0]}:${proxy.address().port}/#query`);
    await work();
    assert.equal(sent, 2);
  } finally {
    await page.goto('about:blank');
    proxy.close();
    for (const socket of sockets) socket.destroy();
  }
}

async function theBrowsersRetryIsHarmless(context) {
  const {page, run, applied, button, see, sql, value, errors} = context;
  await withFirstAnswerDropped(context, increment, async () => assert.equal(await applied(() => run(increment, /^Done|^1 row/)), 1));
  await sql('CREATE TABLE once.notes (id uuid PRIMARY KEY DEFAULT uuid(), note text)');
  await withFirstAnswerDropped(context, 'dry-run=false', async () => {
    const buffer = Buffer.from('note\na\nb\n');
    await page.locator('input[type=file]').setInputFiles({name: 'notes.csv', mimeType: 'text/csv', buffer});
    await page.getByRole('dialog').getByLabel('Keyspace').fill('once');
    await page.keyboard.press('Enter');
    await see('go into the existing table once.notes');
    await button('Load').click();
    await see(/Loaded 2 rows|it is not loaded again/);
    assert.equal(await value('SELECT count(*) FROM once.notes'), 2);
  });
  for (const error of errors.splice(0)) assert.match(error, /status of (400|409)/); // the first preview is of another keyspace
}

async function withoutAQuorumTheUserDecides({page, editor, result, button, idle, type, kill, start, errors}) {
  await Promise.all([kill(1), kill(2)]);
  try {
    await page.getByText('2 of 3 nodes are down').waitFor();
    await page.getByLabel('Consistency').selectOption('ONE');
    await type('INSERT INTO once.few (p, id) VALUES (0, 1)');
    await editor.press('Control+Enter');
    await button('Run it anyway', page.getByRole('alertdialog')).click();
    await idle();
    assert.match(await result.textContent(), /^INSERT.*Done in/);
    await page.getByLabel('Consistency').selectOption('LOCAL_QUORUM');
    for (const error of errors.splice(0)) assert.match(error, /status of 503/);
  } finally {
    await Promise.all([start(1), start(2)]);
  }
}

async function typingIsVerbatim({page, editor, type, script}) {
  await type('');
  await page.keyboard.type('SELECT count(*) n');
  await page.getByRole('listbox').waitFor();
  await page.evaluate('new Promise(later => setTimeout(later, 100))'); // a list ignores keys for its first 75 ms
  const rest = "\nFROM orders o;\nCREATE TABLE sale (\n  id int\n);\nSELECT '(\n  two  \nlines', \"a\"\"b\", {[";
  await page.keyboard.type(rest);
  assert.equal(await script(), `SELECT count(*) n${rest}`);

  await type('SELECT 7');
  await page.evaluate("location.hash = 'query?cql=SELECT+8'");
  await editor.getByText('8').waitFor();
  assert.equal(await script(), 'SELECT 7;\n\nSELECT 8;');
}

async function valuesAreVerbatim({page, run, column, download, see, sql}) {
  const document = '{"b":1.10,"c":0.12345678901234567890123,"10":1}';
  await sql('CREATE TABLE once.documents (id int PRIMARY KEY, j jsonb, m map<int, text>, t text) WITH cdc = true');
  await page.evaluate("location.hash = 'changes?name=once.documents'");
  await see('Following');
  await sql(`INSERT INTO once.documents (id, j, m, t) VALUES (1, '${document}', {-1: 'a', 2: 'b'}, '-x')`);
  await see(document);
  await page.evaluate("location.hash = 'query'");
  await run(`SELECT j, m, '"1"'::jsonb AS s, t FROM once.documents`, /^1 row/);
  assert.deepEqual((await Promise.all([1, 2, 3].map(column))).flat(), [document, '{"-1":"a","2":"b"}', '"1"']);
  assert.equal(await download('Export JSON'), `[\n{"j":${document},"m":{"-1":"a","2":"b"},"s":"1","t":"-x"}\n]\n`);
  assert((await download('Export CSV')).includes(document.replaceAll('"', '""')));
  await see('an apostrophe before 1 value');
}

async function draftsSurviveWithoutPasswords({page, type, script}) {
  const kept = "CREATE TABLE u (password text PRIMARY KEY);\nINSERT INTO v (password_hash) VALUES ('ab');";
  await type(`${kept}\nCREATE ROLE r WITH PASSWORD = 'se;cret';\nALTER ROLE r WITH PASSWORD = 'cret`);
  assert.doesNotMatch(await page.evaluate('JSON.stringify([sessionStorage, localStorage])'), /cret/);
  await page.reload();
  assert.equal(await script(), kept + '\n-- A statement that may hold a password was not kept.\n'.repeat(2));
}

async function wholeTablesRequireConsent({page, editor, button, idle, type, value}) {
  for (const statement of ['DELETE FROM once.few WHERE true', 'TRUNCATE once.few', 'DROP TABLE once.few']) {
    await type(statement);
    await editor.press('Control+Enter');
    await button("Don't run it", page.getByRole('alertdialog')).click();
    await idle();
  }
  assert.equal(await value('SELECT count(*) FROM once.few'), 3);
}

async function errorsNameTheEditorsLine({page, button, run, script, refused}) {
  await run("SELECT 1;\n\nSELECT 2; SELECT '😀😀', nothing FROM once.one", /^Failed/, 'Control+Shift+Enter');
  await refused(/^line 3:23 .*nothing/);
  await button('Show in the editor').click();
  await page.keyboard.insertText('|');
  assert.match(await script(), /, \|nothing/);
}

async function writesAreCounted({run}) {
  await run('UPDATE once.three SET n = n + 1 WHERE id > 0', /^Done.* 3 rows changed/);
}

async function writesAreExplained({result, button, idle, type}) {
  await type('DELETE FROM once.one WHERE n = 1');
  await button('Explain').click();
  await idle();
  assert.match(await result.textContent(), /Delete once\.one/);
}

async function droppedKeyspacesAreLeft({page, button, run, sql}) {
  await sql('CREATE KEYSPACE brief');
  await run('USE brief', /^Done/);
  await sql('DROP KEYSPACE brief');
  await button('Refresh the schema').click();
  await page.getByLabel('Keyspace').getByRole('option', {name: 'brief'}).waitFor({state: 'detached'});
  assert.equal(await page.getByLabel('Keyspace').inputValue(), '');
}

async function rolesShareNothing(steps) {
  const {page, editor, button, run, see} = steps;
  async function become(role) {
    await button('Log out').click();
    await logIn(steps, role, `${role}'s`);
    await button('Saved').click();
  }
  await run("SELECT 'salaries'", /^1 row/);
  await editor.press('Control+s');
  await page.keyboard.type('mine\n');
  await see('Saved “mine”');
  await become('bob');
  assert.equal(await button('mine').count(), 0);
  await button('History').click();
  assert.doesNotMatch(await page.content() + await steps.script(), /salaries/);
  await become('ann');
  await button('mine').waitFor();
}

const parts = [
  exportsRunNothing, repeatedInputRunsOnce, lostAnswersAreNoFailures, typingIsVerbatim, valuesAreVerbatim,
  draftsSurviveWithoutPasswords, wholeTablesRequireConsent, errorsNameTheEditorsLine, writesAreCounted, writesAreExplained,
  droppedKeyspacesAreLeft,
];

// runParts returns the parts that fail, so that one failure hides no other.
async function runParts(context, url, headers, all) {
  const {page} = context;
  async function sql(cql) {
    const response = await page.request.post(`${url}v1/query`, {headers, data: {cql, language: 'sql'}});
    assert(response.ok(), await response.text());
    return (await response.json()).rows;
  }
  const value = async cql => Object.values((await sql(cql))[0])[0];
  // applied returns how often some work has applied the increment.
  async function applied(work) {
    const before = await value('SELECT n FROM once.one');
    await work();
    return await value('SELECT n FROM once.one') - before;
  }
  await sql('CREATE KEYSPACE once');
  for (const [table, rows] of Object.entries({one: 1, few: 3, three: 3, many: 5100})) {
    await sql(`CREATE TABLE once.${table} (p int, id int, n int, PRIMARY KEY (p, id))`);
    await sql(`INSERT INTO once.${table} (p, id, n) SELECT 0, i, 0 FROM generate_series(1, ${rows}) AS g(i)`);
  }
  const failures = [];
  for (const part of all) {
    await page.goto('about:blank');
    await page.goto(`${url}#query`);
    await part({...helpers(context), sql, value, applied}).then(() => console.log(`  ok ${url} ${part.name}`), error => {
      console.log(`  FAILED ${url} ${part.name}: ${error.message}`, context.errors.splice(0));
      failures.push(part.name);
    });
    await page.unrouteAll({behavior: 'ignoreErrors'});
  }
  await sql('DROP KEYSPACE once');
  return failures;
}

export default async function (context) {
  const {page, binary, dir, hosts, startSingle} = context;
  const home = `http://${hosts[0]}:8181/`;
  const failures = await runParts(context, home, {}, [...parts, theBrowsersRetryIsHarmless, withoutAQuorumTheUserDecides]);

  execFileSync(binary, ['cert', 'ca'], {cwd: dir});
  const key = `--ca-key=${dir}/certs/ca.key`;
  const own = await startSingle(key);
  const input = ['ann', 'bob'].map(role => `CREATE ROLE ${role} WITH PASSWORD = '${role}''s' AND LOGIN = true AND SUPERUSER = true;`);
  execFileSync(binary, ['shell', key, own.hosts[0]], {input: input.join('\n')});
  const url = `https://${own.hosts[0]}:8181/`;
  await page.goto(url);
  await logIn(context, 'ann', "ann's");
  failures.push(...await runParts(context, url, {Authorization: `Basic ${btoa("ann:ann's")}`}, [...parts, rolesShareNothing]));
  await page.goto(home);
  await own.kill(0);
  assert.deepEqual(failures, []);
}
