// The query page.
import assert from 'node:assert/strict';

export default async function ({page, errors, see, open, inspect}) {
  const editor = page.getByLabel('Statement');
  async function run(cql, says = /^Done/) {
    await editor.fill(cql);
    await editor.press('Control+Enter');
    await see(says);
  }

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

  await run('SELECT * FROM shop.nothing', /nothing does not exist/);
  assert.match(errors.pop(), /status of 4\d\d/);
}
