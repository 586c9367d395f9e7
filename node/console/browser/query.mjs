// The query page: the editor, results, charts, plans, export, and loading a file.
import assert from 'node:assert/strict';
import {readFileSync, writeFileSync} from 'node:fs';

const markup = '<img src=x onerror=alert(1)>';

// helpers adds the steps that all parts of this script share.
export function helpers(context) {
  const {page, errors, see} = context;
  const editor = page.getByRole('textbox', {name: 'Statement'});
  const result = page.getByRole('region', {name: 'Result'});
  const button = (name, within = page) => within.getByRole('button', {name, exact: true});
  const idle = () => page.locator('.query-page:not(.busy)').waitFor();
  const script = async () => (await editor.locator('.cm-line').allTextContents()).join('\n');

  async function type(text) {
    await editor.press('Control+a');
    await editor.press('Delete');
    await page.keyboard.insertText(text);
  }
  async function run(text, says, key = 'Control+Enter') {
    await type(text);
    await editor.press(key);
    await idle();
    assert.match(await result.getByRole('status').first().textContent(), says, await result.textContent());
  }
  // column returns the drawn cells of a column of the grid. The first is 1.
  const column = n => result.locator(`tbody td:nth-child(${n + 1})`).allTextContents();
  // chart returns the description and the data of the chart.
  async function chart() {
    const label = await result.getByRole('img').getAttribute('aria-label');
    return {label, data: await result.locator('nodedb-plot').evaluate(plot => plot.chart.data)};
  }
  async function download(name) {
    const [file] = await Promise.all([page.waitForEvent('download', {timeout: 120_000}), button(name).click()]);
    await idle();
    return readFileSync(await file.path(), 'utf8');
  }
  // refused accepts the line that Chromium logs for a response with status 400.
  async function refused(text) {
    await see(text);
    assert.match(errors.pop(), /status of 400/);
  }
  return {...context, editor, result, button, idle, script, type, run, column, chart, download, refused};
}

async function scripts({page, editor, result, button, idle, script, type, run, column, refused, inspect, execute}) {
  await run(
    `CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 3};
USE shop; -- a comment; with a semicolon
CREATE TABLE stock (item text PRIMARY KEY, change int, serial bigint, price decimal, "${markup}" int);
BEGIN BATCH
  INSERT INTO stock (item, change, serial, price) VALUES ('it''s; ripe', 120, 9007199254740993, 0.10000000000000000002);
  INSERT INTO stock (item, change, serial, price) VALUES ($$=1+1;$$, -40, 9007199254740992, 0.10000000000000000001);
APPLY BATCH;
INSERT INTO stock (item, change, "${markup}") VALUES ('${markup}', 9, 1) /* ; */;
SELECT item
  FROM stock WHERE nothing = 1;
TRUNCATE stock`,
    /^Failed\. 1 later statement did not run/,
    'Control+Shift+Enter',
  );
  await refused(/nothing/);
  assert.equal(await result.getByRole('listitem').count(), 6);
  assert.equal(await page.getByLabel('Keyspace').inputValue(), 'shop');
  await inspect('query-script');
  await button('Show in the editor').click();
  await page.keyboard.insertText('|');
  assert.match(await script(), /WHERE \|nothing/);

  await run('SELECT 1 AS a;\nSELECT 2 AS a;\nSELECT 3 AS a', /^1 row/);
  assert.deepEqual(await column(1), ['3']);
  for (const key of ['ArrowUp', 'End', 'Control+Enter']) await editor.press(key);
  await idle();
  assert.deepEqual(await column(1), ['2']);
  for (const key of ['Control+Shift+Home', 'Control+Enter']) await editor.press(key);
  await idle();
  assert.equal(await result.getByRole('listitem').count(), 2);

  await run('SELECT avg(change) FROM stock', /SQL engine/);
  assert.match((await column(1))[0], /^29\.66/);
  await page.getByLabel('Language').selectOption('auto');
  await run('SELECT sum(change) FROM stock', /CQL engine\. 1 warning/);
  await result.getByText(/^Warning: Aggregation query/).waitFor();
  await run(
    "SELECT flight FROM nyc.flights WHERE origin IN ('JFK', 'EWR') AND day = '2013-07-04' ORDER BY sched_dep_time",
    /rows/,
  );
  await refused(/CQL engine/); // the attempt with pages
  await run("SET language = 'SQL'; SELECT avg(change) FROM stock", /SQL engine/, 'Control+Shift+Enter');
  assert.equal(await page.getByLabel('Language').inputValue(), 'sql');
  await run("SELECT CAST('-0' AS double)", /^1 row/);
  assert.deepEqual(await column(1), ['-0']);

  const running = async () => (await execute('SELECT * FROM system_views.sql_queries')).rows.length;
  const before = await running();
  await type('SELECT sum(a.flight + b.flight + c.flight) FROM nyc.flights a, nyc.flights b, nyc.flights c');
  await editor.press('Control+Enter');
  while ((await running()) === before);
  await button('Cancel').click();
  await result
    .getByRole('status')
    .getByText(/^Cancelled/)
    .waitFor();
  while ((await running()) > before);
}

