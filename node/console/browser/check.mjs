// Drives the console of three real nodes in Chromium, under load:
//
//   npm install      # also requires chromium, psql and zstd
//   node check.mjs NODEDB [FOLDER FOR SCREENSHOTS] [--only query,tables] [--addresses 127.73.201] [--every 10]
//
// Each script in `scripts` is a file of this folder whose default export gets the object that is built below.
import assert from 'node:assert/strict';
import {execFileSync} from 'node:child_process';
import {parseArgs} from 'node:util';
import {chromium} from 'playwright-core';
import axe from 'axe-core';
import {keepBusy, loadFlights, startCluster} from './cluster.mjs';

const scripts = [
  'query', 'database', 'guards', 'exact', 'stored', 'series', 'activity', 'tables', 'names', 'login', 'changes', 'overview', 'nosql',
  'datacenters', 'large',
];

const {values: options, positionals: [binary, shots]} = parseArgs({allowPositionals: true, options: {
  only: {type: 'string', default: scripts.join()},
  addresses: {type: 'string', default: '127.73.201'},
  every: {type: 'string', default: '10'}, // 1 loads all of the demo's flights
}});
const [single, ...hosts] = [4, 1, 2, 3].map(i => `${options.addresses}.${i}`);
const cluster = await startCluster(binary, hosts);
const startSingle = (...settings) => startCluster(binary, [single], ...settings);
await loadFlights(cluster, Number(options.every));
await keepBusy(cluster);

const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM ?? execFileSync('which', ['chromium']).toString().trim(),
  args: ['--disable-gpu', '--disable-quic', '--disable-sync', '--disable-background-networking',
    '--disable-component-update', '--no-first-run', `--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE ${hosts[0]}, EXCLUDE ${single}`],
});
const page = await (await browser.newContext({ignoreHTTPSErrors: true})).newPage();
const errors = []; // a script that provokes an error removes it from this list
page.on('pageerror', error => errors.push(error.message));
page.on('console', message => message.type() === 'error' && errors.push(message.text()));

const see = text => page.getByText(text).filter({visible: true}).first().waitFor();
const open = name => page.getByRole('navigation').first().getByRole('link', {name}).press('Enter');

// inspect checks the page as it is now at several sizes, dark and light, and saves screenshots.
async function inspect(name) {
  await page.waitForFunction(() => !document.body.textContent.includes('Loading…'));
  await page.evaluate(`typeof axe === 'object' || (() => {${axe.source}\n})()`);
  for (const [size, width] of [['phone', 390], ['laptop', 1024], ['wide', 1920], ['desktop', 1280]]) {
    await page.setViewportSize({width, height: 800});
    for (const colorScheme of size === 'phone' || size === 'desktop' ? ['dark', 'light'] : ['light']) {
      await page.emulateMedia({colorScheme});
      await page.evaluate('new Promise(drawn => requestAnimationFrame(() => requestAnimationFrame(drawn)))');
      const look = `${name}-${size}-${colorScheme}`;
      if (shots) await page.screenshot({path: `${shots}/${look}.png`, caret: 'initial', fullPage: true});
      const {violations} = await page.evaluate("axe.run({preload: false, resultTypes: ['violations']})");
      assert.deepEqual(violations.map(v => `${look}: ${v.id}: ${v.nodes[0].html}`), []);
      assert(await page.evaluate('document.documentElement.scrollWidth <= innerWidth'), `${look} is too wide`);
      const cutOff = await page.locator('.scroll:not(.query-page *)').evaluateAll(all =>
        all.filter(table => table.scrollWidth > table.clientWidth).map(table => table.ariaLabel));
      assert(size === 'phone' || !cutOff.length, `${look} cuts off the last column of: ${cutOff}`);
      const empty = await page.locator('section:visible').evaluateAll(all =>
        all.filter(card => card.innerText.trim() === card.querySelector('h2')?.innerText && !card.querySelector('nodedb-plot'))
          .map(card => card.innerText));
      assert.deepEqual(empty, [], `${look} has empty cards`);
    }
  }
}

await page.goto(`http://${cluster.hosts[0]}:8181/`);
for (const name of options.only.split(',')) {
  const {default: script} = await import(`./${name}.mjs`);
  await script({...cluster, binary, startSingle, page, errors, see, open, inspect}).catch(async error => {
    if (shots) await page.screenshot({path: `${shots}/failed.png`, fullPage: true});
    console.error('errors in the page:', errors);
    throw error;
  });
  assert.deepEqual(errors, []);
  console.log(`ok ${name}`);
}
await browser.close();
process.exit(0);
