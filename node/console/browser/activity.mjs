// The pages Statements and Activity: amid other traffic, a scan through another node comes first, and is cancelled there.
import assert from 'node:assert/strict';

export default async function ({page, hosts, post, start, kill, see, open, inspect}) {
  const copies = Array.from({length: 10}, (_, i) => `t${i}`);
  const scan = host => post(`SELECT sum(${copies.map(t => `length(${t}.name)`).join(' + ')})
    FROM ${copies.map(t => `nyc.airlines ${t}`).join(', ')} WHERE t0.name <> 'private'`, host);
  const row = page.getByLabel('Running queries').getByRole('row').filter({hasText: 'nyc.airlines'});
  async function cancel(host, answer) {
    await row.getByRole('link', {name: host}).waitFor();
    await row.getByRole('button', {name: /^Cancel \d/}).press('Enter');
    assert.match(await answer, /cancelled by an operator/);
    await see(/^Query \d+ was cancelled/);
    await row.waitFor({state: 'detached'});
  }

  await fetch(`http://${hosts[0]}:8181/v1/statements/reset`, {method: 'POST'}); // earlier scripts have scanned too
  await open('Statements');
  const costs = page.getByRole('group', {name: 'Statements', exact: true}).locator('tbody tr');
  await costs.filter({hasText: 'INSERT INTO nyc.bookings'}).waitFor();
  let answer = scan(hosts[2]);
  await costs.first().filter({hasText: 't0.name <> ?'}).getByText('scans', {exact: true}).waitFor({timeout: 60_000});
  assert.equal(await costs.filter({hasText: 'FROM nyc.flights WHERE'}).getByText('scans').count(), 0);
  await inspect('statements');
  await cancel(hosts[2], answer);
  await page.getByRole('link', {name: 'Calls'}).click();
  await costs.first().filter({hasText: 'FROM nyc.flights WHERE'}).waitFor();

  await open('Activity');
  await page.getByRole('cell', {name: 'nyc.flights'}).first().waitFor();
  await page.getByLabel('Slow statements').getByText('t0.name <> ?').waitFor();
  await page.getByLabel('CPU use').getByRole('cell', {name: 'Scans and bulk work'}).waitFor();
  for (const name of [/^Waits for locks/, 'Streaming']) assert.equal(await page.getByRole('heading', {name}).count(), 0);
  answer = scan(hosts[1]);
  await row.getByText(/^[\d.]+ s$/).waitFor();
  await inspect('activity');
  assert.doesNotMatch(await page.locator('main').innerText(), /private|\bidle\b(?! jobs)|Internal tables/);
  await cancel(hosts[1], answer);
  await page.getByRole('link', {name: 'Show idle jobs'}).click();
  await page.getByLabel('Background jobs').getByRole('cell', {name: 'idle'}).first().waitFor();
  await page.getByLabel('Hot partitions').waitFor();

  await open('Nodes');
  await page.locator('.node').first().waitFor();
  const {nodes} = await (await fetch(`http://${hosts[0]}:8181/v1/ring`)).json();
  assert.deepEqual(await page.locator('.node dt:text-is("Release") + dd').allTextContents(), nodes.map(node => node.release));
  await inspect('releases');

  await kill(2);
  for (const name of ['Activity', 'Statements']) {
    await open(name);
    await page.getByRole('heading', {name, exact: true}).waitFor();
    await see(`did not answer: ${hosts[2]}`);
  }
  await inspect('statements-partial');
  await start(2);
  await page.getByText('did not answer').last().waitFor({state: 'detached'});
}
