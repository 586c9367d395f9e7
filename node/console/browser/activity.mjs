// The activity page: a query is seen while it runs, is cancelled, and is listed as slow without its values.
import assert from 'node:assert/strict';

export default async function ({page, post, see, open, inspect}) {
  await open('Activity');
  await page.getByRole('cell', {name: 'nyc.flights'}).first().waitFor();
  await page.getByText(/^All \d+ jobs$/).click();
  await page.getByLabel('Background jobs').getByRole('cell', {name: 'hint_delivery'}).waitFor();
  for (const name of [/^Waits for locks/, 'Streaming']) assert.equal(await page.getByRole('heading', {name}).count(), 0);
  const copies = Array.from({length: 10}, (_, i) => `t${i}`);
  const endless = post(`SELECT sum(${copies.map(t => `length(${t}.name)`).join(' + ')})
    FROM ${copies.map(t => `nyc.airlines ${t}`).join(', ')} WHERE t0.name <> 'private'`);
  const row = page.getByLabel('Running queries').getByRole('row').filter({hasText: 'nyc.airlines'});
  await row.getByText(/^[\d.]+ s$/).waitFor();
  await page.getByLabel('CPU use').getByRole('cell', {name: 'Scans and bulk work'}).waitFor();
  await inspect('activity');
  await row.getByRole('button', {name: /^Cancel \d/}).press('Enter');
  assert.match(await endless, /cancelled by an operator/);
  await see(/^Query \d+ .* cancelled/);
  await page.getByLabel('Slow statements').getByText('t0.name <> ?').waitFor();
}
