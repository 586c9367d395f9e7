// A new user's job inside a database: two related files, a foreign key, a correction, a query by date and an export.
import assert from 'node:assert/strict';
import {helpers} from './query.mjs';

export default async function (context) {
  const {page, open, see, inspect, button, idle, run, column, download, refused} = helpers(context);
  async function load(name, text) {
    await page.locator('input[type=file]').setInputFiles({name: `${name}.csv`, mimeType: 'text/csv', buffer: Buffer.from(text)});
    await see('Nothing is written yet');
    await page.getByLabel('Primary key').fill('id');
    await page.getByLabel('Primary key').press('Tab');
    await see('Nothing is written yet');
    await see(`creates the table store.public.${name}.`);
    await inspect(`database-load-${name}`);
    await button('Load').click();
    await button('Show rows').click();
    await idle();
  }
  const picker = page.getByRole('combobox', {name: 'Database'});

  await open('Query');
  await run('CREATE DATABASE store', /^Done/);
  await picker.selectOption('store');
  await load('customers', 'id,name\n1,Ann\n2,Bbo\n');
  await load('orders', 'id,customer,placed,total\n1,1,2024-01-02 03:04:05.123456,9.50\n2,2,2024-02-03 10:00:00,20.25\n');
  await run('ALTER TABLE orders ADD FOREIGN KEY (customer) REFERENCES customers', /ALTER TABLE/);
  await run("INSERT INTO customers VALUES (1, 'Eve')", /^Failed/);
  await refused('duplicate key');
  await Promise.all([run('BEGIN; DELETE FROM orders; ROLLBACK;', /BEGIN, DELETE 2, ROLLBACK/), button('Run it on all rows').click()]);
  await run("/* /* */ DELETE FROM orders; */ UPDATE customers SET name = 'Bob' WHERE id = 2 AND $a$;$a$ <> E'\\';'",
    /UPDATE 1/, 'Control+Shift+Enter');
  await run("SELECT name, placed FROM orders JOIN customers c ON c.id = customer WHERE placed < '2024-02-01'", /^1 row/);
  assert.deepEqual(await column(2), ['2024-01-02T03:04:05.123456+00:00']);
  assert.match(await download('Export CSV'), /"Ann","2024-01-02T03:04:05.123456\+00:00"/);
  const tree = page.getByRole('list', {name: 'Schema'});
  await button('orders', tree.getByRole('listitem').filter({hasText: /^store/})).click();
  await tree.getByText('timestamptz').waitFor();
  await inspect('database');
  await picker.selectOption('');

  // CQL and the change log report these timestamps as numbers.
  const placed = '2024-01-02T03:04:05.123456+00:00';
  await page.getByLabel('Language').selectOption('auto');
  await run('SELECT placed, max(placed) AS latest, min(placed), count(*) AS n FROM store.orders WHERE id = 1', /CQL engine/);
  assert.deepEqual((await Promise.all([1, 2, 3, 4].map(column))).flat(), [placed, placed, placed, '1']);
  await page.getByLabel('Language').selectOption('sql');
  await run('ALTER TABLE store.orders WITH cdc = true', /^Done/);
  await page.evaluate("location.hash = 'changes?name=store.public.orders'");
  await see('Following');
  await context.execute('UPDATE store.orders SET placed = -1 WHERE id = 2');
  await see('placed = "1969-12-31T23:59:59.999999+00:00"');
}
