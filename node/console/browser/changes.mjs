// The live changes of a table: each kind, markup in values, a pause, a restart of the node, and a deleted log.
import assert from 'node:assert/strict';

export default async function ({page, errors, start, kill, execute, see, open, inspect}) {
  const markup = '<img src=x onerror=alert(1)>';
  await execute(`CREATE TABLE nyc.seats (flight text, seat int, passenger text, miles bigint, meals set<text>,
    PRIMARY KEY (flight, seat)) WITH cdc = true`);
  await open('Tables');
  await page.getByRole('link', {name: 'nyc.seats', exact: true}).press('Enter');
  await page.getByRole('link', {name: 'Follow its changes'}).press('Enter');
  await see('Following');
  for (const statement of [
    `INSERT INTO nyc.seats (flight, seat, passenger, miles) VALUES ('UA1545', 12, '${markup}', 9007199254740993) USING TTL 600`,
    "UPDATE nyc.seats SET meals = meals + {'vegan'}, passenger = null WHERE flight = 'UA1545' AND seat = 14",
    "DELETE FROM nyc.seats WHERE flight = 'UA1545' AND seat > 20 AND seat <= 30",
    "DELETE FROM nyc.seats WHERE flight = 'AA1141'",
  ]) await execute(statement);
  for (const text of [markup, '9007199254740993', 'meals + ["vegan"]', 'after seat = 20, through seat = 30', 'the whole partition']) {
    await see(text);
  }
  assert.equal(await page.locator('main img').count(), 0);
  await inspect('changes');

  await page.getByRole('button', {name: 'Pause'}).press('Enter');
  for (let seat = 0; seat < 250; seat++) await execute(`INSERT INTO nyc.seats (flight, seat) VALUES ('B6725', ${seat})`);
  await see('Paused. Changes since this page was opened: 4.');
  await page.getByRole('button', {name: 'Resume'}).press('Enter');
  await see('opened: 254; the newest 200 are shown');
  await page.locator('tbody tr').first().getByText('seat = 249').waitFor();
  assert.equal(await page.locator('tbody tr').count(), 200);

  await kill(0);
  await see('This node does not respond.');
  assert.equal(await page.locator('.fault:visible').count(), 1);
  await start(0);
  await execute('TRUNCATE nyc.seats');
  await page.getByRole('cell', {name: 'TRUNCATE'}).waitFor();
  await see('opened: 255;');

  await execute('ALTER TABLE nyc.seats WITH cdc = false');
  await page.getByRole('alert').getByText('change log').waitFor();
  await open('Tables');
  for (const error of errors.splice(0)) assert.match(error, /net::ERR_|status of (400|503)/);
}
