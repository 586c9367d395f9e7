// The editor's guards: a transaction's writes never run alone, and a change of a whole table needs the user's consent.
import assert from 'node:assert/strict';
import {helpers} from './query.mjs';

async function transactions({page, editor, button, idle, type, run, see, rows}, table) {
  const remove = `DELETE FROM ${table} WHERE id = 1;`;
  async function press(...keys) {
    for (const key of keys) await editor.press(key);
    await idle();
  }
  for (const begin of ['BEGIN;', 'START TRANSACTION;', 'begin transaction;']) {
    const script = `${begin}\n${remove}\nROLLBACK;`;
    await run(script, /DELETE 1, ROLLBACK/, 'Control+Shift+Enter');
    await press('Control+End', 'ArrowUp', 'Control+Enter'); // the cursor is on the DELETE
    await see(/DELETE 1, ROLLBACK/);
    await press('Home', 'Shift+End', 'Control+Enter'); // only the DELETE is selected
    await see('The selection is part of a transaction');
    await button('Analyze').click();
    await see('The selection is part of a transaction');
    await press('Control+End');
    await button('Analyze').click();
    await see('this is a transaction');

    await run(begin, /^Not run/); // one statement at a time, each in place of the last
    await run(remove, /^Not run/);
    await run('ROLLBACK;', /^Done/);
    assert.deepEqual(await rows(table), [1, 2], begin);
  }
  await run('BEGIN;', /^Not run/);
  await page.reload();
  await run(remove, /^Not run/);
  await run('COMMIT;', /^Not run/);
  await run(`BEGIN;\n${remove}`, /^Not run/);
  assert.deepEqual(await rows(table), [1, 2]);
  await run(`BEGIN;\n${remove}\nCOMMIT;`, /DELETE 1, COMMIT/);
  assert.deepEqual(await rows(table), [2]);
  await type('');
}

async function questions({page, editor, button, idle, type, errors, inspect, rows}) {
  const dialog = page.getByRole('alertdialog');
  async function answer(statement, choice) {
    await type(statement);
    await editor.press('Control+Enter');
    await dialog.getByText(statement).waitFor();
    if (!choice) await inspect('query-question');
    await (choice ? button(choice).click() : page.keyboard.press('Enter')); // the focus is on the safe choice
    await idle();
  }
  await answer('DELETE FROM guarded.t');
  await answer('UPDATE guarded.t SET v = (SELECT 1 WHERE true)', "Don't run it");
  for (const language of ['auto', 'sql']) {
    await page.getByLabel('Language').selectOption(language);
    await answer('WITH x AS (SELECT 1) DELETE FROM guarded.t', "Don't run it");
    await answer('BEGIN; UPDATE guarded.t SET v = 1; COMMIT', "Don't run it");
    await answer('DELETE FROM guarded.t WHERE v = v', "Don't run it");
  }
  assert.deepEqual(await rows('guarded.t'), [2]);

  const mistyped = 'DELETE FROM guarded.t WHERE v = 0';
  await page.route('**/v1/query', route => {
    const {cql, language} = route.request().postDataJSON();
    if (cql !== mistyped || language === 'sql') return route.fallback();
    return route.fulfill({status: 400, json: {status: 400, detail: 'the key is incomplete', confirm_sql: true}});
  });
  await page.getByLabel('Language').selectOption('auto');
  await answer(mistyped, "Don't run it");
  assert.deepEqual(await rows('guarded.t'), [2]);
  await answer(mistyped, 'Run it as SQL');
  assert.deepEqual(await rows('guarded.t'), []);
  assert.equal(await page.getByLabel('Language').inputValue(), 'auto');
  await page.getByLabel('Language').selectOption('sql');
  await page.unroute('**/v1/query');
  for (const error of errors.splice(0)) assert.match(error, /status of 400/);
}

export default async function (context) {
  const {page, open, execute} = context;
  const rows = async table => (await execute(`SELECT id FROM ${table}`)).rows.map(row => row.id).sort();
  const steps = {...helpers(context), rows};
  for (const statement of ['CREATE KEYSPACE guarded', 'CREATE DATABASE vault']) await execute(statement);
  for (const table of ['guarded.t', 'vault.t']) {
    await execute(`CREATE TABLE ${table} (id int PRIMARY KEY, v int)`);
    for (const id of [1, 2]) await execute(`INSERT INTO ${table} (id, v) VALUES (${id}, 0)`);
  }
  await open('Query');
  await steps.button('Refresh the schema').click();
  const database = page.getByRole('combobox', {name: 'Database'});
  await database.selectOption('vault');
  await transactions({...steps, rows: () => rows('vault.t')}, 't');
  await database.selectOption('');
  await transactions(steps, 'guarded.t');
  await steps.run('BEGIN TRANSACTION DELETE FROM vault.t WHERE id = 2; COMMIT TRANSACTION; SELECT * FROM vault.t',
    /^0 rows/, 'Control+Shift+Enter'); // CQL's transaction ends at its COMMIT
  await questions(steps);
  for (const statement of ['DROP KEYSPACE guarded', 'DROP DATABASE vault']) await execute(statement);
}
