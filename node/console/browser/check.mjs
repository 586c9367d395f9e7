// Drives the console of three real nodes in Chromium: npm install && node check.mjs NODEDB [FOLDER FOR SCREENSHOTS]
import assert from 'node:assert/strict';
import {spawn, execFileSync} from 'node:child_process';
import {mkdtempSync, rmSync} from 'node:fs';
import {tmpdir} from 'node:os';
import {chromium} from 'playwright-core';
import axe from 'axe-core';

const [binary, shots] = process.argv.slice(2);
const hosts = [1, 2, 3].map(i => `127.73.201.${i}`);
const dir = mkdtempSync(`${tmpdir()}/nodedb-console-`);
const nodes = hosts.map((host, i) => spawn(binary, ['start', '--listen', host, '--data', `${dir}/${i}`, '--rack', `rack${i + 1}`, '--join', hosts.join()]));
process.on('exit', () => {
  for (const node of nodes) node.kill('SIGKILL');
  rmSync(dir, {recursive: true, maxRetries: 5});
});
await Promise.all(nodes.map(node => new Promise(up => node.stderr.on('data', text => text.includes('node is up') && up()))));

const browser = await chromium.launch({executablePath: process.env.CHROMIUM ?? execFileSync('which', ['chromium']).toString().trim(),
  args: ['--disable-gpu', '--disable-quic', '--disable-sync', `--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE ${hosts[0]}`]});
const page = await browser.newPage();
const errors = [];
page.on('pageerror', error => errors.push(error.message));
page.on('console', message => message.type() === 'error' && errors.push(message.text()));
const see = text => page.getByText(text).first().waitFor();
const open = name => page.getByRole('link', {name}).press('Enter');
const editor = page.getByLabel('Statement');

async function run(cql, says = /^Done/) {
  await editor.fill(cql);
  await editor.press('Control+Enter');
  await see(says);
}

async function inspect(name) {
  await page.waitForFunction(() => !document.body.textContent.includes('Loading…'));
  for (const [colorScheme, width] of [['dark', 390], ['light', 1200]]) {
    await page.emulateMedia({colorScheme});
    await page.setViewportSize({width, height: 700});
    const {violations} = await page.evaluate('axe.run({preload: false})');
    assert.deepEqual(violations.map(v => `${name}: ${v.id}: ${v.nodes[0].html}`), []);
    assert(await page.evaluate('document.documentElement.scrollWidth <= innerWidth'), `${name} is too wide`);
    if (shots) await page.screenshot({path: `${shots}/${name}-${colorScheme}.png`, caret: 'initial'});
  }
}

await page.goto(`http://${hosts[0]}:8181/`);
await page.evaluate(axe.source);
await page.locator('strong.up').nth(2).waitFor();

await open('Query');
await run("CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 3}");
await run('CREATE TABLE shop.stock (item text PRIMARY KEY, change int, serial bigint)');
for (const [item, change] of [['apples', 120], ['pears', -40], ['<b>plums</b>', 75]]) {
  await run(`INSERT INTO shop.stock (item, change, serial) VALUES ('${item}', ${change}, 9007199254740993)`);
}
await editor.blur();
await editor.fill('SELECT * FROM sh');
await page.getByRole('button', {name: 'shop.stock'}).waitFor();
await editor.press('Control+Space');
await editor.press('Control+Enter');
for (const name of ['<b>plums</b>', '9007199254740993']) await page.getByRole('cell', {name}).first().waitFor();
await page.getByLabel('View').selectOption('change');
assert.equal(await page.locator('.bar').count(), 3);
await inspect('query');
await page.getByLabel('History').selectOption({index: 2});
assert.match(await editor.inputValue(), /plums/);

for (const name of ['Tables', 'Activity']) {
  await open(name);
  await page.getByRole('cell', {name: 'shop.stock'}).first().waitFor();
  await inspect(name.toLowerCase());
}

const copies = Array.from({length: 8}, (_, i) => `t${i}`);
const post = cql => fetch(`http://${hosts[0]}:8181/v1/query`, {method: 'POST', headers: {'Content-Type': 'application/json'}, body: JSON.stringify({cql})}).then(answer => answer.text());
for (let i = 0; i < 30; i++) await post(`INSERT INTO shop.stock (item, change) VALUES ('nut ${i}', 1)`);
const endless = post(`SELECT sum(${copies.map(t => `${t}.change`).join(' + ')}) FROM ${copies.map(t => `shop.stock ${t}`).join(', ')} WHERE t0.item <> 'private'`);
await page.getByLabel('Running queries').getByText(/^[\d.]+ s$/).waitFor();
await inspect('running');
await page.getByRole('button', {name: /^Cancel \d/}).press('Enter');
assert.match(await endless, /cancelled by an operator/);
await see('No query runs');
await page.getByLabel('Slow statements').getByText('t0.item <> ?').waitFor();
await inspect('slow');

await open('Cluster');
await see('3 of 3 up');
const killed = Date.now();
nodes[2].kill('SIGKILL');
await page.locator('strong.down').waitFor();
const noticed = Date.now() - killed;
await see(`nodedb remove ${hosts[2]}`);
await inspect('cluster');
assert.deepEqual(errors, []);
assert(noticed < 5000, `a killed node was red after ${noticed} ms`);

await open('Query');
await run('SELECT * FROM shop.nothing', /nothing does not exist/);
await browser.close();
console.log(`ok; a killed node was red after ${noticed} ms`);
process.exit(0);