async function completion({page, editor, button, script, type, run, result, inspect}) {
  await run('CREATE VIEW cheap AS SELECT item AS bargain FROM stock', /^Done/);
  await button('cheap').waitFor();
  for (const [before, after, typed, completed] of [
    ['', '', 'sele', 'SELECT'],
    ['SELECT ', '', 'date_tr', 'date_trunc'],
    ['SELECT * FROM ', '', 'sto', 'stock'],
    ['SELECT * FROM stock s JOIN nyc', '', '.airl', '.airlines'],
    ['SELECT f', ' FROM stock s, nyc.flights AS f', '.tai', '.tailnum'],
    ['SELECT ', ' FROM cheap', 'barg', 'bargain'],
    ['SELECT change AS delta FROM stock ORDER BY ', '', 'delt', 'delta'],
    ['SELECT s', ' FROM stock s', '.onerr', `."${markup}"`],
  ]) {
    await type(before + after);
    for (let i = 0; i < after.length; i++) await editor.press('ArrowLeft');
    await page.keyboard.type(typed);
    await page
      .locator('.cm-tooltip-autocomplete:not(.cm-tooltip-autocomplete-disabled) [aria-selected]')
      .filter({hasText: completed.replace(/^\./, '')})
      .click();
    assert.equal(await script(), before + completed + after);
  }
  await button('stock').click();
  await button(markup).waitFor();
  await button('Show rows of shop.stock').click();
  await result
    .getByRole('status')
    .getByText(/^3 rows/)
    .waitFor();
  await editor.press('Control+Home');
  await editor.press('Control+Space');
  await page.getByRole('listbox').waitFor();
  await inspect('query-completion');
  await editor.press('Escape');
}

