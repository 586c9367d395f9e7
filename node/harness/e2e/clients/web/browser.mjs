// Uses the manual's example in Chromium. SCREENSHOT names a file for a picture of the page.
import assert from 'node:assert/strict';
import {chromium} from 'playwright-core';
import {annsPassword, eventually, nodes, rows, run, tell} from './cluster.mjs';

const {ORIGIN, EXAMPLE, CHROMIUM, SCREENSHOT} = process.env;
const reachable = [ORIGIN, ...nodes].map((url) => `EXCLUDE ${new URL(url).hostname}`).join(', ');
const browser = await chromium.launch({
  executablePath: CHROMIUM,
  args: ['--disable-gpu', '--disable-quic', '--disable-sync', '--disable-background-networking',
    '--disable-component-update', '--no-first-run', `--host-resolver-rules=MAP * ~NOTFOUND, ${reachable}`],
});
const errors = [];
const [ann, bob] = [await open(), await open()];

async function open() {
  const page = await browser.newPage({ignoreHTTPSErrors: true}); // the test's CA is not in Chromium's store
  page.on('pageerror', (error) => errors.push(error));
  await page.goto(ORIGIN);
  return page;
}

async function logIn(page, role, password) {
  await page.fill('#nodes', nodes.join(' '));
  await page.fill('#role', role);
  await page.fill('#password', password);
  await page.click('form button');
}

const book = (page, title) => page.locator('tr', {hasText: title});
const press = (page, title, name) => book(page, title).getByRole('button', {name}).dispatchEvent('click');
const shows = (page, title, text) => book(page, title).getByText(text, {exact: true}).waitFor();
const lists = (page, n) => eventually(async () => await page.locator('tbody tr').count() === n, `${n} books`);
const where = (title) => `WHERE shelf = 'novels' AND title = '${title}'`;
const stored = async (title) => (await rows(`SELECT * FROM library.books ${where(title)}`))[0];

async function says(page, hasText) {
  await page.locator('output', {hasText}).waitFor()
    .catch(async () => assert.fail(`the page says "${await page.textContent('output')}", want ${hasText}`));
}

async function note(page, title, text) {
  page.once('dialog', (dialog) => dialog.accept(text));
  await press(page, title, 'Note');
}

// hold pauses a page's requests to a path, or their responses. Playwright's routes would bypass CORS.
async function hold(page, path, requestStage) {
  const session = await page.context().newCDPSession(page);
  const held = [];
  session.on('Fetch.requestPaused', ({request, requestId}) => {
    if (request.method === 'OPTIONS') return session.send('Fetch.continueRequest', {requestId});
    held.push(requestId);
  });
  await session.send('Fetch.enable', {patterns: [{urlPattern: `*${path}*`, requestStage}]});
  const release = () => session.send('Fetch.disable');
  return {
    reached: () => eventually(() => held.length, `a request to ${path}`),
    lose: () => session.send('Fetch.failRequest', {requestId: held[0], errorReason: 'ConnectionReset'}).then(release),
    release,
  };
}

await run([
  async function login() {
    await logIn(ann, 'ann', 'wrong');
    await says(ann, 'password are incorrect');
    await Promise.all([ann.waitForResponse('**/v1/query'), logIn(ann, 'ann', annsPassword)]);
  },
  async function upload() {
    await ann.setInputFiles('#file', EXAMPLE + '/books.csv');
    await says(ann, 'Loaded 8 books, rejected 0.');
    await lists(ann, 8);
  },
  async function firstPage() {
    await rows("CREATE ROLE bob WITH LOGIN = true AND PASSWORD = 'pässwörd €'");
    await rows('GRANT SELECT, MODIFY ON library.books TO bob');
    await logIn(bob, 'bob', 'pässwörd €');
    await lists(bob, 5);
  },
  async function oneBorrowerWins() {
    await Promise.all([ann, bob].map((page) => press(page, 'Emma', 'Borrow').then(() => says(page, 'Emma'))));
    const {borrower} = await stored('Emma');
    for (const [role, page] of Object.entries({ann, bob})) {
      await says(page, role === borrower ? 'Emma is yours.' : `${borrower} already has Emma.`);
      await shows(page, 'Emma', borrower);
    }
  },
  async function killAfterAWrite() {
    const response = await hold(ann, '/v1/query', 'Response');
    const stream = await hold(bob, '/v1/changes', 'Request');
    await note(ann, 'Dracula', 'Read by day');
    await response.reached();
    assert.deepEqual((await stored('Dracula')).notes, ['Read by day']);
    await tell('kill 1');
    const [retry] = await Promise.all([
      ann.waitForResponse((r) => r.url().endsWith('/v1/query') && r.status() === 200), response.lose(),
    ]);
    assert.notEqual(new URL(retry.url()).origin, nodes[0]);
    assert.equal(retry.headers()['idempotent-replayed'], 'true');
    await says(ann, 'Saved "Read by day".');
    assert.deepEqual((await stored('Dracula')).notes, ['Read by day']);

    await stream.reached();
    await note(ann, 'Dracula', 'Bob was offline');
    await shows(ann, 'Dracula', 'Read by day; Bob was offline');
    await stream.release();
    await shows(bob, 'Dracula', 'Read by day; Bob was offline');
  },
  async function nextPageOnAnotherNode() {
    await lists(bob, 5);
    await bob.click('#more');
    await lists(bob, 8);
    assert(await bob.isHidden('#more'));
  },
  async function retriedLWT() {
    const response = await hold(bob, '/v1/query', 'Response');
    await press(bob, 'Kim', 'Borrow');
    await response.reached();
    await response.lose();
    await says(bob, 'Kim is yours.');
    await shows(ann, 'Kim', 'bob');
  },
  async function deletion() {
    await rows(`DELETE FROM library.books ${where('Ivanhoe')}`);
    await lists(ann, 7);
    if (SCREENSHOT) await ann.screenshot({path: SCREENSHOT});
  },
  async function killDuringWrites() {
    await tell('start 1');
    // The page's own client sends all writes at once, and the first response has their node killed.
    const killed = ann.waitForResponse('**/v1/query').then(async (response) => {
      const node = nodes.indexOf(new URL(response.url()).origin) + 1;
      await tell(`kill ${node}`);
      return node;
    });
    const notes = Array.from({length: 40}, (_, i) => `${10 + i}`);
    await ann.evaluate(async ([cql, notes]) => {
      const {query} = await import('./client.js');
      await Promise.all(notes.map((note) => query({cql, params: [[note]]}, crypto.randomUUID())));
    }, [`UPDATE library.books SET notes = notes + ? ${where('Kim')}`, notes]);
    await tell(`start ${await killed}`);
    const kim = await stored('Kim');
    assert.deepEqual(kim.notes.toSorted(), notes);
    await shows(bob, 'Kim', kim.notes.join('; '));
    assert.deepEqual(errors, []);
  },
]);
await browser.close();
process.exit();
