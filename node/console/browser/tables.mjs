// The list of tables, and the page of a table whose schema has markup in it.
import assert from 'node:assert/strict';

export default async function ({page, execute, see, open, inspect}) {
  const markup = '<img src=x onerror=alert(1)>';
  await execute(`ALTER TABLE nyc.bookings ADD "${markup}" text`);
  await execute(`ALTER TABLE nyc.bookings WITH comment = '<b>Seats</b> that were sold'`);
  for (const statement of ['CREATE DATABASE press', 'CREATE TABLE press.staff (id int PRIMARY KEY, boss int REFERENCES press.staff)']) {
    await execute(statement);
  }
  await open('Tables');
  const staff = page.getByRole('row', {name: 'press.public.staff transactional 0'});
  await staff.waitFor();
  assert.equal(await page.getByRole('row', {name: 'press.'}).count(), 1);
  await open('Activity');
  const repaired = page.getByRole('group', {name: 'Repair'}).getByRole('link', {name: 'press.'});
  assert.equal(await repaired.textContent(), 'press.public.staff');
  await open('Tables');
  await staff.waitFor();
  await execute('DROP DATABASE press');
  await staff.waitFor({state: 'detached'});
  await page.getByRole('row', {name: 'nyc.airlines plain 16 '}).waitFor(); // with three replicas
  const estimate = await page.getByRole('row', {name: 'nyc.flights'}).getByText('≈').textContent();
  const {rows: [{count}]} = await execute('SELECT count(*) FROM nyc.flights');
  assert(Math.abs(estimate.replace(/\D/g, '') / count - 1) < .2, `${count} rows are shown as ${estimate}`);
  await inspect('tables');

  await page.getByRole('link', {name: 'nyc.bookings'}).press('Enter');
  await page.locator('.figures div', {hasText: 'Writes per second'}).getByText(/^[1-9]/).waitFor();
  await page.getByRole('cell', {name: markup}).waitFor();
  for (const text of ['<b>Seats</b>', 'table nyc.bookings updated', 'All replicas', 'Last repaired in full']) await see(text);
  assert.equal(await page.getByText('table nyc.flights created').count(), 0);
  await inspect('table');
  await open('Tables');
  await page.getByRole('link', {name: 'nyc.flights'}).press('Enter');
  await see('Tombstones per read');

  // A table's size is the sum over the nodes.
  await page.route('**/v1/tables', async route => {
    const json = await (await route.fetch()).json();
    for (const node of json.tables.flatMap(t => t.nodes)) node.disk_bytes = 1024;
    await route.fulfill({json});
  });
  await open('Tables');
  await page.getByRole('row', {name: 'nyc.airlines plain 16 3.0 KiB'}).waitFor();
  await page.unroute('**/v1/tables');

  await page.goto(`${page.url().split('#')[0]}#table?${new URLSearchParams({name: markup})}`);
  await page.getByRole('heading', {name: markup}).waitFor();
  await page.getByRole('alert').getByText('does not exist').first().waitFor();
  assert.equal(await page.locator('main img').count(), 0);
  await open('Tables');
}