async function results({page, result, button, run, column, download, execute, inspect, see}) {
  const sort = name => result.getByTitle(`Sort by ${name}`).click();
  await run(`SELECT item, change, serial, price, "${markup}" FROM stock ORDER BY change DESC`, /^3 rows/);
  await sort('serial');
  assert.deepEqual(await column(3), ['9007199254740992', '9007199254740993', 'null']);
  await sort('change');
  assert.deepEqual(await column(2), ['-40', '9', '120']);
  await sort('price');
  await sort('price');
  assert.deepEqual(await column(4), ['0.10000000000000000002', '0.10000000000000000001', 'null']);
  assert.equal(
    await download('Export CSV'),
    `\ufeff"item","change","serial","price","${markup}"\r
"it's; ripe",120,9007199254740993,"0.10000000000000000002",\r
"'=1+1;",-40,9007199254740992,"0.10000000000000000001",\r
"${markup}",9,,,1\r\n`,
  );
  assert.match(await download('Export JSON'), /^\[\n{"item":"it's; ripe","change":120,"serial":9007199254740993,/);
  await button('Chart').click();
  await result.getByLabel('Series by').selectOption({label: 'item'});
  await result.locator('.u-legend').getByText(markup).waitFor();
  await button('Table').click();

  const total = (await execute('SELECT count(*) AS n FROM nyc.flights f')).rows[0].n;
  await run('SELECT * FROM nyc.flights', /^First [\d,]+ rows/);
  await sort('distance');
  await see(/Only the first [\d,]+ rows are loaded and sorted/);
  await inspect('query-grid');
  await button('Load all rows').click();
  await result.getByText(/Only the first/).waitFor({state: 'detached', timeout: 120_000});
  await page.getByRole('grid').press('End');
  assert.equal((await column(0)).at(-1), String(total));
  assert((await column(0)).length < 100);
  assert.equal(JSON.parse(await download('Export JSON')).length, total);
}

async function charts({page, result, button, idle, type, run, chart, inspect, see}) {
  await page.getByLabel('Keyspace').selectOption('nyc');
  await run('SELECT day, count(*) AS flights FROM flights GROUP BY day', /^365 rows/);
  await button('Chart').click();
  const {
    label,
    data: [days],
  } = await chart();
  assert.equal(label, 'line chart of flights by day, 365 points');
  assert.deepEqual(
    days,
    Array.from({length: 365}, (_, i) => Date.UTC(2013, 0, 1 + i) / 1000),
  );
  await inspect('query-line');
  await run("SELECT day, count(*) FROM flights WHERE day <= '2013-01-03' GROUP BY day", /^3 rows/);
  const labels = await result.locator('nodedb-plot').evaluate(plot => plot.chart.axes[0]._values);
  assert.deepEqual(labels, ['Jan 1\n2013', 'Jan 2', 'Jan 3']);

  const join = 'FROM flights f JOIN airlines a ON a.carrier = f.carrier';
  for (const [statement, expected, name] of [
    [
      'SELECT origin, day, count(*) FROM flights GROUP BY 1, 2 ORDER BY 1',
      /^line chart of EWR, JFK, LGA by day, 365 points/,
    ],
    ['SELECT hour, count(*) AS n FROM flights GROUP BY 1', /^line chart of n by hour/],
    [
      `SELECT a.name, avg(dep_delay) AS dep, avg(arr_delay) AS arr\n${join} GROUP BY 1 ORDER BY 2`,
      /^bar chart of dep, arr by name/,
      'bar',
    ],
    ['SELECT distance, air_time, origin FROM flights LIMIT 3000', /^scatter chart of .* by distance/, 'scatter'],
    // Ranges that are narrow next to their values:
    ['SELECT 9007199254740992 + hour % 3 AS id, count(*) FROM flights GROUP BY 1', /^line chart of count by id/],
    ['SELECT hour % 2 AS odd, 9007199254740992 + hour % 3 AS id FROM flights LIMIT 500', /^scatter chart of id by odd/],
    ['SELECT dest, day, count(*) FROM flights GROUP BY 1, 2 LIMIT 4000', /^line chart/],
  ]) {
    await run(statement, /rows/);
    assert.match((await chart()).label, expected);
    if (name) await inspect(`query-${name}`);
  }
  await see(/shows the 10 largest of \d+ series/);
  await result.getByLabel('Series by').selectOption('None');
  await see('Rows with the same day are added up');
  await button('Table').click();

  await type(`SELECT a.name, count(*)\n${join}\nWHERE a.name <> '${markup}' GROUP BY a.name ORDER BY 2 DESC`);
  await button('Explain').click();
  await idle();
  assert.match(await result.locator('.plan li li li .operator').last().textContent(), /nyc\.airlines/);
  assert.equal(await result.locator('.measures').count(), 0);
  await button('Analyze').click();
  await idle();
  assert.match(await result.locator('.measures').first().textContent(), /^1\d rows[\d.]+ ms$/);
  assert.equal(await result.locator('.measures').count(), await result.locator('.operator').count());
  await inspect('query-plan');
}

async function files({page, result, button, execute, refused, see, inspect, dir}) {
  const dialog = page.getByRole('dialog');
  const text = `id,born,${markup}\n1,01/02/2020,${markup}\n2,03/04/2020,b\n3,05/06/2020,c,d,e\n4,07/08/2020,f\n`;
  const dataTransfer = await page.evaluateHandle(text => {
    const transfer = new globalThis.DataTransfer();
    transfer.items.add(new File([text], 'Our Péople.csv'));
    return transfer;
  }, text);
  await page.locator('.cm-content').dispatchEvent('drop', {dataTransfer});
  await button('Dates: dmy').waitFor();
  await refused(/--dates mdy/);
  assert(await button('Load').isDisabled());
  await button('Dates: dmy').click();
  await dialog.getByRole('cell', {name: '2020-02-01'}).waitFor();
  await dialog.getByLabel('Primary key').fill('id');
  await dialog.getByLabel('Primary key').press('Enter');
  await dialog.getByRole('columnheader', {name: 'born date'}).waitFor();
  await inspect('query-file');
  const tables = await execute("SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'nyc'");
  assert(!tables.rows.some(row => row.table_name === 'our_people'));
  await button('Load').click();
  await see('Loaded 3 rows into nyc.our_people');
  await dialog.getByRole('cell', {name: '3,05/06/2020,c,d,e'}).waitFor();
  await inspect('query-loaded');
  await button('Show rows').click();
  await result.getByRole('gridcell', {name: '2020-04-03'}).waitFor();

  await page.locator('input[type=file]').setInputFiles({name: 'a.csv', mimeType: 'text/csv', buffer: Buffer.of()});
  await refused(/^the file is empty/);
  await button('Close').click();
  await dialog.waitFor({state: 'detached'});

  // The node answers a dry run for an existing table long before a large file has arrived.
  writeFileSync(`${dir}/airlines.csv`, `carrier,name\n${'ZZ,A name that makes the file large\n'.repeat(1_000_000)}`);
  await page.locator('input[type=file]').setInputFiles(`${dir}/airlines.csv`);
  await see('go into the existing table nyc.airlines');
  await page.keyboard.press('Escape');
  await dialog.waitFor({state: 'detached'});
}

async function memory({page, editor, button, script, type, run, execute, see, open}) {
  await run("SELECT 'password' AS secret", /^1 row/);
  assert.doesNotMatch(await page.evaluate('JSON.stringify([sessionStorage, localStorage])'), /secret/);
  await type('SELECT name FROM airlines');
  await editor.press('Control+s');
  await page.keyboard.type(`${markup}\n`);
  await type('SELECT 7');
  await page.reload();
  assert.equal(await script(), 'SELECT 7');
  await button('Saved').click();
  await button(markup).click();
  assert.equal(await script(), 'SELECT 7;\n\nSELECT name FROM airlines;');
  await button(`Delete ${markup}`).click();
  await button('Undo').click();
  await button(markup).waitFor();
  await button('History').click();
  await button('SELECT avg(change) FROM stock').click();
  assert.match(await script(), /avg\(change\) FROM stock;$/);
  await button('Schema').click();

  await open('Tables');
  await page.evaluate(`location.hash = 'query?${new URLSearchParams({cql: 'TRUNCATE shop.stock'})}'`);
  await see('TRUNCATE shop.stock');
  await see('Ctrl+Enter runs');
  assert.equal((await execute('SELECT item FROM shop.stock')).rows.length, 3);
}

export default async function (context) {
  const steps = helpers(context);
  await context.open('Query');
  for (const part of [scripts, completion, results, charts, files, memory]) {
    await part(steps);
    assert.equal(await context.page.locator('img[src=x]').count(), 0, `${part.name}: text became markup`);
  }
}
